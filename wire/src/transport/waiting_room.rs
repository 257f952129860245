//! Limits the connections of a listener without letting silent ones lock others out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// A connection that has had its seat for less than this is not evicted, so that a burst of active clients only queues.
const GRACE: Duration = Duration::from_millis(500);

/// A fixed number of seats. When all are taken, the connection that has had one longest gives it up.
pub struct WaitingRoom {
    capacity: usize,
    occupants: Mutex<Occupants>,
    vacated: Notify,
}

#[derive(Default)]
struct Occupants {
    next_id: u64,
    /// When each connection got its seat, and the token that evicts it. The first has had it longest.
    seats: BTreeMap<u64, (Instant, CancellationToken)>,
}

/// A connection's place, which is vacated on drop.
pub struct Seat {
    room: Arc<WaitingRoom>,
    id: u64,
    evicted: CancellationToken,
}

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
                    occupants.seats.insert(id, (now, evicted.clone()));
                    return Seat { room: self.clone(), id, evicted };
                }
                match occupants.seats.values().next() {
                    Some((since, _)) if *since + GRACE > now => *since + GRACE,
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
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.room.occupants.lock().seats.remove(&self.id);
        self.room.vacated.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_oldest_gives_way_after_its_grace() {
        let (room, began) = (WaitingRoom::new(2), Instant::now());
        let oldest = room.enter().await;
        sleep(GRACE / 5).await;
        let younger = room.enter().await;
        let serving = async move { oldest.unless_evicted(std::future::pending::<()>()).await };
        let (newcomer, served) = tokio::join!(room.enter(), tokio::spawn(serving));
        assert_eq!((served.unwrap(), began.elapsed()), (None, GRACE));
        assert!(!younger.evicted.is_cancelled() && !newcomer.evicted.is_cancelled());
    }
}
