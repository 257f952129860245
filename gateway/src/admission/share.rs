//! The admission rule: a tenant may hold at most three times what it leaves free.
//!
//! A lone tenant therefore gets three quarters of a resource, two busy ones converge on three sevenths each, and a
//! newcomer finds room. Anonymous callers have the factor one, which is half.

use std::ops::{AddAssign, SubAssign};

use holdfast_gateway_protocol::limits::Limits;
use holdfast_wire::identity::ANONYMOUS_TENANT;

/// The largest body that counts as small, such as a sign-in, an STS request or an object that is stored inline.
pub const SMALL_BODY: u64 = 64 << 10;
/// The [work](super::cost) that keeps one thread busy. Every tenant may hold this much.
pub const UNITS_PER_THREAD: u64 = 64;
/// A tenant without rivals may hold this many times the work, so that waiting for disks and peers idles no thread.
const LONE_WORK_FACTOR: u64 = 8;

// What a tenant may hold, in eighths of what it leaves free.
const SHARE: u64 = 24;
const ANONYMOUS_SHARE: u64 = 8;
/// Other anonymous requests leave room for small bodies, so that they cannot keep users from signing in.
const ANONYMOUS_BULK_SHARE: u64 = 6;
/// Small bodies have this share of memory however many large ones their tenant has.
const SMALL_RESERVE: u64 = 8;
const ANONYMOUS_SMALL_RESERVE: u64 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Requests in flight.
    Requests,
    /// The memory of their bodies.
    Memory,
    Work,
    /// Places in the queue for requests and memory.
    Waiting,
}

/// What a request wants, what a tenant holds, or what all tenants hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub requests: u64,
    pub bytes: u64,
    /// The part of `bytes` that is in small bodies.
    pub small_bytes: u64,
    pub work: u64,
    pub waiting: u64,
}

/// What a gateway has.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub requests: u64,
    pub bytes: u64,
    pub work: u64,
    pub waiting: u64,
}

/// A tenant that wants more.
pub struct Claimant<'a> {
    pub name: &'a str,
    pub held: Amounts,
    /// Whether another tenant has made a request lately.
    pub has_rival: bool,
}

impl Amounts {
    /// A request whose body may pin `bytes`.
    pub fn request(bytes: u64) -> Self {
        Self { requests: 1, bytes, small_bytes: if bytes <= SMALL_BODY { bytes } else { 0 }, ..Self::default() }
    }

    /// More memory for a request that has been admitted.
    pub fn memory(bytes: u64) -> Self {
        Self { bytes, ..Self::default() }
    }

    pub fn work(units: u64) -> Self {
        Self { work: units, ..Self::default() }
    }

    /// The place in the queue that a request for these amounts needs. One that wants work has been admitted already.
    pub fn queued(self) -> Self {
        Self { waiting: self.requests, ..Self::default() }
    }

    pub fn of(self, resource: Resource) -> u64 {
        match resource {
            Resource::Requests => self.requests,
            Resource::Memory => self.bytes,
            Resource::Work => self.work,
            Resource::Waiting => self.waiting,
        }
    }

    fn combine(&mut self, other: Self, operation: fn(u64, u64) -> u64) {
        self.requests = operation(self.requests, other.requests);
        self.bytes = operation(self.bytes, other.bytes);
        self.small_bytes = operation(self.small_bytes, other.small_bytes);
        self.work = operation(self.work, other.work);
        self.waiting = operation(self.waiting, other.waiting);
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Self) {
        self.combine(other, u64::saturating_add);
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Self) {
        self.combine(other, u64::saturating_sub);
    }
}

impl Capacity {
    /// Without a number of `threads`, work is not limited.
    pub fn new(limits: &Limits, threads: Option<usize>) -> Self {
        Self {
            requests: limits.max_in_flight,
            bytes: limits.max_in_flight_bytes,
            work: threads.map_or(u64::MAX, |threads| threads as u64 * UNITS_PER_THREAD),
            // One tenant's requests, admitted and waiting, must not occupy every connection.
            waiting: (limits.max_in_flight / 2).min(limits.max_connections as u64 / 8).max(1),
        }
    }

    pub fn limits_work(&self) -> bool {
        self.work != u64::MAX
    }

    /// Whether the gateway has the requests and the memory at all, whoever wants them.
    pub fn has_room(&self, used: Amounts, wanted: Amounts) -> bool {
        used.requests + wanted.requests <= self.requests && used.bytes + wanted.bytes <= self.bytes
    }

