//! Connects hyper's client to the [`Net`] seam.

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

#[derive(Clone)]
pub struct Connector {
    pub net: Arc<dyn Net>,
    pub timeout: Option<Duration>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<OutboundConnection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<OutboundConnection>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { net, timeout: limit } = self.clone();
        let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let address = format!("{}:{port}", uri.host().unwrap_or_default());
        async move {
            let late = |limit| io::Error::new(io::ErrorKind::TimedOut, format!("no connection within {limit:?}"));
            let connected = match limit {
                Some(limit) => timeout(limit, net.connect(&address)).await.map_err(|_| late(limit))?,
                None => net.connect(&address).await,
            };
            Ok(TokioIo::new(OutboundConnection(connected?)))
        }
        .boxed()
    }
}

/// A connection in the form that hyper's client requires.
pub struct OutboundConnection(Box<dyn Connection>);

impl connect::Connection for OutboundConnection {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for OutboundConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for OutboundConnection {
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

/// Runs the client's tasks, one for each connection, until the client is dropped.
#[derive(Clone)]
pub struct ConnectionExecutor {
    pub stop: CancellationToken,
    pub scheduler: Option<Scheduler>,
}

impl<F> Executor<F> for ConnectionExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, task: F) {
        let task = self.stop.clone().run_until_cancelled_owned(task);
        match &self.scheduler {
            Some(scheduler) => drop(tokio::spawn(scheduler.light(task))),
            None => drop(tokio::spawn(task)),
        }
    }
}
