//! A gateway's concurrency limits, and the gate that applies such limits to its requests to remotes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::refusal::{GuardRefusal, RefusalCause};

/// The most headers of an HTTP/1.1 request or response. Metadata of 2 KiB can have hundreds of names, and hyper's
/// default is 100.
pub const HEADERS_MAX: usize = 1024;

/// The limits of one gateway. The defaults suit a process with 1 GiB of memory that also runs a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of open connections. A further one replaces the idlest, or gets a 503 if all are in use.
    pub max_connections: usize,
    /// The maximum number of requests in flight across all connections. Tenants share them.
    pub max_in_flight: u64,
    /// The maximum number of bytes that bodies in flight may pin. One request counts for at most `body_window`.
    pub max_in_flight_bytes: u64,
    /// The memory that one streamed body may use, in bytes.
    pub body_window: u64,
    /// The maximum size of a request's headers, in bytes.
    pub max_header_bytes: usize,
    /// The maximum size of a request's path and query, in bytes.
    pub max_uri_bytes: usize,
    /// The timeout for a request's head, from its first byte.
    pub header_timeout: Duration,
    /// How long a connection may stay idle.
    pub idle_timeout: Duration,
    /// The window over which the rate of an upload is measured. A stalled upload is aborted after one to two windows.
    pub upload_timeout: Duration,
    /// The same for a download from a remote store.
    pub remote_timeout: Duration,
    /// How long a client may pause a download.
    pub download_timeout: Duration,
    /// A client that is idle for this long, or this far behind a rate of 32 KB/s, may be disconnected when connections
    /// or memory run short.
    pub shed_after: Duration,
    /// The minimum rate at which a body must be sent or read, in bytes per second of waiting for the client.
    pub min_body_rate: u64,
    /// How long requests in flight may take to finish when the gateway stops.
    pub drain_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 8192,
            max_in_flight: 2048,
            max_in_flight_bytes: 256 << 20,
            body_window: 1 << 20,
            max_header_bytes: 16 << 10,
            max_uri_bytes: 16 << 10,
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(60),
            upload_timeout: Duration::from_secs(90),
            remote_timeout: Duration::from_secs(15),
            download_timeout: Duration::from_secs(360),
            shed_after: Duration::from_secs(10),
            min_body_rate: 512,
            drain_timeout: Duration::from_secs(20),
        }
    }
}

/// File descriptors that are reserved for the log, the index, peers and the admin API.
const RESERVED_FILES: u64 = 512;
/// What a request may need besides its connection: both ends of a connection to a replica, a blob, and two followers.
const FILES_PER_REQUEST: u64 = 5;

impl Limits {
    /// Lowers the limits so that clients cannot exhaust a process that may open `files` descriptors.
    pub fn within_files(self, files: u64) -> Self {
        let available = files.saturating_sub(RESERVED_FILES).max(128);
        let connections = (self.max_connections as u64).min(available / 2);
        let max_in_flight = self.max_in_flight.min((available - connections) / FILES_PER_REQUEST);
        Self { max_connections: connections as usize, max_in_flight, ..self }
    }

    /// The limits of the admin or the ops listener, which have the same timeouts and a few connections of their own.
    pub fn for_control(&self) -> Self {
        Self {
            max_connections: 64,
            max_in_flight: 128,
            max_in_flight_bytes: 64 * self.body_window,
            drain_timeout: Duration::from_secs(2),
            ..self.clone()
        }
    }

    /// How many requests of one tenant may pull changes or listen for them at a time. They do not count as requests in flight.
    pub fn max_watchers(&self) -> u64 {
        self.max_connections.div_ceil(16) as u64
    }

    /// How many slow or paused downloads are kept. Each holds about a window of memory.
    pub fn max_paused(&self) -> usize {
        (self.max_in_flight_bytes / self.body_window).min(self.max_in_flight / 2) as usize
    }
}

/// Counts outbound requests in flight and rejects those over the limits. It is lock-free and never exceeds its limits.
#[derive(Debug)]
pub struct AdmissionGate {
    max_requests: u64,
    max_bytes: u64,
    window: u64,
    requests: AtomicU64,
    bytes: AtomicU64,
}

impl AdmissionGate {
    pub fn new(limits: &Limits) -> Self {
        Self {
            max_requests: limits.max_in_flight,
            max_bytes: limits.max_in_flight_bytes,
            window: limits.body_window,
            requests: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Admits a request with a body of `length` bytes (`None` if unknown) until the permit is dropped. Bodies of a
    /// window or more leave a quarter of the byte budget free, so that small requests are admitted however many large
    /// ones are slow.
    pub fn admit(self: &Arc<Self>, length: Option<u64>) -> Result<AdmissionPermit, GuardRefusal> {
        let bytes = length.unwrap_or(u64::MAX).min(self.window);
        let limit = if bytes < self.window { self.max_bytes } else { self.max_bytes / 4 * 3 };
        if !take(&self.requests, 1, self.max_requests) {
            return Err(GuardRefusal::slow_down(RefusalCause::InFlight));
        }
        if !take(&self.bytes, bytes, limit) {
            self.requests.fetch_sub(1, Ordering::Relaxed);
            return Err(GuardRefusal::slow_down(RefusalCause::InFlightBytes));
        }
        Ok(AdmissionPermit { gate: self.clone(), bytes })
    }
}

/// Adds `amount` unless that would exceed `limit`.
fn take(counter: &AtomicU64, amount: u64, limit: u64) -> bool {
    let before = counter.fetch_add(amount, Ordering::Relaxed);
    let fits = before.saturating_add(amount) <= limit;
    if !fits {
        counter.fetch_sub(amount, Ordering::Relaxed);
    }
    fits
}

/// A request's share of the limits, which is released on drop.
#[derive(Debug)]
pub struct AdmissionPermit {
    gate: Arc<AdmissionGate>,
    bytes: u64,
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.gate.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.gate.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_only_the_descriptors_that_the_node_can_spare() {
        let within = |files| Limits::default().within_files(files);
        assert_eq!((within(1024).max_connections, within(1024).max_in_flight), (256, 51));
        assert_eq!(within(1 << 20), Limits::default());
    }

    #[test]
    fn places_are_limited_and_given_back() {
        let limits = Limits { max_in_flight: 3, max_in_flight_bytes: 280, body_window: 100, ..Limits::default() };
        let gate = Arc::new(AdmissionGate::new(&limits));
        let in_flight = || (gate.requests.load(Ordering::Relaxed), gate.bytes.load(Ordering::Relaxed));
        let one = gate.admit(Some(1000)).unwrap();
        let two = gate.admit(None).unwrap();
        assert_eq!(in_flight(), (2, 200));
        assert_eq!(gate.admit(Some(81)).unwrap_err().cause, RefusalCause::InFlightBytes);
        let large = gate.admit(Some(100)).unwrap_err();
        assert_eq!(large.cause, RefusalCause::InFlightBytes, "large bodies leave room for small ones");
        let three = gate.admit(Some(80)).unwrap();
        assert_eq!(gate.admit(Some(0)).unwrap_err().cause, RefusalCause::InFlight);
        drop((one, three));
        assert_eq!(in_flight(), (1, 100));
        drop(two);
        assert_eq!(in_flight(), (0, 0));
    }
}
