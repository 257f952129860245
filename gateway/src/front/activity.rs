//! Tracks a connection's activity, and detects clients that are too slow to start, to send a head or to read.
//!
//! One coarse timer per connection checks a few counters that the socket wrapper and the requests update. The request
//! path itself sets no timer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_protocol::refusal::RefusalCause;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a new connection is kept open during shutdown. Its first request is on the way, and a client that is
/// disconnected now cannot know whether the request was received.
const FIRST_REQUEST: Duration = Duration::from_secs(1);

/// A client that transfers less than this, in bytes per millisecond, falls behind. The one that is furthest behind is
/// the first to be shed, so that a trickle of bytes cannot hold resources that others need.
const BRISK_RATE: u64 = 32;

/// The activity of a connection.
pub struct ConnectionActivity {
    pub peer: SocketAddr,
    /// Whether the connection uses TLS.
    pub secure: bool,
    opened: Instant,
    /// Whether the connection has had a request.
    used: AtomicBool,
    /// Whether a request on it has shown valid credentials. Only control traffic relies on this.
    authenticated: AtomicBool,
    /// The tenant of its latest request.
    tenant: Mutex<Option<Arc<str>>>,
    /// The memory that its anonymous requests hold for their bodies.
    anonymous_bytes: AtomicU64,
    active: AtomicUsize,
    /// When the last request ended, in milliseconds after `opened`.
    idle_since: AtomicU64,
    /// When the first byte of a head arrived, in milliseconds after `opened`, plus one; 0 if none has arrived.
    head_since: AtomicU64,
    written: AtomicU64,
    write_blocked: AtomicBool,
    /// Responses whose last chunk has not been taken yet. On HTTP/2, flow control holds those back while the socket
    /// stays writable.
    held_back: AtomicUsize,
    unread: AtomicBool,
    long_linger: AtomicBool,
    close_delimited: AtomicBool,
    /// When a byte last moved in either direction, in milliseconds after `opened`.
    moved: AtomicU64,
    /// How far the client was behind [`BRISK_RATE`] at that time, in milliseconds of waiting for it.
    behind: AtomicU64,
    /// Whether an upload is waiting for bytes.
    awaits_body: AtomicBool,
    /// The least that remains of the body of an HTTP/1.1 request, in bytes.
    expected_bytes: AtomicU64,
    /// Notified when the connection has to make room for others.
    pub shed: Notify,
}

/// What a connection is waiting for from its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientWait {
    /// The next request.
    Request,
    /// More bytes of a request body.
    Upload,
    /// The client has to read the response.
    Download,
}

impl ConnectionActivity {
    pub fn new(peer: SocketAddr, secure: bool) -> Self {
        Self {
            peer,
            secure,
            opened: Instant::now(),
            used: AtomicBool::new(false),
            authenticated: AtomicBool::new(false),
            tenant: Mutex::default(),
            anonymous_bytes: AtomicU64::new(0),
            active: AtomicUsize::new(0),
            idle_since: AtomicU64::new(0),
            head_since: AtomicU64::new(0),
            written: AtomicU64::new(0),
            write_blocked: AtomicBool::new(false),
            held_back: AtomicUsize::new(0),
            unread: AtomicBool::new(false),
            long_linger: AtomicBool::new(false),
            close_delimited: AtomicBool::new(false),
            moved: AtomicU64::new(0),
            behind: AtomicU64::new(0),
            awaits_body: AtomicBool::new(false),
            expected_bytes: AtomicU64::new(0),
            shed: Notify::new(),
        }
    }

    /// Whether nothing can be sent until the client reads.
    fn awaits_reader(&self) -> bool {
        let held_back = self.held_back.load(Ordering::Relaxed);
        self.write_blocked.load(Ordering::Relaxed) || held_back > 0 && held_back == self.active.load(Ordering::Relaxed)
    }

    fn now(&self) -> u64 {
        self.opened.elapsed().as_millis() as u64
    }

    fn transferred(&self, bytes: usize) {
        let now = self.now();
        let pause = now.saturating_sub(self.moved.swap(now, Ordering::Relaxed));
        let waited = if self.awaits_reader() || self.awaits_body.load(Ordering::Relaxed) { pause } else { 0 };
        let behind = (self.behind.load(Ordering::Relaxed) + waited).saturating_sub(bytes as u64 / BRISK_RATE);
        self.behind.store(behind, Ordering::Relaxed);
    }

