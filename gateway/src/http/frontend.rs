//! Additional listeners besides the S3 port. Their requests go to another handler, which may forward requests to S3.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_wire::identity::ANONYMOUS_TENANT;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;

use super::{GatewayShared, exchange, minio};
use crate::front::place::Place;
use crate::front::{Client, FrontendBody, Handler, WatchedBody};
use crate::guard::head;

/// Handles the requests of a listener.
pub trait Frontend: Send + Sync + 'static {
    /// Handles one request.
    fn answer(&self, way: S3Channel, request: Request<Incoming>) -> BoxFuture<'static, Response<FrontendBody>>;
}

/// Gives the handler of a request access to S3.
#[derive(Clone)]
pub struct S3Channel {
    shared: Arc<GatewayShared>,
    client: Client,
}

impl S3Channel {
    /// The client on whose behalf requests are made.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Handles a request as if it had arrived on the S3 port: the guard, signature check, policies, limits and audit
    /// log apply.
    pub fn s3(&self, request: Request<Option<Incoming>>) -> BoxFuture<'static, Response<FrontendBody>> {
        let answering = exchange::answer(self.shared.clone(), self.client.clone(), request);
        Box::pin(async move {
            let Ok(response) = answering.await;
            response.map(BodyExt::boxed_unsync)
        })
    }

    /// Applies the limits of the S3 port to an anonymous request whose body will not be read. Release the place before calling
    /// [`s3`](Self::s3), which takes its own.
    pub(crate) async fn admit(&self, parts: &Parts) -> Result<Place, GuardRefusal> {
        let admitted = match head::check(parts, &self.shared.limits) {
            Ok(()) => self.client.admit(&ANONYMOUS_TENANT.into(), 0).await,
            Err(refusal) => Err(refusal),
        };
        admitted.inspect_err(|refusal| self.shared.metrics.refused(refusal.cause))
    }

    /// Sends a response that needed no S3 request. It gets a request ID and CORS headers, and is counted and logged, as
    /// the response to `parts`.
    pub(crate) async fn respond(&self, parts: Parts, response: Response<Bytes>) -> Response<FrontendBody> {
        exchange::respond(&self.shared, &self.client, &parts, response).await.map(BodyExt::boxed_unsync)
    }
}

/// Connects a [`Frontend`] to the gateway's front.
pub(super) struct FrontendHandler {
    pub shared: Arc<GatewayShared>,
    pub frontend: Arc<dyn Frontend>,
}

impl Handler for FrontendHandler {
    type Body = WatchedBody;

    async fn answer(
        self: Arc<Self>,
        client: Client,
        request: Request<Incoming>,
    ) -> Result<Response<WatchedBody>, Infallible> {
        let way = S3Channel { shared: self.shared.clone(), client: client.clone() };
        let (parts, body) = request.into_parts();
        let response = async {
            // Existing health checks of MinIO also use its console port, which responds to any path.
            let health =
                if self.shared.minio.is_some() { minio::health::respond(&self.shared, &parts).await } else { None };
            match health {
                Some(health) => health.map(|_| FrontendBody::default()),
                None => self.frontend.answer(way, Request::from_parts(parts, body)).await,
            }
        };
        Ok(client.watch(response).await)
    }
}
