//! The open connections of a front. Slow clients get long timeouts, and the idlest give way when something runs
//! short.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Traffic;
use super::activity::{ClientWait, ConnectionActivity};

/// After a search that found no candidate, the next one is delayed by this long, because rejections come in bursts.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a connection for control traffic may be idle, or stall without credentials, while others wait. A health
/// probe waits this long for every 64 connections that are ahead of it.
const CONTROL_GRACE: Duration = Duration::from_millis(100);

/// The resource that is exhausted, which determines the connections that can be closed to free it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Shortage {
    /// Closing any connection helps.
    Connections,
    /// Connections with a request in flight.
    Requests,
    /// Connections with an upload.
    UploadMemory,
    /// Connections with a download.
    DownloadMemory,
}

impl Shortage {
    fn is_relieved_by(self, wait: ClientWait) -> bool {
        match self {
            Self::Connections => true,
            Self::Requests => wait != ClientWait::Request,
            Self::UploadMemory => wait == ClientWait::Upload,
            Self::DownloadMemory => wait == ClientWait::Download,
        }
    }
}

/// All open connections.
pub struct ConnectionRegistry {
    shed_after: Duration,
    traffic: Traffic,
    state: Mutex<RegistryState>,
}

#[derive(Default)]
struct RegistryState {
    next_id: u64,
    pulses: HashMap<u64, Arc<ConnectionActivity>>,
    not_before: HashMap<Shortage, Instant>,
}

/// Keeps a connection registered until it is dropped.
pub struct ConnectionRegistration<'a>(&'a ConnectionRegistry, u64);

impl Drop for ConnectionRegistration<'_> {
    fn drop(&mut self) {
        self.0.state.lock().pulses.remove(&self.1);
    }
}

impl ConnectionRegistry {
    /// A connection can be shed once it has waited `shed_after` for its client.
    pub fn new(shed_after: Duration, traffic: Traffic) -> Self {
        Self { shed_after, traffic, state: Mutex::default() }
    }

    pub fn join(&self, pulse: Arc<ConnectionActivity>) -> ConnectionRegistration<'_> {
        let mut state = self.state.lock();
        state.next_id += 1;
        let id = state.next_id;
        state.pulses.insert(id, pulse);
        ConnectionRegistration(self, id)
    }

    /// Closes the idlest connection that eases `shortage`. Returns whether there was one.
    pub fn shed_one(&self, shortage: Shortage) -> bool {
        self.shed(shortage, |idle| idle.min(1))
    }

    /// Closes the idlest of the paused downloads, so that `keep` are left.
    pub fn limit_paused(&self, keep: usize) {
        self.shed(Shortage::DownloadMemory, |paused| paused.saturating_sub(keep));
    }

    /// `how_many` gets the number of candidates.
    fn shed(&self, shortage: Shortage, how_many: impl FnOnce(usize) -> usize) -> bool {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.not_before.get(&shortage).is_some_and(|at| now < *at) {
            return false;
        }
        let is_queue = self.traffic == Traffic::Control && shortage == Shortage::Connections;
        let candidate = |(id, pulse): (&u64, &Arc<ConnectionActivity>)| {
            let (wait, since) = pulse.waiting()?;
            let is_expendable = is_queue && (wait == ClientWait::Request || !pulse.is_authenticated());
            let grace = if is_expendable { CONTROL_GRACE } else { self.shed_after };
            (shortage.is_relieved_by(wait) && now.duration_since(since) >= grace).then_some((since, *id))
        };
        let mut idle: Vec<(Instant, u64)> = state.pulses.iter().filter_map(candidate).collect();
        let count = how_many(idle.len());
        if count == 0 {
            // The one connection at the head of a queue paces its own searches.
            if !is_queue {
                state.not_before.insert(shortage, now + SEARCH_INTERVAL);
            }
            return false;
        }
        idle.select_nth_unstable(count - 1);
        idle[..count].iter().filter_map(|(_, id)| state.pulses.remove(id)).for_each(|pulse| pulse.shed.notify_one());
        true
    }
}
