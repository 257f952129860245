//! Where the sending of events and of replication differs. Pure.

use std::time::Duration;

use holdfast_wire::feed::{Change, ChangeKind};

/// A send with at most this many bytes of object data takes about one round trip.
pub const SMALL_MAX: u64 = 128 << 10;

/// The kind of reader that a sender serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SendPolicy {
    /// Every change is a small message, and sends end within seconds.
    #[default]
    Events,
    /// A change only says where to look. A send transfers what is there by then, which can take hours.
    Replication,
}

impl SendPolicy {
    /// The interval between reports. The reported lag and the write pause of a demotion include it.
    pub fn report_interval(self) -> Duration {
        match self {
            Self::Events => Duration::from_secs(1),
            Self::Replication => Duration::from_millis(500),
        }
    }

    /// The longest time between the starts of two probes, if it is limited. A remote store needs no long delays, because
    /// its circuit breaker protects it, and recovery must not wait for a probe that turns out to be a long transfer.
    pub fn probe_interval(self) -> Option<Duration> {
        (self == Self::Replication).then_some(Duration::from_secs(2))
    }

    /// How long a transfer may hold the cursor back.
    pub fn detach_after(self) -> Option<Duration> {
        (self == Self::Replication).then_some(Duration::from_secs(30))
    }

    /// Whether a success in one bucket shows that the target is up for the others. A store can refuse a whole bucket.
    pub fn buckets_share_health(self) -> bool {
        self == Self::Events
    }

    /// Whether sending `sent` also does the work of `queued`, a change of the same key that was made before the send
    /// began. Without versions, both only ask for the key's current state.
    pub fn covers(self, sent: &Change, queued: &Change) -> bool {
        self == Self::Replication && sent.version.is_none() && queued.version.is_none() && sent.kind == queued.kind
    }

    /// The number of bytes of object data that sending the change is likely to transfer.
    pub fn data_size(self, change: &Change) -> u64 {
        let is_written = matches!(change.kind, ChangeKind::Put | ChangeKind::Copied | ChangeKind::Completed);
        if self == Self::Replication && (is_written || change.kind.is_difference()) { change.size } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::change;
    use holdfast_wire::id::VersionId;

    use super::*;

    #[test]
    fn a_send_covers_only_unversioned_changes_of_its_own_kind() {
        let put = change(ChangeKind::Put, "k");
        let versioned = Change { version: Some(VersionId::Null), ..put.clone() };
        assert!(SendPolicy::Replication.covers(&put, &put));
        assert!(!SendPolicy::Events.covers(&put, &put));
        for other in [versioned, change(ChangeKind::Removed, "k"), change(ChangeKind::Damaged, "k")] {
            assert!(!SendPolicy::Replication.covers(&put, &other) && !SendPolicy::Replication.covers(&other, &put));
        }
    }
}
