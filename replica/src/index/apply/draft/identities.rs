//! An entry's changes to the identities.

use std::sync::Arc;

use holdfast_wire::identity::{Identities, IdentityChange, IdentityRefusal};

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
    pub fn change_identities(
        &mut self,
        changes: Vec<IdentityChange>,
        may_migrate: bool,
    ) -> Result<(), IdentityRefusal> {
        let before = self.identities();
        // A group from the log shares no members with the stored one, and the history would keep every such copy.
        let changes = before.expand(before.shorten(changes));
        let after = Identities { version: self.place.position.index, ..before.change(changes)? };
        let stored = self.resident.identity_layout;
        let layout = if may_migrate { stored.suited_to(&after) } else { stored };
        match (stored, layout) {
            (_, IdentityLayout::Record) => self.put(key::table(Table::Identities), &after),
            (IdentityLayout::Rows, IdentityLayout::Rows) => self.put_identity_rows(before, &after),
            (IdentityLayout::Record, IdentityLayout::Rows) => {
                self.remove(key::table(Table::Identities));
                self.put_identity_rows(&Identities::default(), &after);
            }
        }
        self.changes.resident.identities = Some((Arc::new(after), layout));
        Ok(())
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
