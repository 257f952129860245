//! Plans the adoption of a snapshot whose identities are given as the changes since an earlier one. Pure.
//!
//! It has the effect of the whole snapshot, and gives up wherever that would need a decision.

use super::{SettingsVersion, SiteAdoption, SiteSettings, SiteSnapshot};
use crate::identity::{Identities, IdentityChange};
use crate::replication::SiteRole;

impl SiteSettings {
    /// Like [`snapshot`](Self::snapshot), without the identities.
    pub fn bare_snapshot(&self, read_ms: u64) -> Option<SiteSnapshot> {
        self.without_identities().snapshot(read_ms)
    }

    /// The adoption of `bare` with the identities of the version `base` and these changes. Their secret keys are as for
    /// [`plan`](Self::plan). Returns `None` if the whole snapshot is needed.
    pub fn plan_changes(
        &self,
        bare: &SiteSnapshot,
        base: SettingsVersion,
        changes: Vec<IdentityChange>,
    ) -> Option<SiteAdoption> {
        let (link, own) = (self.link.as_ref()?, &self.identities);
        let follows = link.role == SiteRole::Standby && link.partner == Some(bare.from) && link.scope == bare.scope;
        let has_base = link.adopted == Some(base) && base.era == bare.version.era;
        if !follows || !has_base || link.wants_snapshot || !link.skipped_keys.is_empty() {
            return None;
        }
        let after = own.change(changes).ok()?;
        let is_local = |all: &Identities, kind, name: &str| all.has(kind, name) && !link.scope.shares(all, kind, name);
        if after.changed_since(own).any(|(kind, name)| is_local(own, kind, name) || is_local(&after, kind, name)) {
            return None;
        }
        let mut snapshot = SiteSnapshot { identities: Identities::default(), ..bare.clone() };
        let mut adoption = self.without_identities().plan(&snapshot).adoption;
        adoption.identities = own.changes_to(&after);
        snapshot.identities = after;
        adoption.held = self.holds(&snapshot, &adoption.identities);
        Some(adoption)
    }

    fn without_identities(&self) -> Self {
        Self { identities: Identities { version: self.identities.version, ..Identities::default() }, ..self.clone() }
    }
}
