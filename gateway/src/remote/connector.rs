//! Connections to another store, made by the [`Net`] seam and pooled by hyper's client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::seam::{Connection, Net, Scheduler};
use http::Uri;
use hyper::rt::Executor;
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

/// How long a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to one address, whatever the request's URL says.
#[derive(Clone)]
pub struct Connector {
    /// How.
    pub net: Arc<dyn Net>,
    /// Whereto: `HOST:PORT`.
    pub address: Arc<str>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<RemoteConnection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<RemoteConnection>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Self { net, address } = self.clone();
        async move {
            match timeout(CONNECT_TIMEOUT, net.connect(&address)).await {
                Ok(connected) => Ok(TokioIo::new(RemoteConnection(connected?))),
                Err(_) => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, format!("no connection within {CONNECT_TIMEOUT:?}")))
                }
            }
        }
        .boxed()
    }
}

/// A connection, as hyper's client takes it.
pub struct RemoteConnection(Box<dyn Connection>);

impl connect::Connection for RemoteConnection {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for RemoteConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for RemoteConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}

/// Runs the client's own tasks, one for each connection, until the store is forgotten.
#[derive(Clone)]
pub struct ConnectionExecutor {
    /// Cancelled with the store.
    pub end: CancellationToken,
    /// With whom they take turns.
    pub turns: Scheduler,
}

impl<F> Executor<F> for ConnectionExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, task: F) {
        let task = self.turns.light(task);
        tokio::spawn(self.end.clone().run_until_cancelled_owned(task));
    }
}
