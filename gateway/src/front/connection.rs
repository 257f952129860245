//! Serves one connection until it ends, its client is [too slow](super::activity), or it has to [make
//! room](super::registry).

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use holdfast_gateway_protocol::refusal::RefusalCause;
use holdfast_wire::seam::{Accepted, Connection, expecting};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulConnection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, MissedTickBehavior, Sleep, sleep, sleep_until};

use super::activity::{ConnectionAction, ConnectionActivity, ConnectionWatchdog};
use super::backlog::Backlog;
use super::protocol::Http2Windows;
use super::{Client, FrontShared, Handler, bare, close_delimited};

/// This many connections stay open while the process lacks descriptors. Others close after their current requests.
const KEPT_WITHOUT_DESCRIPTORS: usize = 8;
/// How long a closed connection is still read from, so that a TCP reset does not overtake the response.
const LINGER: Duration = Duration::from_secs(2);
/// For this long, data from a client that [may finish its body](ConnectionActivity::allow_long_linger) renews that time.
const LONG_LINGER: Duration = Duration::from_secs(30);

/// Serves a connection to its end, in the turns of the scheduler.
pub async fn serve<H: Handler>(
    shared: Arc<FrontShared>,
    secure: bool,
    handler: Arc<H>,
    (stream, peer): Accepted,
    _place: OwnedSemaphorePermit,
) {
    shared.metrics.opened();
    let pulse = Arc::new(ConnectionActivity::new(peer, secure));
    let _member = shared.crowd.join(pulse.clone());
    let stream_window = Http2Windows::new(&shared.config.limits).stream;
    let backlog = Backlog::new(shared.backlog_memory.clone(), pulse.clone(), stream_window);
    let wire = TokioIo::new(MonitoredSocket::new(shared.clone(), stream, pulse.clone(), backlog.clone()));
    let answer = |request: Request<Incoming>| {
        let has_backlog = request.version() == Version::HTTP_2 && !request.body().is_end_stream();
        let client = Client::new(shared.clone(), pulse.clone(), has_backlog.then(|| backlog.open()), request.headers());
        handler.clone().answer(client, request)
    };

    // A shed connection closes without a turn. The listener waits for its place, so every new connection would otherwise
    // wait behind all tasks of this one's tenant.
    let turns = &shared.executor.turns;
    let cause = tokio::select! {
        biased;
        cause = turns.light(run(&shared, &pulse, &backlog, shared.http().serve_connection(wire, service_fn(answer)))) => cause,
        () = pulse.shed.notified() => Some(RefusalCause::Shed),
    };
    if let Some(cause) = cause {
        shared.metrics.refused(cause);
        tracing::debug!(cause = cause.label(), "closed the connection");
    }
    shared.metrics.closed();
}

async fn run<C>(
    shared: &FrontShared,
    pulse: &ConnectionActivity,
    backlog: &Backlog,
    connection: C,
) -> Option<RefusalCause>
where
    C: GracefulConnection<Error: std::fmt::Display>,
{
    let stop = async {
        shared.stop.cancelled().await;
        sleep_until(pulse.first_request_until()).await;
    };
    tokio::pin!(connection, stop);
    let mut judge = ConnectionWatchdog::new(&shared.config.limits);
    let mut ticks = tokio::time::interval_at(Instant::now() + judge.tick, judge.tick);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut closing = false;
    loop {
        let serving = poll_fn(|cx| {
            let polled = connection.as_mut().poll(cx);
            backlog.settle();
            polled
        });
        tokio::select! {
            biased;
            () = shared.kill.cancelled() => return None,
            ended = serving => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "connection ended");
                }
                return None;
            }
            () = &mut stop, if !closing => {
                closing = true;
                connection.as_mut().graceful_shutdown();
            }
            _ = ticks.tick() => match judge.judge(pulse, &shared.config.limits) {
                ConnectionAction::Keep if !closing && must_free_descriptor(shared) => {
                    closing = true;
                    connection.as_mut().graceful_shutdown();
                }
                ConnectionAction::Keep => {}
                ConnectionAction::Paused => shared.crowd.limit_paused(shared.config.limits.max_paused()),
                ConnectionAction::Close if closing => return None,
                ConnectionAction::Close => {
                    closing = true;
                    connection.as_mut().graceful_shutdown();
                }
                ConnectionAction::Cut(cause) => return Some(cause),
            },
        }
    }
}

/// Pools of connections can themselves cause a lack of descriptors, and their retries would keep them open for good.
fn must_free_descriptor(shared: &FrontShared) -> bool {
    (shared.config.lacks_descriptors)() && shared.crowd.count() > KEPT_WITHOUT_DESCRIPTORS
}

