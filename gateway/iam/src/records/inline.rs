//! Inline policies, each of which belongs to one user, group or role. The record is attached to its owner like any
//! other policy, so every release enforces it.

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName};

/// The name under which the inline policy `name` is stored and attached.
pub fn record(kind: EntityKind, owner: &str, name: &str) -> String {
    RecordName::Inline { kind, owner, name }.to_string()
}

/// The name of the inline policy that is stored under `record`; `None` for any other policy.
pub fn name_of(record: &str) -> Option<&str> {
    let RecordName::Inline { name, .. } = RecordName::parse(record)? else { return None };
    Some(name)
}

/// Names an inline policy and its owner in messages; `None` for any other policy.
pub fn label(record: &str) -> Option<String> {
    let RecordName::Inline { kind, owner, name } = RecordName::parse(record)? else { return None };
    Some(format!("inline policy {name} of {} {owner}", kind.as_str()))
}

/// The changes that remove all inline policies of an entity, whether or not they are attached.
pub fn remove_all(identities: &Identities, kind: EntityKind, owner: &str) -> Vec<IdentityChange> {
    let records = identities.records_with_prefix(RecordName::Inline { kind, owner, name: "" });
    records.map(|(record, _)| record.set(None)).collect()
}
