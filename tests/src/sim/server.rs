//! The HTTP server of the systems outside a cluster.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::seam::Net;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

pub type Answer = io::Result<Response<Full<Bytes>>>;

/// Reads whole requests, and passes them to `respond`. An error closes the connection.
pub async fn serve<S: Send + Sync + 'static, F: Future<Output = Answer> + Send + 'static>(
    net: Arc<dyn Net>,
    address: &str,
    state: Arc<S>,
    respond: fn(Arc<S>, Request<Bytes>) -> F,
) {
    let listener = net.listen(address).await.expect("the simulated port is free");
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let state = state.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let state = state.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
                respond(state, Request::from_parts(head, body)).await
            }
        });
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
