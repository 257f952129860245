//! The writes that wait for disks, and the order in which they begin. Pure.
//!
//! The next write is one of the tenant that has been served least, by cost. A tenant's own writes begin in the order
//! of their arrival, retries first. While its writes leave the queue unserved, the newest begin first instead. The
//! oldest would be abandoned before they end, and their backlog would delay new writes long after the overload.
//! Overdue [parts](super::parts) have an order of their own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::demand::{CHARGED_BYTES_MAX, Demand, DiskSet, WorkKind};
use super::disks::Disks;
use super::parts::{BegunParts, UploadPart};

/// How long a write waits. Most clients time out after 30 seconds or more.
pub const WAIT_MAX: Duration = Duration::from_secs(20);
/// The same for a part. The AWS CLI sends ten at once, makes three attempts for each, and times out after a minute.
pub const PART_WAIT_MAX: Duration = Duration::from_secs(50);
/// Every tenant may have log entries of this cost outside the windows. They share the syncs that happen anyway.
const RESERVE: u64 = 16 << 10;
/// After each abandoned write, this many are taken newest first.
const NEWEST_FIRST_PER_ABANDONED: u32 = 16;
/// The same after a refusal. With more, the overtaken writes would cause further refusals in a queue that could serve all.
const NEWEST_FIRST_PER_REFUSED: u32 = 1;
const NEWEST_FIRST_MAX: u32 = 256;
/// Above this, far more writes leave the queue unserved than begin.
const NEWEST_FIRST_FLOODED: u32 = NEWEST_FIRST_MAX / 2;
/// While the newest are taken first, a write that has waited this long may be left over from an overload.
const LEFT_OVER_AFTER: Duration = Duration::from_secs(10);
/// It is refused only if another write has arrived this much later, so that a single burst is served to its end.
const NEWER_BY: Duration = Duration::from_secs(5);

/// Where an admitted write is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    Reserve,
    Windows,
}

/// Writes with the same key are admitted under the same conditions, so only the ends of their line are examined.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LineKey {
    disks: DiskSet,
    kind: WorkKind,
    is_retry: bool,
}

/// Identifies a waiting write.
pub struct Ticket {
    tenant: Arc<str>,
    line: LineKey,
    number: u64,
}

/// What determines a write's turn among those of its tenant.
pub struct Arrival {
    pub time: Instant,
    pub is_retry: bool,
    pub part: Option<UploadPart>,
}

struct Waiter {
    demand: Demand,
    arrival: Arrival,
    /// Dropping it refuses the write.
    granted: oneshot::Sender<Room>,
}

#[derive(Default)]
struct Account {
    /// The lines that are not empty, each by the numbers of its tickets.
    lines: BTreeMap<LineKey, BTreeMap<u64, Waiter>>,
    /// The virtual time of start-time fair queueing: it advances by the cost of each write that leaves the queue.
    served: u64,
    /// How many more writes are taken newest first.
    newest_first: u32,
    last_arrival: Option<Instant>,
    begun: BegunParts,
}

impl Account {
    fn waiting(&self) -> usize {
        self.lines.values().map(BTreeMap::len).sum()
    }

    /// The write with the lowest rank begins first.
    fn rank(&self, line: &LineKey, number: u64) -> (bool, u64) {
        (!line.is_retry, if self.newest_first > 0 { u64::MAX - number } else { number })
    }

    fn parts(&self) -> impl Iterator<Item = (&LineKey, u64, &Waiter, &UploadPart)> {
        let waiters = self.lines.iter().flat_map(|(key, line)| line.iter().map(move |waiter| (key, waiter)));
        waiters.filter_map(|(key, (number, waiter))| Some((key, *number, waiter, waiter.arrival.part.as_ref()?)))
    }

    /// The oldest and the newest write of each line.
    fn ends(&self) -> impl Iterator<Item = (&LineKey, u64, &Waiter)> {
        self.lines.iter().flat_map(|(key, line)| {
            let ends = line.first_key_value().into_iter().chain(line.last_key_value());
            ends.map(move |(number, waiter)| (key, *number, waiter))
        })
    }
}

