//! The client side of a shared connection, with many requests in flight and responses in any order.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::frame::{Frame, FrameKind, FrameReader, FrameWriter, Outbox, outbox};
use crate::awake::{stall, timeout_at};
use crate::error::CallError;
use crate::seam::Connection;
use crate::transport::decode;

/// A connection is closed if nothing is received for this long while a response is outstanding. TCP alone can take very
/// long to notice that the peer is gone or has restarted.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(1500);
/// How often to check for silence. After this much of it, a ping is sent, which the peer answers even while all its
/// requests are blocked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// If more bytes than this are waiting to be written, the peer is not keeping up.
const WAITING_MAX: usize = 32 << 20;

/// The response to a request on a shared connection.
pub enum SharedResponse {
    /// Head and payload.
    Here(Bytes, Bytes),
    /// The response is too long for a shared connection. The request was executed nevertheless.
    TooLong,
}

type Waiter = oneshot::Sender<Result<SharedResponse, CallError>>;

/// A connection that multiplexes many requests.
pub struct SharedConnection {
    /// The newest protocol version of the peer.
    pub peer_version: u8,
    ids: AtomicU32,
    /// `None` once the connection is down.
    waiters: Mutex<Option<HashMap<u32, Waiter>>>,
    outbox: Mutex<Option<Outbox>>,
    retired: AtomicBool,
    /// Since when a response has been outstanding with nothing received.
    due: Mutex<Option<Instant>>,
    down: CancellationToken,
}

impl SharedConnection {
    /// Takes over a connection after its handshake. The returned future drives it and must be polled.
    pub fn new(stream: Box<dyn Connection>, peer_version: u8) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let (outbox, outgoing) = outbox();
        let shared = Arc::new(Self {
            peer_version,
            ids: AtomicU32::new(0),
            waiters: Mutex::new(Some(HashMap::new())),
            outbox: Mutex::new(Some(outbox)),
            retired: AtomicBool::new(false),
            due: Mutex::new(None),
            down: CancellationToken::new(),
        });
        let (read, write) = tokio::io::split(stream);
        (shared.clone(), shared.drive(read, write, outgoing))
    }

    async fn drive(
        self: Arc<Self>,
        read: ReadHalf<Box<dyn Connection>>,
        mut write: WriteHalf<Box<dyn Connection>>,
        outgoing: FrameWriter,
    ) {
        let reading = async {
            let mut incoming = FrameReader::new(read);
            while let Ok(Some(frame)) = incoming.next(|| self.end_silence()).await {
                self.hear(frame);
                self.end_silence();
            }
        };
        let writing = async {
            // Responses can still arrive after the last frame was written.
            if outgoing.write_to(&mut write).await.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = reading => {}
            () = writing => {}
            () = self.watch() => {}
            () = self.down.cancelled() => {}
        }
        self.retired.store(true, Ordering::Relaxed);
        self.outbox.lock().take();
        for (_, waiter) in self.waiters.lock().take().into_iter().flatten() {
            // The caller may have stopped waiting.
            waiter.send(Err(CallError::Unknown { reason: "the connection was lost".to_owned() })).ok();
        }
    }

    fn end_silence(&self) {
        let waited_for = self.waiters.lock().as_ref().is_some_and(|waiters| !waiters.is_empty());
        *self.due.lock() = waited_for.then(Instant::now);
    }

    fn hear(&self, frame: Frame) {
        let answer = match frame.kind {
            FrameKind::Answer => Ok(SharedResponse::Here(frame.head, frame.payload)),
            FrameKind::TooLong => Ok(SharedResponse::TooLong),
            FrameKind::Refusal => Err(decode::<CallError>(&frame.head).unwrap_or_else(|error| error)),
            FrameKind::GoAway => return self.retire(),
            FrameKind::Pong => return,
            FrameKind::Ask | FrameKind::Cancel | FrameKind::Ping => return self.give_up(),
        };
        let waiter = self.waiters.lock().as_mut().and_then(|waiters| waiters.remove(&frame.id));
        if let Some(waiter) = waiter {
            waiter.send(answer).ok();
        }
        self.close_when_idle();
    }

    /// Returns when the other side has been silent for too long.
    async fn watch(&self) {
        loop {
            let expected = Instant::now() + POLL_INTERVAL;
            sleep(POLL_INTERVAL).await;

            let now = Instant::now();
            let silent = self.due.lock().as_mut().map(|since| {
                *since = now.min(*since + stall(expected, now));
                now - *since
            });
            match silent {
                Some(silent) if silent >= SILENCE_TIMEOUT => return,
                Some(silent) if silent >= POLL_INTERVAL => {
                    if let Some(outbox) = &*self.outbox.lock() {
                        outbox.put(Frame::bare(FrameKind::Ping, 0));
                    }
                }
                _ => {}
            }
        }
    }

    /// Takes no more requests, and closes the connection when those in flight have ended.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
        self.close_when_idle();
    }

    fn give_up(&self) {
        self.retired.store(true, Ordering::Relaxed);
        self.down.cancel();
    }

    fn close_when_idle(&self) {
        if self.retired.load(Ordering::Relaxed) && self.waiters.lock().as_ref().is_none_or(HashMap::is_empty) {
            self.outbox.lock().take();
        }
    }

    /// Whether it takes new requests.
    pub fn is_open(&self) -> bool {
        !self.retired.load(Ordering::Relaxed)
    }

    /// Sends a request. Returns `None`, with nothing sent, if the connection no longer accepts requests.
    pub async fn ask(
        self: &Arc<Self>,
        path: &'static str,
        head: Bytes,
        payload: Bytes,
        deadline: Instant,
    ) -> Option<Result<SharedResponse, CallError>> {
        let outbox = self.outbox.lock().clone()?;
        if !self.is_open() {
            return None;
        }
        if outbox.waiting() > WAITING_MAX {
            return Some(Err(CallError::Unreachable { reason: "the send queue is full".to_owned() }));
        }
        let id = self.ids.fetch_add(1, Ordering::Relaxed);
        let (waiter, answered) = oneshot::channel();
        self.waiters.lock().as_mut()?.insert(id, waiter);
        let mut waiting = PendingRequest { connection: self, outbox, id, answered: false };
        let path = Bytes::from_static(path.as_bytes());
        let sent = Instant::now();
        self.due.lock().get_or_insert(sent);
        waiting.outbox.put(Frame { kind: FrameKind::Ask, id, path, head, payload });
        let answer = timeout_at(deadline, pin!(answered)).await;
        Some(match answer {
            Ok(answer) => {
                waiting.answered = true;
                let broke = || CallError::Unknown { reason: "the connection was lost".to_owned() };
                answer.unwrap_or_else(|_| Err(broke()))
            }
            Err(_) => Err(CallError::Unknown { reason: format!("timed out after {:?}", sent.elapsed()) }),
        })
    }
}

/// A request in flight. Dropping it unanswered sends a cancellation to the peer.
struct PendingRequest<'a> {
    connection: &'a SharedConnection,
    outbox: Outbox,
    id: u32,
    answered: bool,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if self.answered {
            return;
        }
        let waiter = self.connection.waiters.lock().as_mut().and_then(|waiters| waiters.remove(&self.id));
        if waiter.is_some() {
            self.outbox.put(Frame::bare(FrameKind::Cancel, self.id));
        }
        self.connection.close_when_idle();
    }
}