    /// Records the start of a request, which ends when the guard is dropped.
    pub fn begin(self: &Arc<Self>) -> ActiveRequest {
        self.used.store(true, Ordering::Relaxed);
        self.behind.store(0, Ordering::Relaxed);
        self.active.fetch_add(1, Ordering::Relaxed);
        self.head_since.store(0, Ordering::Relaxed);
        ActiveRequest { pulse: self.clone(), held_back: false }
    }

    /// Records that the client has shown valid credentials.
    pub fn authenticate(&self) {
        self.authenticated.store(true, Ordering::Relaxed);
    }

    pub fn is_authenticated(&self) -> bool {
        self.authenticated.load(Ordering::Relaxed)
    }

    /// Records the tenant of a request.
    pub fn serve_tenant(&self, tenant: &Arc<str>) {
        let mut known = self.tenant.lock();
        if known.as_ref() != Some(tenant) {
            *known = Some(tenant.clone());
        }
    }

    pub fn tenant(&self) -> Option<Arc<str>> {
        self.tenant.lock().clone()
    }

    /// The number of requests in flight.
    pub fn requests(&self) -> u64 {
        self.active.load(Ordering::Relaxed) as u64
    }

    pub fn anonymous_bytes(&self) -> u64 {
        self.anonymous_bytes.load(Ordering::Relaxed)
    }

