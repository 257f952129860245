//! An entry's changes to the identities.

use std::sync::Arc;

use holdfast_wire::identity::Identities;

use super::Draft;
use crate::index::identities::{IdentityLayout, changed_rows};
use crate::index::key::{self, Table};

impl<'a> Draft<'a> {
    /// The identities as they were before the entry.
    pub fn identities(&self) -> &'a Identities {
        &self.resident.identities
    }

    /// The identities after the entry, if it has changed them.
    pub fn changed_identities(&self) -> Option<Arc<Identities>> {
        self.changes.resident.identities.as_ref().map(|(identities, _)| identities.clone())
    }

    /// Stores a new version, at most once in an entry. Only a command of format 4 `may_migrate` the record to rows.
    pub fn put_identities(&mut self, identities: Identities, may_migrate: bool) {
        let after = Identities { version: self.place.position.index, ..identities };
        let stored = self.resident.identity_layout;
        let layout = if may_migrate { stored.suited_to(&after) } else { stored };
        match (stored, layout) {
            (_, IdentityLayout::Record) => self.put(key::table(Table::Identities), &after),
            (IdentityLayout::Rows, IdentityLayout::Rows) => self.put_identity_rows(self.identities(), &after),
            (IdentityLayout::Record, IdentityLayout::Rows) => {
                self.remove(key::table(Table::Identities));
                self.put_identity_rows(&Identities::default(), &after);
            }
        }
        self.changes.resident.identities = Some((Arc::new(after), layout));
    }

    fn put_identity_rows(&mut self, before: &Identities, after: &Identities) {
        for (suffix, row) in changed_rows(before, after) {
            match row {
                Some(row) => self.put(suffix, &row),
                None => self.remove(suffix),
            }
        }
    }
}
