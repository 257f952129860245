//! Wakes the reader of a long body once for many bytes (`SO_RCVLOWAT`).
//!
//! A client that is slower than the server would otherwise wake it for each TLS record of 16 KiB, and each wake-up passes
//! through the runtime, HTTP, the hashes and the encoder.
#![expect(clippy::disallowed_types, reason = "part of the network seam")]

use std::cell::Cell;
use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// The bytes for which a reader waits.
const BATCH: usize = 128 << 10;
/// TLS may already hold this much of what its reader still expects.
const BUFFERED_MAX: usize = 32 << 10;
/// The longest wait for a batch. The progress of a slow client is therefore noticed at most this late.
const BATCH_TIMEOUT: Duration = Duration::from_millis(50);

thread_local! {
    static EXPECTED_BYTES: Cell<u64> = const { Cell::new(0) };
}

/// Runs `read`, and tells the socket below it that the peer will send `bytes` more without waiting for a response. If it
/// sends less, its last bytes arrive late, but they do arrive.
pub fn expecting<T>(bytes: u64, read: impl FnOnce() -> T) -> T {
    EXPECTED_BYTES.set(bytes);
    let result = read();
    EXPECTED_BYTES.set(0);
    result
}

/// The low-water mark of one socket.
#[derive(Default)]
pub(super) struct LowWaterMark {
    is_raised: bool,
    /// Whether bytes may have arrived below the mark. Kernels before Linux 4.18 do not report them when it is lowered.
    may_have_unreported: bool,
    /// Whether the last read found nothing.
    is_waiting: bool,
    timeout: Option<Pin<Box<Sleep>>>,
}

impl LowWaterMark {
    pub fn poll_read(
        &mut self,
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut polled = Pin::new(&mut *stream).poll_read(cx, buffer);
        if polled.is_pending() {
            let expects_batch = EXPECTED_BYTES.get() >= (BATCH + BUFFERED_MAX) as u64;
            let should_raise = expects_batch && !self.has_timed_out(cx);
            self.set(stream, should_raise)?;
            polled = self.read_unreported(stream, buffer);
        }

        self.is_waiting = polled.is_pending();
        polled
    }

    /// Starts the timeout if the wait has just begun.
    fn has_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        let timeout = self.timeout.get_or_insert_with(|| Box::pin(sleep(BATCH_TIMEOUT)));
        if !self.is_waiting {
            timeout.as_mut().reset(Instant::now() + BATCH_TIMEOUT);
        }
        timeout.as_mut().poll(cx).is_ready()
    }

    /// Some sandboxes lack the option, and the connection works without it.
    fn set(&mut self, stream: &TcpStream, should_raise: bool) -> io::Result<()> {
        if should_raise && !self.is_raised {
            self.is_raised = set_low_water(stream, BATCH).is_ok();
            self.may_have_unreported = false;
        } else if !should_raise && self.is_raised {
            set_low_water(stream, 1)?;
            self.is_raised = false;
            self.may_have_unreported = true;
        }
        Ok(())
    }

    fn read_unreported(&mut self, stream: &TcpStream, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.may_have_unreported {
            return Poll::Pending;
        }

        let room = buffer.initialize_unfilled_to(buffer.remaining().min(BATCH));
        match (&*SockRef::from(stream)).read(room) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.may_have_unreported = false;
                Poll::Pending
            }
            read => Poll::Ready(read.map(|count| buffer.advance(count))),
        }
    }
}

#[cfg(target_os = "linux")]
fn set_low_water(stream: &TcpStream, bytes: usize) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let value = bytes as libc::c_int;
    let len = size_of_val(&value) as libc::socklen_t;
    // SAFETY: `stream` keeps the descriptor open, and the call reads `len` bytes of `value`.
    let result = unsafe {
        libc::setsockopt(stream.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, (&raw const value).cast(), len)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(not(target_os = "linux"))]
fn set_low_water(_: &TcpStream, _: usize) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncWriteExt;
    use tokio::time::timeout;

    use super::*;
    use crate::seam::{Connection, Net, TcpNet};

    const LONG: u64 = 1 << 30;

    async fn connected() -> (Box<dyn Connection>, Box<dyn Connection>) {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let client = TcpNet.connect(&listener.local_addr().unwrap().to_string()).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    async fn read(server: &mut Box<dyn Connection>, expected_bytes: u64) -> usize {
        let mut memory = vec![0; 1 << 20];
        let mut buffer = ReadBuf::new(&mut memory);
        let reading = poll_fn(|cx| expecting(expected_bytes, || Pin::new(&mut *server).poll_read(cx, &mut buffer)));
        timeout(Duration::from_secs(20), reading).await.expect("the bytes arrive").unwrap();
        buffer.filled().len()
    }

    /// Returns the bytes that the server read, and how long it waited for them.
    async fn send_to_waiting_reader(
        client: &mut Box<dyn Connection>,
        server: &mut Box<dyn Connection>,
        expected_bytes: u64,
    ) -> (usize, Duration) {
        let began = Instant::now();
        let (count, written) = tokio::join!(biased; read(server, expected_bytes), client.write_all(&[7; 1000]));
        written.unwrap();
        (count, began.elapsed())
    }

    #[tokio::test]
    async fn a_few_bytes_of_a_long_body_wake_the_reader_only_after_the_timeout() {
        let (mut client, mut server) = connected().await;
        for _ in 0..2 {
            let (count, waited) = send_to_waiting_reader(&mut client, &mut server, LONG).await;
            assert_eq!(count, 1000);
            assert!(waited >= BATCH_TIMEOUT, "{waited:?}");
        }
    }

    #[tokio::test]
    async fn the_next_request_is_read_after_a_body_that_ended_early() {
        let (mut client, mut server) = connected().await;
        let waiting = timeout(BATCH_TIMEOUT / 10, read(&mut server, LONG)).await;
        assert!(waiting.is_err());

        // A read that expects nothing has no timeout, so it would wait for ever below a raised mark.
        assert_eq!(send_to_waiting_reader(&mut client, &mut server, 0).await.0, 1000);
    }
}
