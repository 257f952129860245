//! The admission rule: a tenant may hold at most three times what it leaves free.
//!
//! A lone tenant therefore gets three quarters of a resource, two busy ones converge on three sevenths each, and a
//! newcomer finds room. The bodies of anonymous callers get at most half.

use std::ops::{AddAssign, SubAssign};

use holdfast_gateway_protocol::limits::Limits;
use holdfast_wire::identity::ANONYMOUS_TENANT;

/// The largest body that counts as small if its sender is anonymous, such as a sign-in or an STS request.
pub const SMALL_BODY: u64 = 64 << 10;
/// The [work](super::cost) that keeps one thread busy. Every tenant may hold this much.
pub const UNITS_PER_THREAD: u64 = 64;
/// Requests of up to this many units are light. They are a resource of their own, so they never wait behind listings.
pub const LIGHT_UNITS_MAX: u64 = 4;
/// A light request takes less time than a timer can measure, so fewer units keep a thread busy.
const LIGHT_UNITS_PER_THREAD: u64 = 32;
/// A tenant's share of these is about one long [upload](super::upload) for each thread.
const UPLOAD_UNITS_PER_THREAD: u64 = 12;
/// The network buffers of a waiting request fill with its body, so it takes a further place for this many bytes.
const BYTES_PER_WAITING_PLACE: u64 = 64 << 10;
/// A tenant without rivals may hold this many times the work, so that waiting for disks and peers idles no thread.
const LONE_WORK_FACTOR: u64 = 8;

// What a tenant may hold, in eighths of what it leaves free.
const SHARE: u64 = 24;
/// The share of anonymous bodies: three sevenths, which leaves room for their reserve within a half.
const ANONYMOUS_BODY_SHARE: u64 = 6;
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
    LightWork,
    /// The turns of large uploads.
    Uploads,
    /// Places in the queue for requests and memory.
    Waiting,
}

/// What a request wants, what a tenant holds, or what all tenants hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub requests: u64,
    pub bytes: u64,
    /// The parts of `requests` and `bytes` that have small bodies.
    pub small_requests: u64,
    pub small_bytes: u64,
    pub work: u64,
    pub light_work: u64,
    pub uploads: u64,
    pub waiting: u64,
}

