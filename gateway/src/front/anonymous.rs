//! Bodies whose sender has not shown valid credentials may take half of the requests and bytes in flight, so that the
//! other half is always left for everybody else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::limits::Limits;
use parking_lot::Mutex;

use super::activity::ConnectionActivity;

/// A body of up to this size, such as a sign-in or an STS request, always replaces the slowest of its kind, so
/// that a flood cannot keep users from getting credentials. Larger bodies leave it an eighth of the room.
pub const SMALL: u64 = 64 << 10;
/// A larger body replaces, and is replaced by, another only if that one is this far behind. Otherwise any request could
/// abort an upload to a busy public bucket.
const GRACE: Duration = Duration::from_secs(1);

/// The anonymous bodies that are being received.
pub struct AnonymousBodies {
    max_count: usize,
    max_bytes: u64,
    window: u64,
    state: Mutex<Receiving>,
}

#[derive(Default)]
struct Receiving {
    next_id: u64,
    bytes: u64,
    /// The bytes that each body counts for, and its connection.
    bodies: BTreeMap<u64, (u64, Arc<ConnectionActivity>)>,
}

impl Receiving {
    fn remove(&mut self, id: u64) -> Option<Arc<ConnectionActivity>> {
        let (bytes, pulse) = self.bodies.remove(&id)?;
        self.bytes -= bytes;
        Some(pulse)
    }
}

impl AnonymousBodies {
    pub fn new(limits: &Limits) -> Self {
        Self {
            max_count: limits.max_in_flight.div_ceil(2) as usize,
            max_bytes: (limits.max_in_flight_bytes / 2).max(limits.body_window + SMALL),
            window: limits.body_window,
            state: Mutex::default(),
        }
    }

    /// Finds a place for a body of up to `length` bytes, and closes slower connections for it if
    /// necessary. Returns `None` if there is no room.
    pub fn enter(self: &Arc<Self>, pulse: &Arc<ConnectionActivity>, length: u64) -> Option<AnonymousPlace> {
        let bytes = length.min(self.window);
        let (max_count, max_bytes) = match bytes {
            ..=SMALL => (self.max_count, self.max_bytes),
            _ => (self.max_count - self.max_count / 8, (self.max_bytes - self.max_bytes / 8).max(self.window)),
        };
        let mut state = self.state.lock();
        while state.bodies.len() >= max_count || state.bytes + bytes > max_bytes {
            let others = state.bodies.iter().filter(|(_, (_, other))| !Arc::ptr_eq(other, pulse));
            let replaceable = others.filter_map(|(id, (other_bytes, other))| {
                let since = other.waiting()?.1;
                (bytes.max(*other_bytes) <= SMALL || since.elapsed() >= GRACE).then_some((since, *id))
            });
            let (_, id) = replaceable.min()?;
            state.remove(id)?.shed.notify_one();
        }
        state.next_id += 1;
        let id = state.next_id;
        state.bytes += bytes;
        state.bodies.insert(id, (bytes, pulse.clone()));
        Some(AnonymousPlace(self.clone(), id))
    }
}

/// The place of one body, which is released on drop.
pub struct AnonymousPlace(Arc<AnonymousBodies>, u64);

impl Drop for AnonymousPlace {
    fn drop(&mut self) {
        self.0.state.lock().remove(self.1);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn stalled() -> Arc<ConnectionActivity> {
        let pulse = Arc::new(ConnectionActivity::new(([127, 0, 0, 1], 1).into(), false));
        pulse.await_body(true);
        pulse
    }

    fn is_shed(pulse: &ConnectionActivity) -> bool {
        pulse.shed.notified().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn small_bodies_replace_each_other_at_once_and_a_large_one_only_after_a_second() {
        let limits = Limits { max_in_flight_bytes: 4 << 20, ..Limits::default() };
        let bodies = Arc::new(AnonymousBodies::new(&limits));
        let (large, small) = (stalled(), stalled());
        let _large = bodies.enter(&large, u64::MAX).unwrap();
        assert!(bodies.enter(&stalled(), u64::MAX).is_none(), "an eighth is left for small bodies");
        tokio::time::advance(GRACE / 4).await;
        let _small = bodies.enter(&small, SMALL).unwrap();
        let flood: Vec<_> = (0..100).map(|_| bodies.enter(&stalled(), SMALL).unwrap()).collect();
        assert!(is_shed(&small) && !is_shed(&large));

        drop(flood);
        tokio::time::advance(GRACE).await;
        assert!(bodies.enter(&stalled(), u64::MAX).is_some() && is_shed(&large));
    }

    #[tokio::test]
    async fn the_streams_of_one_connection_get_at_most_half_of_the_places() {
        let bodies = Arc::new(AnonymousBodies::new(&Limits { max_in_flight: 8, ..Limits::default() }));
        let pulse = stalled();
        let places: Vec<_> = (0..8).filter_map(|_| bodies.enter(&pulse, 1)).collect();
        assert_eq!(places.len(), 4);
    }
}