#[derive(Default)]
pub struct WriteQueue {
    pub disks: Disks,
    /// The tenants that have waited since the queue was last empty.
    accounts: BTreeMap<Arc<str>, Account>,
    /// What tenants use of their [`RESERVE`].
    reserves: BTreeMap<Arc<str>, u64>,
    /// The virtual time at which the latest write left the queue.
    served: u64,
    waiting: usize,
    last_number: u64,
}

impl WriteQueue {
    /// Overtakes no write for the same disks, provided that [`grant`](Self::grant) follows every gain of room.
    pub fn try_take(&mut self, tenant: &Arc<str>, demand: &Demand, now: Instant) -> Option<Room> {
        let room = self.room_for(tenant, demand, now)?;
        self.take(tenant, demand, room);
        Some(room)
    }

    pub fn release(&mut self, tenant: &str, demand: &Demand, room: Room, now: Instant) {
        if room == Room::Windows {
            self.disks.release(tenant, demand, now);
        } else if let Some(used) = self.reserves.get_mut(tenant) {
            *used -= demand.work.pending;
            if *used == 0 {
                self.reserves.remove(tenant);
            }
        }
        self.grant(now);
    }

    pub fn enqueue(
        &mut self,
        tenant: &Arc<str>,
        demand: Demand,
        arrival: Arrival,
    ) -> (Ticket, oneshot::Receiver<Room>) {
        let account = self.accounts.entry(tenant.clone()).or_default();
        if account.lines.is_empty() {
            account.served = account.served.max(self.served);
        }
        account.last_arrival = Some(arrival.time);
        self.last_number += 1;
        self.waiting += 1;

        let (granted, receiver) = oneshot::channel();
        let line = LineKey { disks: demand.disks.clone(), kind: demand.work.kind, is_retry: arrival.is_retry };
        account.lines.entry(line.clone()).or_default().insert(self.last_number, Waiter { demand, arrival, granted });
        (Ticket { tenant: tenant.clone(), line, number: self.last_number }, receiver)
    }

    /// Does nothing if the write has been granted or refused.
    pub fn withdraw(&mut self, ticket: &Ticket) {
        self.remove(ticket);
        if self.waiting == 0 {
            self.accounts.clear();
        }
    }

    /// Records that a client has given up a write, before or after it began.
    pub fn note_abandoned(&mut self, tenant: &str) {
        self.prefer_newest(tenant, NEWEST_FIRST_PER_ABANDONED);
    }

    /// Records that a write has waited in vain, or has found the queue full.
    pub fn note_refused(&mut self, tenant: &str) {
        self.prefer_newest(tenant, NEWEST_FIRST_PER_REFUSED);
    }

    fn prefer_newest(&mut self, tenant: &str, writes: u32) {
        if let Some(account) = self.accounts.get_mut(tenant) {
            account.newest_first = (account.newest_first + writes).min(NEWEST_FIRST_MAX);
        }
    }

    /// Lets the writes begin for which there is room.
    pub fn grant(&mut self, now: Instant) {
        while let Some(turn) = self.next_to_grant(now) {
            let (ticket, room) = self.instead_of_part(&turn.0, now).unwrap_or(turn);
            let Some(Waiter { demand, arrival, granted }) = self.remove(&ticket) else { return };
            if self.is_left_over(&ticket.tenant, &arrival, now) || granted.send(room).is_err() {
                continue;
            }
            self.take(&ticket.tenant, &demand, room);

            // A tenant that has waited for other disks than the rest gains only a limited lead from that.
            let account = self.accounts.entry(ticket.tenant).or_default();
            let start = account.served.max(self.served.saturating_sub(CHARGED_BYTES_MAX));
            account.served = start + demand.work.charge;
            account.newest_first = account.newest_first.saturating_sub(1);
            self.served = self.served.max(start);

            if let Some(part) = arrival.part {
                account.begun.add(part);
            }
        }
    }

