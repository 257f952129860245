//! A socket that exposes the progress of a slow reader. Linux wakes a writer only when a third of its send buffer,
//! which can be megabytes, has drained. A client that reads less than that within a timeout would seem stalled and be
//! disconnected.
#![expect(clippy::disallowed_types, reason = "part of the network seam")]

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::low_water::LowWaterMark;

/// After being blocked for this long, a writer that polls again writes into whatever buffer space is free.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(100);

/// The socket has no timer of its own. The caller that monitors the reader's pace has one, and polls again when it
/// fires.
pub(super) struct SlowReaderSocket {
    stream: TcpStream,
    blocked_since: Option<Instant>,
    low_water: LowWaterMark,
}

impl SlowReaderSocket {
    pub fn new(stream: TcpStream) -> Self {
        Self { stream, blocked_since: None, low_water: LowWaterMark::default() }
    }

    fn or_what_fits(&mut self, polled: Poll<io::Result<usize>>, bytes: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if polled.is_ready() {
            self.blocked_since = None;
            return polled;
        }
        if self.blocked_since.get_or_insert_with(Instant::now).elapsed() < WRITE_WAIT_MAX {
            return Poll::Pending;
        }
        match SockRef::from(&self.stream).send_vectored(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
            written => Poll::Ready(written),
        }
    }
}

impl AsyncRead for SlowReaderSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.low_water.poll_read(&mut this.stream, cx, buffer)
    }
}

impl AsyncWrite for SlowReaderSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.or_what_fits(polled, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, bytes);
        self.or_what_fits(polled, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    use super::*;
    use crate::seam::{Net, TcpNet};

    #[tokio::test]
    async fn who_reads_a_little_makes_room_for_a_little() {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let mut reader = TcpNet.connect(&listener.local_addr().unwrap().to_string()).await.unwrap();
        let (mut writer, _) = listener.accept().await.unwrap();
        let (mut bytes, mut full) = (vec![7; 1 << 20], 0);
        // A timeout asks once more before it gives up.
        while let Ok(written) = timeout(3 * WRITE_WAIT_MAX, writer.write(&bytes)).await {
            full += written.unwrap();
        }
        assert!(full < 3 << 20, "the kernel holds {full} bytes for a paused reader");
        bytes.resize(full / 8, 0);
        reader.read_exact(&mut bytes).await.unwrap();
        let written = timeout(10 * WRITE_WAIT_MAX, writer.write(&bytes)).await.expect("there is room");
        assert!(written.unwrap() > 0);
    }
}
