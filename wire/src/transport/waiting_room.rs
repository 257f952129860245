//! Limits the connections of a listener without letting silent ones lock others out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// A connection that has been idle for less than this is not evicted, so that a burst of active clients only queues.
const GRACE: Duration = Duration::from_millis(500);

/// A fixed number of seats. When all are taken, the connection that has been idle longest gives up its own.
pub struct WaitingRoom {
    capacity: usize,
    occupants: Mutex<Occupants>,
    vacated: Notify,
}

#[derive(Default)]
struct Occupants {
    next_id: u64,
    /// Since when each connection is idle, if it is, and the token that evicts it.
    seats: BTreeMap<u64, (Option<Instant>, CancellationToken)>,
}

/// A connection's place, which is vacated on drop. The connection starts idle.
pub struct Seat {
    room: Arc<WaitingRoom>,
    id: u64,
    evicted: CancellationToken,
}

/// Protects a connection from eviction until it is dropped.
pub struct SeatInUse(Arc<Seat>);

impl WaitingRoom {
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, occupants: Mutex::default(), vacated: Notify::new() })
    }

    /// Waits for a seat for a connection that has just been accepted. Only one task may call this.
    pub async fn enter(self: &Arc<Self>) -> Seat {
        loop {
            let now = Instant::now();
            let retry_at = {
                let mut occupants = self.occupants.lock();
                if occupants.seats.len() < self.capacity {
                    occupants.next_id += 1;
                    let (id, evicted) = (occupants.next_id, CancellationToken::new());
                    occupants.seats.insert(id, (Some(now), evicted.clone()));
                    return Seat { room: self.clone(), id, evicted };
                }
                let idle = occupants.seats.values().filter_map(|(since, evicted)| Some(((*since)? + GRACE, evicted)));
                match idle.min_by_key(|(due, _)| *due) {
                    Some((due, _)) if due > now => due,
                    Some((_, evicted)) => {
                        evicted.cancel();
                        now + GRACE
                    }
                    None => now + GRACE,
                }
            };
            timeout_at(retry_at, self.vacated.notified()).await.ok();
        }
    }
}

impl Seat {
    /// Runs `serving`, unless the connection is evicted first.
    pub async fn unless_evicted<T>(&self, serving: impl Future<Output = T>) -> Option<T> {
        self.evicted.run_until_cancelled(serving).await
    }

    /// Marks the connection as having a request in flight.
    pub fn in_use(self: &Arc<Self>) -> SeatInUse {
        self.set_idle_since(None);
        SeatInUse(self.clone())
    }

    fn set_idle_since(&self, since: Option<Instant>) {
        self.room.occupants.lock().seats.entry(self.id).and_modify(|seat| seat.0 = since);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.room.occupants.lock().seats.remove(&self.id);
        self.room.vacated.notify_one();
    }
}

impl Drop for SeatInUse {
    fn drop(&mut self) {
        self.0.set_idle_since(Some(Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_idlest_gives_way_after_its_grace_and_one_in_use_never_does() {
        let (room, began) = (WaitingRoom::new(3), Instant::now());
        let (busy, idlest) = (Arc::new(room.enter().await), room.enter().await);
        let _request = busy.in_use();
        sleep(GRACE / 5).await;
        let idle = Arc::new(room.enter().await);
        let serving = async move { idlest.unless_evicted(std::future::pending::<()>()).await };
        let (newcomer, served) = tokio::join!(room.enter(), tokio::spawn(serving));
        assert_eq!((served.unwrap(), began.elapsed()), (None, GRACE));

        let _requests = (idle.in_use(), Arc::new(newcomer).in_use());
        assert!(timeout(10 * GRACE, room.enter()).await.is_err(), "the room is full of connections in use");
        assert!(!busy.evicted.is_cancelled() && !idle.evicted.is_cancelled());
    }
}