    pub fn add_anonymous_bytes(&self, bytes: u64) {
        self.anonymous_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn remove_anonymous_bytes(&self, bytes: u64) {
        self.anonymous_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Records that a response is sent while the client is still sending. The connection will be read from for a while
    /// after it is closed.
    pub fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    /// Whether the connection must still be read from after it is closed.
    pub fn is_unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }

    /// Records that a legitimate request was refused for lack of room. Many clients read the response only after they
    /// have sent the whole body, and would take a reset for another failure than overload.
    pub fn allow_long_linger(&self) {
        self.long_linger.store(true, Ordering::Relaxed);
    }

    pub fn may_linger_long(&self) -> bool {
        self.long_linger.load(Ordering::Relaxed)
    }

    /// Records that a [close-delimited](super::close_delimited) response is about to be written.
    pub fn announce_close_delimited(&self) {
        self.close_delimited.store(true, Ordering::Relaxed);
    }

    /// Whether such a response was announced since the last call.
    pub fn take_close_delimited(&self) -> bool {
        self.close_delimited.swap(false, Ordering::Relaxed)
    }

    /// Records whether an upload is waiting for its client.
    pub fn await_body(&self, waits: bool) {
        // The time that the gateway took to ask for more does not count against the client.
        if !self.awaits_body.swap(waits, Ordering::Relaxed) && waits {
            self.moved.store(self.now(), Ordering::Relaxed);
        }
    }

    /// Records that the client will send at least this much before it waits for a response.
    pub fn expect_bytes(&self, bytes: u64) {
        self.expected_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn expected_bytes(&self) -> u64 {
        self.expected_bytes.load(Ordering::Relaxed)
    }

    /// Records a write to the socket; `None` if it would block.
    pub fn wrote(&self, bytes: Option<usize>) {
        if let Some(bytes) = bytes {
            self.written.fetch_add(bytes as u64, Ordering::Relaxed);
            self.transferred(bytes);
        }
        self.write_blocked.store(bytes.is_none(), Ordering::Relaxed);
    }

    /// What the connection is waiting for from its client, and since when it is idle or behind. `None` while the
    /// gateway is working.
    pub fn waiting(&self) -> Option<(ClientWait, Instant)> {
        let wait = if self.awaits_reader() {
            ClientWait::Download
        } else if self.active.load(Ordering::Relaxed) == 0 {
            ClientWait::Request
        } else {
            self.awaits_body.load(Ordering::Relaxed).then_some(ClientWait::Upload)?
        };
        let since = self.moved.load(Ordering::Relaxed).saturating_sub(self.behind.load(Ordering::Relaxed));
        // A head that trickles in does not make its connection less idle.
        let head = self.head_since.load(Ordering::Relaxed).checked_sub(1).filter(|_| wait == ClientWait::Request);
        Some((wait, self.opened + Duration::from_millis(head.map_or(since, |head| head.min(since)))))
    }

    /// Records received bytes, and returns whether they start a new head.
    pub fn bytes_came(&self, bytes: usize) -> bool {
        self.transferred(bytes);
        let begins = self.active.load(Ordering::Relaxed) == 0 && !self.head_is_coming();
        if begins {
            self.head_since.store(self.now() + 1, Ordering::Relaxed);
        }
        begins
    }

    /// The time at which the connection may be closed if the process stops now.
    pub fn first_request_until(&self) -> Instant {
        if self.used.load(Ordering::Relaxed) { self.opened } else { self.opened + FIRST_REQUEST }
    }

    /// Whether bytes have arrived that do not form a request yet.
    pub fn head_is_coming(&self) -> bool {
        self.head_since.load(Ordering::Relaxed) != 0
    }
}

/// A request in flight.
pub struct ActiveRequest {
    pulse: Arc<ConnectionActivity>,
    held_back: bool,
}

impl ActiveRequest {
    /// Records the result of a poll of the response body: after a chunk, the next poll shows that the client is
    /// reading.
    pub fn polled(&mut self, gave_chunk: bool) {
        if gave_chunk && !self.pulse.awaits_reader() {
            // The time that the gateway took for this chunk does not count against the client.
            self.pulse.moved.store(self.pulse.now(), Ordering::Relaxed);
        }
        match (std::mem::replace(&mut self.held_back, gave_chunk), gave_chunk) {
            (false, true) => self.pulse.held_back.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.pulse.held_back.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.polled(false);
        self.pulse.idle_since.store(self.pulse.now(), Ordering::Relaxed);
        self.pulse.active.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What to do with a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionAction {
    Keep,
    /// The client has paused a download or reads it slowly, and it is kept if there is room.
    Paused,
    /// The connection is idle.
    Close,
    /// The client is too slow.
    Cut(RefusalCause),
}

/// Checks a connection once per tick.
pub struct ConnectionWatchdog {
    pub tick: Duration,
    written: u64,
    slow_for: Duration,
}

impl ConnectionWatchdog {
    pub fn new(limits: &Limits) -> Self {
        let shortest =
            limits.header_timeout.min(limits.idle_timeout).min(limits.download_timeout).min(limits.shed_after);
        let tick = (shortest / 2).clamp(Duration::from_millis(10), Duration::from_secs(5));
        Self { tick, written: 0, slow_for: Duration::ZERO }
    }

    pub fn judge(&mut self, pulse: &ConnectionActivity, limits: &Limits) -> ConnectionAction {
        let written = pulse.written.load(Ordering::Relaxed);
        let floor = (limits.min_body_rate as f64 * self.tick.as_secs_f64()) as u64;
        let blocked = pulse.awaits_reader();
        let slow = blocked && written - self.written <= floor;
        if blocked || written != self.written {
            // The last bytes of a response are sent after its request has ended.
            pulse.idle_since.store(pulse.now(), Ordering::Relaxed);
        }
        self.written = written;
        self.slow_for = if slow { self.slow_for + self.tick } else { Duration::ZERO };
        if self.slow_for >= limits.download_timeout {
            return ConnectionAction::Cut(RefusalCause::SlowRead);
        }
        if pulse
            .waiting()
            .is_some_and(|(wait, since)| wait == ClientWait::Download && since.elapsed() >= limits.shed_after)
        {
            return ConnectionAction::Paused;
        }
        if pulse.active.load(Ordering::Relaxed) > 0 {
            return ConnectionAction::Keep;
        }
        let since = |moment: u64| Duration::from_millis(pulse.now().saturating_sub(moment));
        match pulse.head_since.load(Ordering::Relaxed) {
            head if head > 0 && since(head - 1) >= limits.header_timeout => {
                ConnectionAction::Cut(RefusalCause::SlowHead)
            }
            _ if since(pulse.idle_since.load(Ordering::Relaxed)) >= limits.idle_timeout => ConnectionAction::Close,
            _ => ConnectionAction::Keep,
        }
    }
}