/// What a gateway has.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub requests: u64,
    pub bytes: u64,
    /// Without a number of threads, work is not limited.
    pub threads: Option<usize>,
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
    /// A request whose body is large or absent, and may pin `bytes`.
    pub fn request(bytes: u64) -> Self {
        Self { requests: 1, bytes, ..Self::default() }
    }

    /// A request with a small body.
    pub fn small_request(bytes: u64) -> Self {
        Self { small_requests: 1, small_bytes: bytes, ..Self::request(bytes) }
    }

    /// More memory for a request that has been admitted.
    pub fn memory(bytes: u64) -> Self {
        Self { bytes, ..Self::default() }
    }

    pub fn work(units: u64) -> Self {
        if units > LIGHT_UNITS_MAX {
            Self { work: units, ..Self::default() }
        } else {
            Self { light_work: units, ..Self::default() }
        }
    }

    /// A turn of a large upload that has been admitted.
    pub fn upload(units: u64) -> Self {
        Self { uploads: units, ..Self::default() }
    }

    /// The places in the queue that a request for these amounts needs. One that wants work has been admitted already.
    pub fn queued(self) -> Self {
        Self { waiting: self.requests + self.bytes / BYTES_PER_WAITING_PLACE, ..Self::default() }
    }

    pub fn of(self, resource: Resource) -> u64 {
        match resource {
            Resource::Requests => self.requests,
            Resource::Memory => self.bytes,
            Resource::Work => self.work,
            Resource::LightWork => self.light_work,
            Resource::Uploads => self.uploads,
            Resource::Waiting => self.waiting,
        }
    }

    fn combine(&mut self, other: Self, operation: fn(u64, u64) -> u64) {
        self.requests = operation(self.requests, other.requests);
        self.bytes = operation(self.bytes, other.bytes);
        self.small_requests = operation(self.small_requests, other.small_requests);
        self.small_bytes = operation(self.small_bytes, other.small_bytes);
        self.work = operation(self.work, other.work);
        self.light_work = operation(self.light_work, other.light_work);
        self.uploads = operation(self.uploads, other.uploads);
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
    pub fn new(limits: &Limits, threads: Option<usize>) -> Self {
        Self {
            requests: limits.max_in_flight,
            bytes: limits.max_in_flight_bytes,
            threads,
            // One tenant's requests, admitted and waiting, must not occupy every connection.
            waiting: (limits.max_in_flight / 2).min(limits.max_connections as u64 / 8).max(1),
        }
    }

    /// Whether the gateway has the requests and the memory at all, whoever wants them.
    pub fn has_room(&self, used: Amounts, wanted: Amounts) -> bool {
        used.requests + wanted.requests <= self.requests && used.bytes + wanted.bytes <= self.bytes
    }

    /// The resource of which the claimant may not take what it wants. Memory is reported first.
    pub fn shortage(&self, used: Amounts, claimant: &Claimant<'_>, wanted: Amounts) -> Option<Resource> {
        let held = claimant.held;
        let free_waiting = self.waiting.saturating_sub(used.waiting);
        let allows_work = |resource, per_thread: u64| {
            let Some(threads) = self.threads else { return true };
            let capacity = threads as u64 * per_thread * if claimant.has_rival { 1 } else { LONE_WORK_FACTOR };
            let free = capacity.saturating_sub(used.of(resource));
            held.of(resource) + wanted.of(resource) <= per_thread
                || fits(held.of(resource), wanted.of(resource), free, SHARE)
        };

        if !self.allows_memory(used, claimant, wanted) {
            Some(Resource::Memory)
        } else if !self.allows_request(used, claimant, wanted) {
            Some(Resource::Requests)
        } else if !allows_work(Resource::Work, UNITS_PER_THREAD) {
            Some(Resource::Work)
        } else if !allows_work(Resource::LightWork, LIGHT_UNITS_PER_THREAD) {
            Some(Resource::LightWork)
        } else if !allows_work(Resource::Uploads, UPLOAD_UNITS_PER_THREAD) {
            Some(Resource::Uploads)
        } else if !fits(held.waiting, wanted.waiting, free_waiting, SHARE) {
            Some(Resource::Waiting)
        } else {
            None
        }
    }

    fn allows_memory(&self, used: Amounts, Claimant { name, held, .. }: &Claimant<'_>, wanted: Amounts) -> bool {
        let free = self.bytes.saturating_sub(used.bytes);
        let (share, reserve) = match *name {
            ANONYMOUS_TENANT => (ANONYMOUS_BODY_SHARE, ANONYMOUS_SMALL_RESERVE),
            _ => (SHARE, SMALL_RESERVE),
        };
        fits(held.bytes, wanted.bytes, free, share)
            || (wanted.small_requests > 0 && fits(held.small_bytes, wanted.bytes, free, reserve))
    }

    /// Small anonymous bodies count only against each other, so that a busy public bucket cannot prevent sign-ins.
    fn allows_request(&self, used: Amounts, Claimant { name, held, .. }: &Claimant<'_>, wanted: Amounts) -> bool {
        let free = self.requests.saturating_sub(used.requests);
        if *name == ANONYMOUS_TENANT && wanted.small_requests > 0 {
            fits(held.small_requests, wanted.requests, free, ANONYMOUS_BODY_SHARE)
        } else {
            fits(held.requests, wanted.requests, free, SHARE)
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

        assert_eq!(fill(&mut used, &mut noisy, Amounts::small_request(SMALL_BODY)), 512);
        assert_eq!(fill(&mut used, &mut newcomer("quiet"), Amounts::request(MIB)), 24);
    }

    #[test]
    fn anonymous_bodies_get_at_most_half_and_downloads_do_not_prevent_sign_ins() {
        let small = Amounts::small_request(SMALL_BODY);
        let large = Amounts::request(MIB);
        for order in [[small, large], [large, small], [Amounts::small_request(1), large]] {
            let mut used = Amounts::default();
            let mut anonymous = newcomer(ANONYMOUS_TENANT);
            let counts = order.map(|wanted| fill(&mut used, &mut anonymous, wanted));

            assert!(counts[1] > 50 && used.requests <= 1024 && used.bytes <= 128 * MIB, "{counts:?}, {used:?}");
            assert!(fill(&mut used, &mut anonymous, Amounts::request(0)) >= 512);
        }

        let mut used = Amounts::default();
        let mut anonymous = newcomer(ANONYMOUS_TENANT);
        assert_eq!([Amounts::request(0), small].map(|wanted| fill(&mut used, &mut anonymous, wanted)), [1536, 219]);
    }

    #[test]
    fn large_bodies_take_more_of_the_queue() {
        let queued = |wanted: Amounts| fill(&mut Amounts::default(), &mut newcomer("ann"), wanted.queued());
        assert_eq!([0, MIB].map(Amounts::request).map(queued), [768, 45]);
    }

    #[test]
    fn work_leaves_a_thread_to_rivals_and_everybody_gets_one() {
        let listing = Amounts::work(UNITS_PER_THREAD);
        let mut used = Amounts::default();
        assert_eq!(["a", "b", "c"].map(|name| fill(&mut used, &mut newcomer(name), listing)), [3, 1, 1]);

        let mut lister = Claimant { held: used, ..newcomer("a") };
        assert_eq!(fill(&mut used, &mut lister, Amounts::work(1)), 96, "light requests pass listings");

        let mut lone = Claimant { has_rival: false, ..newcomer("lone") };
        assert_eq!(fill(&mut Amounts::default(), &mut lone, listing), 24);
    }
}