    /// Whether a write belongs to the backlog of an overload, which would delay newer writes long after its end.
    fn is_left_over(&self, tenant: &str, arrival: &Arrival, now: Instant) -> bool {
        // A retry may be its client's last attempt, so only a flood justifies its refusal.
        let threshold = if arrival.is_retry { NEWEST_FIRST_FLOODED } else { 0 };
        let overloaded = self.accounts.get(tenant).filter(|account| account.newest_first > threshold);

        let delays_newer = overloaded.is_some_and(|account| account.last_arrival >= Some(arrival.time + NEWER_BY));
        delays_newer && arrival.part.is_none() && now >= arrival.time + LEFT_OVER_AFTER
    }

    /// Refuses the last writes of the tenant that has most, until `limit` are left. A burst that only waits for the
    /// windows of fast disks to open is not refused.
    pub fn shorten(&mut self, limit: usize, now: Instant) {
        while self.waiting > limit {
            let longest = self.accounts.iter().max_by_key(|(_, account)| account.waiting());
            let Some((tenant, account)) = longest else { return };
            let congested = account.ends().filter(|(line, ..)| self.disks.is_any_congested(&line.disks, now));
            let last = congested.max_by_key(|(line, number, _)| account.rank(line, *number));
            let Some((line, number, _)) = last else { return };

            let ticket = Ticket { tenant: tenant.clone(), line: line.clone(), number };
            self.remove(&ticket);
        }
    }

    fn next_to_grant(&self, now: Instant) -> Option<(Ticket, Room)> {
        let fitting = self.accounts.iter().flat_map(|(tenant, account)| {
            account.ends().filter_map(move |(line, number, waiter)| {
                let room = self.room_for(tenant, &waiter.demand, now)?;
                Some(((account.served, account.rank(line, number)), tenant, line, number, room))
            })
        });
        let (_, tenant, line, number, room) = fitting.min_by_key(|(order, ..)| *order)?;
        Some((Ticket { tenant: tenant.clone(), line: line.clone(), number }, room))
    }

    /// If it is the turn of a part while some are overdue, this returns the one whose loss would waste most.
    fn instead_of_part(&self, turn: &Ticket, now: Instant) -> Option<(Ticket, Room)> {
        let account = self.accounts.get(&turn.tenant)?;
        let is_part = account.lines.get(&turn.line)?.get(&turn.number)?.arrival.part.is_some();
        let is_any_overdue = account.ends().any(|(.., waiter)| now >= waiter.arrival.time + WAIT_MAX);
        if !is_part || !is_any_overdue {
            return None;
        }

        let progress = account.begun.progress(account.parts().map(|(.., part)| part));
        let fitting = account.parts().filter_map(|(line, number, waiter, part)| {
            let room = self.room_for(&turn.tenant, &waiter.demand, now)?;
            Some(((progress.rank(part, line.is_retry), account.rank(line, number)), line, number, room))
        });
        let (_, line, number, room) = fitting.min_by_key(|(order, ..)| *order)?;
        Some((Ticket { tenant: turn.tenant.clone(), line: line.clone(), number }, room))
    }

    fn room_for(&self, tenant: &str, demand: &Demand, now: Instant) -> Option<Room> {
        let reserved = || self.reserves.get(tenant).copied().unwrap_or(0);
        if demand.work.kind == WorkKind::Entry && reserved() + demand.work.pending <= RESERVE {
            return Some(Room::Reserve);
        }
        self.disks.have_room(tenant, demand, now).then_some(Room::Windows)
    }

    /// Takes room whether or not there is any.
    pub fn take(&mut self, tenant: &Arc<str>, demand: &Demand, room: Room) {
        match room {
            Room::Reserve => *self.reserves.entry(tenant.clone()).or_default() += demand.work.pending,
            Room::Windows => self.disks.take(tenant, demand),
        }
    }

    fn remove(&mut self, ticket: &Ticket) -> Option<Waiter> {
        let lines = &mut self.accounts.get_mut(&ticket.tenant)?.lines;
        let line = lines.get_mut(&ticket.line)?;
        let waiter = line.remove(&ticket.number)?;
        if line.is_empty() {
            lines.remove(&ticket.line);
        }
        self.waiting -= 1;
        Some(waiter)
    }
}
