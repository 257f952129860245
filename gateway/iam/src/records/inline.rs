//! Inline policies, each of which belongs to one user, group or role. The record is attached to its owner like any
//! other policy, so every release enforces it.

use holdfast_wire::identity::{EntityKind, INLINE_RECORD};

/// The name under which the inline policy `name` is stored. With an empty name, it is the prefix of all that the owner
/// has.
pub fn record(kind: EntityKind, owner: &str, name: &str) -> String {
    format!("{INLINE_RECORD}{},{owner},{name}", kind.as_str())
}

/// The name of the inline policy that is stored under `record`; `None` for any other policy.
pub fn name_of(record: &str) -> Option<&str> {
    parts(record).map(|[.., name]| name)
}

/// Names an inline policy and its owner in messages; `None` for any other policy.
pub fn label(record: &str) -> Option<String> {
    parts(record).map(|[kind, owner, name]| format!("inline policy {name} of {kind} {owner}"))
}

fn parts(record: &str) -> Option<[&str; 3]> {
    let mut parts = record.strip_prefix(INLINE_RECORD)?.splitn(3, ',');
    Some([parts.next()?, parts.next()?, parts.next()?])
}