/// The socket, with its activity recorded.
struct MonitoredSocket {
    shared: Arc<FrontShared>,
    stream: Box<dyn Connection>,
    pulse: Arc<ConnectionActivity>,
    backlog: Arc<Backlog>,
    shut: bool,
    /// When the lingering began, and its end.
    linger: Option<(Instant, Pin<Box<Sleep>>)>,
    /// Whether everything that was written has been flushed.
    flushed: bool,
    /// Whether the current head began to arrive after everything was flushed.
    alone: bool,
    /// The unsent remainder of the replacement for hyper's own response.
    instead: Option<Bytes>,
}

impl MonitoredSocket {
    fn new(
        shared: Arc<FrontShared>,
        stream: Box<dyn Connection>,
        pulse: Arc<ConnectionActivity>,
        backlog: Arc<Backlog>,
    ) -> Self {
        Self { shared, stream, pulse, backlog, shut: false, linger: None, flushed: true, alone: false, instead: None }
    }

    /// Whether `bytes` is hyper's own response to the current head. If so, starts the replacement.
    fn exchanges(&mut self, bytes: &[u8]) -> bool {
        if self.instead.is_none() && self.alone && self.pulse.head_is_coming() {
            self.instead = bare::instead(&self.shared, bytes);
            if self.instead.is_some() {
                // Data that the client is still sending must not turn the response into a TCP reset.
                self.pulse.leave_unread();
            }
        }
        self.instead.is_some()
    }

    /// Writes the replacement, then reports all `count` bytes of hyper's response as written.
    fn poll_instead(&mut self, cx: &mut Context<'_>, count: usize) -> Poll<io::Result<usize>> {
        while let Some(rest) = self.instead.as_mut().filter(|rest| !rest.is_empty()) {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, rest))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            rest.advance(written);
        }
        Poll::Ready(Ok(count))
    }

    /// The replacement for `bytes` if they begin a close-delimited response. It has the same length.
    fn with_corrected_version(&self, bytes: &[io::IoSlice<'_>]) -> Option<Vec<u8>> {
        // Unless everything was flushed, the bytes may still belong to the previous response.
        (self.pulse.take_close_delimited() && self.flushed).then(|| close_delimited::as_http_11(bytes))?
    }

    fn wrote(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match &result {
            Poll::Pending => self.pulse.wrote(None),
            Poll::Ready(written) => self.pulse.wrote(Some(*written.as_ref().unwrap_or(&0))),
        }
        result
    }

    /// Reads and discards data until the client disconnects or the time is up.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (began, linger) = self.linger.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(LINGER))));
        if linger.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        // Limited per poll, so that a fast sender does not monopolize the thread.
        for _ in 0..64 {
            let mut scratch = [0; 8192];
            let mut buffer = ReadBuf::new(&mut scratch);
            match ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer)) {
                Ok(()) if !buffer.filled().is_empty() => {}
                Ok(()) | Err(_) => return Poll::Ready(Ok(())),
            }
            if self.pulse.may_linger_long() && began.elapsed() < LONG_LINGER {
                linger.as_mut().reset(Instant::now() + LINGER);
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl AsyncRead for MonitoredSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.backlog.poll_room(cx));
        let before = buffer.filled().len();
        ready!(expecting(self.pulse.expected_bytes(), || Pin::new(&mut self.stream).poll_read(cx, buffer)))?;

        self.backlog.received(&buffer.filled()[before..]);
        if self.pulse.bytes_came(buffer.filled().len() - before) {
            self.alone = self.flushed;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MonitoredSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.exchanges(bytes) {
            return self.poll_instead(cx, bytes.len());
        }
        let corrected = self.with_corrected_version(&[io::IoSlice::new(bytes)]);
        self.flushed = false;
        let result = Pin::new(&mut self.stream).poll_write(cx, corrected.as_deref().unwrap_or(bytes));
        self.wrote(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = bytes.iter().find(|bytes| !bytes.is_empty());
        if first.is_some_and(|first| self.exchanges(first)) {
            return self.poll_instead(cx, bytes.iter().map(|bytes| bytes.len()).sum());
        }
        if let Some(corrected) = self.with_corrected_version(bytes) {
            return self.poll_write(cx, &corrected);
        }
        self.flushed = false;
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bytes);
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper calls this only when it has nothing left to write.
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.shut {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.shut = true;
        }
        if self.pulse.is_unread() { self.poll_linger(cx) } else { Poll::Ready(Ok(())) }
    }
}

#[cfg(test)]
mod tests;
