//! What a primary keeps from a standby of an older data format. Pure.
//!
//! Only records that did not exist in the older format are withheld, so every revocation still travels.

use super::{AccessSettings, SiteScope, SiteSnapshot};
use crate::configuration::Document;
use crate::format::{SITE_FORMAT, STATED_DEFAULTS_FORMAT};
use crate::identity::{EntityKind, Identities, IdentityChange, RecordName};

impl AccessSettings {
    /// The oldest format that has these settings.
    pub fn format(&self) -> u8 {
        self.documents.keys().map(|kind| of_document(*kind)).fold(1, u8::max)
    }
}

fn of_document(kind: Document) -> u8 {
    if matches!(kind, Document::MfaDelete | Document::KeptMarkers) { STATED_DEFAULTS_FORMAT } else { 1 }
}

/// The oldest format that has an entry of the identities.
fn identity_format((kind, name): (EntityKind, &str)) -> u8 {
    RecordName::parse(name).filter(|_| kind == EntityKind::Policy).map_or(1, RecordName::format)
}

impl SiteSnapshot {
    /// Removes everything that `format` lacks.
    pub fn limited_to(mut self, format: u8) -> Self {
        self.identities = self.identities.filtered(|kind, name| identity_format((kind, name)) <= format);
        for bucket in &mut self.buckets {
            bucket.access.documents.retain(|kind, _| of_document(*kind) <= format);
        }
        self
    }
}

impl SiteScope {
    /// Like [`shared_changes`](Self::shared_changes), for a standby of this format.
    pub fn changes_for(&self, format: u8, before: &Identities, after: &Identities) -> Vec<IdentityChange> {
        let mut changes = self.shared_changes(before, after);
        changes.retain(|change| change.format() <= format);
        changes
    }

    /// Names one of the replicated records that a standby with [`SITE_FORMAT`] lacks, and says what to do.
    ///
    /// Replicas store the text as the outcome of a log entry, so it must not change.
    pub fn withheld(&self, identities: &Identities) -> Option<String> {
        let is_withheld = |name: &&String| {
            identity_format((EntityKind::Policy, name.as_str())) > SITE_FORMAT
                && self.shares(identities, EntityKind::Policy, name)
        };
        let name = identities.policies.keys().find(is_withheld)?;
        Some(format!(
            "the standby lacks the records that need a later data format, such as {name:?}; upgrade that site and run \
             `holdfast cluster finalize` there"
        ))
    }
}
