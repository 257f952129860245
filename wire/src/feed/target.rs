//! Remotes that receive events instead of storing objects. The root group enforces which buckets may use them.

use std::fmt;

use crate::remote::{Remote, RemoteSetting};

/// The protocol of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    Webhook,
    Redis,
    Nats,
    Kafka,
}

impl TargetKind {
    pub const ALL: [Self; 4] = [Self::Webhook, Self::Redis, Self::Nats, Self::Kafka];

    /// The value of [`RemoteSetting::Kind`], which is also the last part of a MinIO ARN.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Redis => "redis",
            Self::Nats => "nats",
            Self::Kafka => "kafka",
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }
}

impl fmt::Display for TargetKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Remote {
    /// Whether the remote is an S3 store, and not a target of events.
    pub fn is_store(&self) -> bool {
        !self.settings.contains_key(&RemoteSetting::Kind)
    }

    /// The protocol, if the remote is a target of events.
    pub fn target_kind(&self) -> Option<TargetKind> {
        self.settings.get(&RemoteSetting::Kind).and_then(|kind| TargetKind::parse(kind))
    }

    /// Whether the target's buckets refuse writes rather than lose its events.
    pub fn is_strict(&self) -> bool {
        self.settings.contains_key(&RemoteSetting::Strict)
    }

    /// Whether the target gets events in MinIO's format.
    pub fn has_minio_format(&self) -> bool {
        self.settings.get(&RemoteSetting::Format).is_some_and(|format| format == "minio")
    }

    /// Whether this is a target to which the bucket may send events.
    pub fn accepts_events_of(&self, bucket: &str) -> bool {
        let patterns = self.settings.get(&RemoteSetting::Buckets).map_or("", String::as_str);
        self.target_kind().is_some() && patterns.split(',').any(|pattern| matches(pattern, bucket))
    }
}

/// Whether `name` matches a pattern in which `*` stands for any text.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    let find = |text: &'_ str, from: usize, part: &str| text[from..].find(part).map(|at| from + at + part.len());
    inner.is_some_and(|inner| middle.split('*').try_fold(0, |from, part| find(inner, from, part)).is_some())
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name) in [("photos", "photos"), ("*", "a"), ("team-*", "team-"), ("*-a-*z", "x-a-yz")] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in
            [("", "a"), ("photos", "photos2"), ("team-*", "a-team-b"), ("ab*ba", "aba"), ("*a*a*", "a")]
        {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }
}
