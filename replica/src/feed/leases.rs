//! Which gateway sends each reader's events. Leases only avoid duplicates, so they are not replicated: a new leader
//! starts without any, and a sender's next request gets its lease back.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::feed::{ERROR_MAX, LEASE, ReaderRef, SenderId};
use tokio::time::Instant;

/// A sender that has handed a reader back does not get it again for this long, so that another gateway can try.
const HANDED_BACK: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Leases {
    readers: BTreeMap<ReaderRef, Lease>,
    /// The gateway in this process, and until when it counts as taking work.
    local: Option<(SenderId, Instant)>,
}

#[derive(Default)]
struct Lease {
    /// The sender, and when its lease ends.
    holder: Option<(SenderId, Instant)>,
    /// The sender that last failed at everything, and when it said so.
    failed: Option<(SenderId, Instant)>,
    error: Option<String>,
}

impl Lease {
    fn holder(&self, now: Instant) -> Option<SenderId> {
        self.holder.filter(|(_, until)| now < *until).map(|(sender, _)| sender)
    }
}

impl Leases {
    /// Notes that the gateway in this process takes work until `until`.
    pub fn prefer(&mut self, sender: SenderId, until: Instant) {
        self.local = Some((sender, until));
    }

    pub fn is_held(&self, reader: &ReaderRef, now: Instant) -> bool {
        self.readers.get(reader).is_some_and(|lease| lease.holder(now).is_some())
    }

    /// Leases a free reader to `sender`, unless another gateway should have it.
    pub fn claim(&mut self, reader: &ReaderRef, sender: SenderId, now: Instant) -> bool {
        let failed = self.readers.get(reader).and_then(|lease| lease.failed);
        let just_failed = failed.is_some_and(|(failed, at)| failed == sender && now < at + HANDED_BACK);
        let local = self.local.filter(|(_, until)| now < *until).map(|(local, _)| local);
        let for_local = local.is_some_and(|local| local != sender && failed.is_none_or(|(failed, _)| failed != local));
        !self.is_held(reader, now) && !just_failed && !for_local && self.renew(reader, sender, now)
    }

    /// Extends or grants the lease. Returns `false` if another sender holds it.
    pub fn renew(&mut self, reader: &ReaderRef, sender: SenderId, now: Instant) -> bool {
        let lease = self.readers.entry(reader.clone()).or_default();
        let granted = lease.holder(now).is_none_or(|holder| holder == sender);
        if granted {
            lease.holder = Some((sender, now + LEASE));
        }
        granted
    }

    /// Stores the error that a reader's sender has reported.
    pub fn report(&mut self, reader: &ReaderRef, mut error: Option<String>) {
        if let Some(error) = &mut error {
            error.truncate(error.floor_char_boundary(ERROR_MAX));
        }
        self.readers.entry(reader.clone()).or_default().error = error;
    }

    pub fn error(&self, reader: &ReaderRef) -> Option<String> {
        self.readers.get(reader)?.error.clone()
    }

    /// Ends the lease if `sender` holds it.
    pub fn release(&mut self, reader: &ReaderRef, sender: SenderId, failing: bool, now: Instant) {
        if let Some(lease) = self.readers.get_mut(reader).filter(|lease| lease.holder(now) == Some(sender)) {
            lease.holder = None;
            if failing {
                lease.failed = Some((sender, now));
            }
        }
    }

    /// Forgets the readers that no longer exist or belong to another leader.
    pub fn retain(&mut self, exists: impl Fn(&ReaderRef) -> bool) {
        self.readers.retain(|reader, _| exists(reader));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::{BucketId, GroupId};

    use super::*;

    const LOCAL: SenderId = SenderId(1);
    const REMOTE: SenderId = SenderId(2);

    fn reader() -> ReaderRef {
        ReaderRef { group: GroupId(1), bucket: BucketId(1), name: "hook".to_owned() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_has_one_sender_until_its_lease_ends() {
        let (mut leases, reader, now) = (Leases::default(), reader(), Instant::now());
        assert!(leases.claim(&reader, REMOTE, now));
        assert!(!leases.claim(&reader, REMOTE, now), "it is not assigned twice");
        assert!(leases.renew(&reader, REMOTE, now + LEASE / 2));
        assert!(!leases.renew(&reader, LOCAL, now + LEASE));
        leases.release(&reader, LOCAL, false, now + LEASE);
        assert!(leases.is_held(&reader, now + LEASE), "only the holder can release it");
        assert!(leases.claim(&reader, LOCAL, now + 2 * LEASE));
        assert!(!leases.renew(&reader, REMOTE, now + 2 * LEASE));
    }

    #[tokio::test(start_paused = true)]
    async fn the_local_gateway_is_preferred_unless_it_fails() {
        let (mut leases, reader, now) = (Leases::default(), reader(), Instant::now());
        leases.prefer(LOCAL, now + 9 * LEASE);
        assert!(!leases.claim(&reader, REMOTE, now));
        assert!(leases.claim(&reader, LOCAL, now));
        leases.release(&reader, LOCAL, true, now);
        assert!(!leases.claim(&reader, LOCAL, now));
        assert!(leases.claim(&reader, REMOTE, now));
        leases.release(&reader, REMOTE, true, now);
        assert!(leases.claim(&reader, LOCAL, now));
        leases.release(&reader, LOCAL, true, now);
        assert!(leases.claim(&reader, LOCAL, now + HANDED_BACK), "a single gateway gets its readers back");
    }
}
