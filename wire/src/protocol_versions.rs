//! The peer protocol versions that a process accepts, and its connections with peers of the previous release.
//!
//! Those connections keep a cluster from being finalized, and they are closed once it is.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::handshake::HandshakeError;
use crate::seam::Connection;

/// Shared by all peer connections of a process.
#[derive(Debug)]
pub struct ProtocolVersions {
    newest: u8,
    oldest: AtomicU8,
    /// The number of incoming connections from older peers, by their address.
    older_callers: Mutex<BTreeMap<IpAddr, usize>>,
    /// Cancelled when older peers are no longer accepted.
    older_refused: CancellationToken,
}

impl ProtocolVersions {
    pub(crate) fn new(newest: u8) -> Arc<Self> {
        Arc::new(Self {
            newest,
            oldest: AtomicU8::new(0),
            older_callers: Mutex::default(),
            older_refused: CancellationToken::new(),
        })
    }

    /// The version that this process announces.
    pub fn newest(&self) -> u8 {
        self.newest
    }

    /// Rejects peers whose newest version is older than `version`, and closes their connections.
    pub fn none_before(&self, version: u8) {
        self.oldest.fetch_max(version, Ordering::Relaxed);

        // Only adjacent versions connect, so every older peer has the previous one.
        if version >= self.newest {
            self.older_refused.cancel();
        }
    }

    /// The addresses from which older peers are connected to this process.
    pub fn older_callers(&self) -> Vec<IpAddr> {
        self.older_callers.lock().keys().copied().collect()
    }

    /// Checks that the peer's version is adjacent to ours and not below the minimum.
    pub(crate) fn fit(&self, theirs: u8) -> Result<(), HandshakeError> {
        if self.newest.abs_diff(theirs) <= 1 && theirs >= self.oldest.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(HandshakeError::OtherVersion { own: self.newest, theirs })
    }

    /// Takes a connection after its handshake with a peer of version `theirs`. `caller` is the peer's address if the
    /// connection is an incoming one.
    pub(crate) fn track(
        self: &Arc<Self>,
        stream: Box<dyn Connection>,
        theirs: u8,
        caller: Option<IpAddr>,
    ) -> Box<dyn Connection> {
        if theirs >= self.newest {
            return stream;
        }

        if let Some(address) = caller {
            *self.older_callers.lock().entry(address).or_default() += 1;
        }
        let refusal = || Box::pin(self.older_refused.clone().cancelled_owned());
        Box::new(OlderConnection {
            stream,
            versions: self.clone(),
            caller,
            read_refusal: refusal(),
            write_refusal: refusal(),
        })
    }
}

type Refusal = Pin<Box<WaitForCancellationFutureOwned>>;

/// A connection with an older peer. It fails as soon as such peers are refused.
struct OlderConnection {
    stream: Box<dyn Connection>,
    versions: Arc<ProtocolVersions>,
    caller: Option<IpAddr>,
    /// Each direction has its own future, because different tasks may wait for them.
    read_refusal: Refusal,
    write_refusal: Refusal,
}

fn check(refusal: &mut Refusal, cx: &mut Context<'_>) -> io::Result<()> {
    if refusal.as_mut().poll(cx).is_ready() {
        let reason = "the cluster has been finalized, and the peer runs an older release";
        return Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason));
    }
    Ok(())
}

impl AsyncRead for OlderConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        check(&mut self.read_refusal, cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for OlderConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        check(&mut self.write_refusal, cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        check(&mut self.write_refusal, cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        check(&mut self.write_refusal, cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Drop for OlderConnection {
    fn drop(&mut self) {
        let Some(address) = self.caller else { return };
        let mut callers = self.versions.older_callers.lock();
        let Some(connections) = callers.get_mut(&address) else { return };

        *connections -= 1;
        if *connections == 0 {
            callers.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const CALLER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 7));

    fn connection(
        versions: &Arc<ProtocolVersions>,
        theirs: u8,
        caller: Option<IpAddr>,
    ) -> (Box<dyn Connection>, DuplexStream) {
        let (near, far) = duplex(64);
        (versions.track(Box::new(near), theirs, caller), far)
    }

    #[test]
    fn an_older_caller_is_listed_until_its_last_connection_ends() {
        let versions = ProtocolVersions::new(5);
        let _others = [connection(&versions, 5, Some(CALLER)), connection(&versions, 4, None)];
        assert!(versions.older_callers().is_empty());

        let first = connection(&versions, 4, Some(CALLER));
        let second = connection(&versions, 4, Some(CALLER));
        drop(first);
        assert_eq!(versions.older_callers(), [CALLER]);

        drop(second);
        assert!(versions.older_callers().is_empty());
    }

    #[tokio::test]
    async fn raising_the_minimum_closes_only_the_connections_of_older_peers() {
        let versions = ProtocolVersions::new(5);
        let (mut current, _far) = connection(&versions, 5, Some(CALLER));
        let (mut incoming, _far) = connection(&versions, 4, Some(CALLER));
        let (mut outgoing, _far) = connection(&versions, 4, None);
        versions.none_before(4);
        outgoing.write_u8(1).await.unwrap();

        let (waiting_read, ()) = tokio::join!(biased; incoming.read_u8(), async { versions.none_before(5) });
        assert_eq!(waiting_read.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert_eq!(outgoing.write_u8(1).await.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        current.write_u8(1).await.unwrap();
    }
}
