//! Additional listeners besides the S3 port. Their requests go to another handler, which may forward requests to S3.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_wire::seam::scheduler;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response, Version, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;

use super::activity::{ActiveRequest, ConnectionActivity};
use super::{GatewayShared, exchange, minio};
use crate::call::ClientOrigin;
use crate::guard::head;
use crate::guard::refusal::GuardRefusal;
use crate::limits::AdmissionPermit;

/// A response body.
pub type FrontendBody = UnsyncBoxBody<Bytes, s3s::StdError>;

/// Handles the requests of a listener.
pub trait Frontend: Send + Sync + 'static {
    /// Handles one request.
    fn answer(&self, way: S3Channel, request: Request<Incoming>) -> BoxFuture<'static, Response<FrontendBody>>;
}

/// Gives the handler of a connection access to S3.
#[derive(Clone)]
pub struct S3Channel {
    shared: Arc<GatewayShared>,
    pulse: Arc<ConnectionActivity>,
}

impl S3Channel {
    pub(super) fn new(shared: Arc<GatewayShared>, pulse: Arc<ConnectionActivity>) -> Self {
        Self { shared, pulse }
    }

    /// The origin of a request with these headers.
    pub fn origin(&self, headers: &HeaderMap) -> ClientOrigin {
        ClientOrigin::of(self.pulse.peer.ip(), self.pulse.secure, headers, &self.shared.trusted_proxies)
    }

    /// Handles a request as if it had arrived on the S3 port: the guard, signature check, policies, limits and audit
    /// log apply.
    pub fn s3(&self, request: Request<Option<Incoming>>) -> BoxFuture<'static, Response<FrontendBody>> {
        let answering = exchange::answer(self.shared.clone(), self.pulse.clone(), request);
        Box::pin(async move {
            let Ok(response) = answering.await;
            response.map(BodyExt::boxed_unsync)
        })
    }

    /// Applies the limits of the S3 port to a request whose body will not be read. Release the permit before calling
    /// [`s3`](Self::s3), which takes its own.
    pub(crate) async fn admit(&self, parts: &Parts) -> Result<AdmissionPermit, GuardRefusal> {
        let admitted = match head::check(parts, &self.shared.limits) {
            Ok(()) => exchange::make_room(&self.shared, Some(0)).await,
            Err(refusal) => Err(refusal),
        };
        admitted.inspect_err(|refusal| self.shared.metrics.refused(refusal.cause))
    }

    /// Sends a response that needed no S3 request. It gets a request ID and CORS headers, and is counted and logged, as
    /// the response to `parts`.
    pub(crate) async fn respond(&self, parts: Parts, response: Response<Bytes>) -> Response<FrontendBody> {
        exchange::respond(&self.shared, &self.pulse, &parts, response).await.map(BodyExt::boxed_unsync)
    }

    /// Ensures that the response arrives even though the request body is not read.
    pub fn leave_unread(&self, version: Version, response: &mut Response<FrontendBody>) {
        if version <= Version::HTTP_11 {
            self.pulse.leave_unread();
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// Handles one request. The connection counts as active until the response has been sent.
pub async fn answer(
    front: Arc<dyn Frontend>,
    way: S3Channel,
    request: Request<Incoming>,
) -> Result<Response<WatchedBody>, Infallible> {
    scheduler::light();
    let active = way.pulse.begin();
    let (parts, body) = request.into_parts();
    // Existing health checks of MinIO also use its console port, which responds to any path.
    let health = if way.shared.minio.is_some() { minio::health(&way.shared, &parts).await } else { None };
    let response = match health {
        Some(health) => health.map(|_| FrontendBody::default()),
        None => front.answer(way, Request::from_parts(parts, body)).await,
    };
    Ok(response.map(|body| WatchedBody { body, active }))
}

/// A body that reports when it ends.
pub struct WatchedBody {
    body: FrontendBody,
    active: ActiveRequest,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = s3s::StdError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        self.active.polled(polled.is_ready());
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