    /// The resource of which the claimant may not take what it wants. Memory is reported first.
    pub fn shortage(&self, used: Amounts, claimant: &Claimant<'_>, wanted: Amounts) -> Option<Resource> {
        let held = claimant.held;
        let is_small = wanted.small_bytes > 0;
        let (share, reserve) = match claimant.name {
            ANONYMOUS_TENANT if is_small => (ANONYMOUS_SHARE, ANONYMOUS_SMALL_RESERVE),
            ANONYMOUS_TENANT => (ANONYMOUS_BULK_SHARE, 0),
            _ => (SHARE, SMALL_RESERVE),
        };
        let allows = |resource, capacity: u64| {
            fits(held.of(resource), wanted.of(resource), capacity.saturating_sub(used.of(resource)), share)
        };

        let free_bytes = self.bytes.saturating_sub(used.bytes);
        let has_reserve = is_small && fits(held.small_bytes, wanted.bytes, free_bytes, reserve);
        let work = if claimant.has_rival { self.work } else { self.work.saturating_mul(LONE_WORK_FACTOR) };
        let has_own_thread = held.work + wanted.work <= UNITS_PER_THREAD;

        if !has_reserve && !allows(Resource::Memory, self.bytes) {
            Some(Resource::Memory)
        } else if !allows(Resource::Requests, self.requests) {
            Some(Resource::Requests)
        } else if !has_own_thread && !allows(Resource::Work, work) {
            Some(Resource::Work)
        } else if !allows(Resource::Waiting, self.waiting) {
            Some(Resource::Waiting)
        } else {
            None
        }
    }
}

/// The rule. A tenant that holds nothing may take whatever is free.
fn fits(held: u64, wanted: u64, free: u64, eighths: u64) -> bool {
    let Some(left) = free.checked_sub(wanted) else { return false };
    wanted == 0 || held == 0 || (held + wanted).saturating_mul(8) <= left.saturating_mul(eighths)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Takes `wanted` as often as the rule allows, and returns how often that was.
    fn fill(used: &mut Amounts, claimant: &mut Claimant<'_>, wanted: Amounts) -> u64 {
        let capacity = Capacity::new(&Limits::default(), Some(4));
        let mut count = 0;
        while capacity.shortage(*used, claimant, wanted).is_none() {
            *used += wanted;
            claimant.held += wanted;
            count += 1;
        }
        count
    }

    fn newcomer(name: &str) -> Claimant<'_> {
        Claimant { name, held: Amounts::default(), has_rival: true }
    }

    #[test]
    fn a_tenant_gets_three_quarters_of_what_the_others_leave() {
        let mut used = Amounts::default();
        let uploads = ["a", "b", "c"].map(|name| fill(&mut used, &mut newcomer(name), Amounts::request(MIB)));
        assert_eq!(uploads, [192, 48, 12]);

        let mut used = Amounts::default();
        assert_eq!(["a", "b"].map(|name| fill(&mut used, &mut newcomer(name), Amounts::request(0))), [1536, 384]);
    }

    #[test]
    fn small_bodies_pass_large_ones_but_cannot_take_the_rest() {
        let mut used = Amounts::default();
        let mut noisy = newcomer("noisy");
        fill(&mut used, &mut noisy, Amounts::request(MIB));

        assert_eq!(fill(&mut used, &mut noisy, Amounts::request(SMALL_BODY)), 512);
        assert_eq!(fill(&mut used, &mut newcomer("quiet"), Amounts::request(MIB)), 24);
    }

    #[test]
    fn anonymous_callers_get_at_most_half_and_keep_room_for_sign_ins() {
        for first in [0, SMALL_BODY, MIB] {
            let mut used = Amounts::default();
            let mut anonymous = newcomer(ANONYMOUS_TENANT);
            fill(&mut used, &mut anonymous, Amounts::request(first));

            let sign_ins = fill(&mut used, &mut anonymous, Amounts::request(SMALL_BODY));
            assert!(sign_ins > 100 || first == SMALL_BODY, "{first}: {sign_ins}");
            fill(&mut used, &mut anonymous, Amounts::request(MIB));
            assert!(used.requests <= 1024 && used.bytes <= 128 * MIB, "{first}: {used:?}");
        }
    }

    #[test]
    fn work_leaves_a_thread_to_rivals_and_everybody_gets_one() {
        let listing = Amounts::work(UNITS_PER_THREAD);
        let mut used = Amounts::default();
        assert_eq!(["a", "b", "c"].map(|name| fill(&mut used, &mut newcomer(name), listing)), [3, 1, 1]);

        let mut lone = Claimant { has_rival: false, ..newcomer("lone") };
        assert_eq!(fill(&mut Amounts::default(), &mut lone, listing), 24);
    }
}
