//! The [holds](holdfast_wire::site::SiteLink::held) that no primary will end, and that only an operator may.

use std::collections::BTreeSet;

use holdfast_wire::format::LASTING_HOLDS_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::site::SiteRefusal;

use super::{Decision, LinkedSite};

impl LinkedSite<'_, '_> {
    pub(super) fn keeps_holds(&self) -> bool {
        self.draft.format() >= LASTING_HOLDS_FORMAT
    }

    /// Must pass before a change that would open the held buckets as a side effect.
    pub(super) fn require_no_holds(&self) -> Decision {
        if self.keeps_holds() && !self.link.held.is_empty() { Err(SiteRefusal::Held.into()) } else { Ok(()) }
    }

    pub(super) fn end_holds(&mut self, names: Option<BTreeSet<BucketName>>) -> Decision {
        let Some(names) = names else {
            self.link.held.clear();
            return Ok(());
        };

        for name in names {
            self.link.held.remove(&name).ok_or_else(|| SiteRefusal::NotHeld(name.to_string()))?;
        }
        Ok(())
    }
}
