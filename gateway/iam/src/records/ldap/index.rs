//! The records that find users and groups by a key: the ID or the DN of their entry.

use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::records::{UnreadableRecord, read_json, remove, update_json};

#[derive(Clone, Copy)]
pub(super) enum LdapIndex {
    Users,
    Groups,
}

impl LdapIndex {
    /// The names of the users or groups that have this key.
    pub(super) fn names<'a>(self, now: &'a Identities, key: &str) -> Vec<&'a str> {
        let records = now.records_with_prefix(self.record(&escape(key), ""));
        records.filter_map(|(record, _)| indexed_name(record)).collect()
    }

    /// The value that is stored with a key of a user or group; `None` if there is no such key, or its value is null.
    pub(super) fn value<T: DeserializeOwned>(
        self,
        now: &Identities,
        key: &str,
        name: &str,
    ) -> Result<Option<T>, UnreadableRecord> {
        read_json::<Option<T>>(now, self.record(&escape(key), name)).map(Option::flatten)
    }

    /// The change that gives a user or group a key with this value, unless there is nothing to change.
    pub(super) fn set_value(
        self,
        now: &Identities,
        key: &str,
        name: &str,
        value: &impl Serialize,
    ) -> Option<IdentityChange> {
        update_json(now, self.record(&escape(key), name), value)
    }

    /// The changes that give a user or group another key.
    pub(super) fn replace(
        self,
        now: &Identities,
        name: &str,
        old: Option<&str>,
        new: Option<&str>,
    ) -> Vec<IdentityChange> {
        let removed = old.filter(|_| old != new).and_then(|old| remove(now, self.record(&escape(old), name)));
        let added = new.and_then(|new| self.set_value(now, new, name, &()));
        removed.into_iter().chain(added).collect()
    }

    /// The changes that remove all keys of a user or group but `kept`. It scans the whole index, so it is only for an
    /// unreadable record, whose keys are unknown.
    pub(super) fn clear(self, now: &Identities, name: &str, kept: &[Option<&str>]) -> Vec<IdentityChange> {
        let kept: Vec<String> = kept.iter().flatten().map(|key| escape(key)).collect();
        let prefix = match self {
            Self::Users => RecordName::LdapUser(""),
            Self::Groups => RecordName::LdapGroup(""),
        };

        let own =
            now.records_with_prefix(prefix).map(|(record, _)| record).filter(|it| indexed_name(*it) == Some(name));
        own.filter(|record| kept.iter().all(|key| self.record(key, name) != *record)).map(|it| it.set(None)).collect()
    }

    fn record<'a>(self, key: &'a str, name: &'a str) -> RecordName<'a> {
        match self {
            Self::Users => RecordName::LdapUserIndex { key, name },
            Self::Groups => RecordName::LdapGroupIndex { key, name },
        }
    }
}

fn indexed_name(record: RecordName<'_>) -> Option<&str> {
    match record {
        RecordName::LdapUserIndex { name, .. } | RecordName::LdapGroupIndex { name, .. } => Some(name),
        _ => None,
    }
}

/// Commas separate the parts of a record's name.
fn escape(key: &str) -> String {
    key.replace('%', "%25").replace(',', "%2C")
}
