//! A replica on another node as a [`Service`], and the server side of its requests.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};

use super::heartbeats::{CHANGES, HEARTBEATS, read_heartbeats};
use super::shared::SHARED_MAX;
use super::{Client, PeerTarget, decode, encode};
use crate::context::{self, RequestContext};
use crate::endpoint::{Endpoint, Route};
use crate::error::CallError;
use crate::frame::{Framer, Unframer};
use crate::heartbeat::Heartbeat;
use crate::history::HistoryQuery;
use crate::request::{Read, ReadRequest, Request, Response, RootRequest};
use crate::service::{Body, Service, ServiceResponse};

/// Carries a request of a gateway. Both messages may have a payload.
pub const CALL: Endpoint<(RequestContext, Request), Response> = Endpoint::since(1, "/call");
/// Extra time for network and queueing delays, added to a request's own deadline.
const SLACK: Duration = Duration::from_millis(500);
/// The timeout for requests without their own deadline.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Replaces it for a series of commits. Callers end such a request much earlier unless the disks are busy.
const ALL_SHARDS_TIMEOUT: Duration = Duration::from_secs(60);

/// A replica on another node.
#[derive(Clone)]
pub struct RemoteReplica {
    client: Client,
    target: PeerTarget,
}

impl RemoteReplica {
    /// The replica at `target`.
    pub fn new(client: Client, target: PeerTarget) -> Self {
        Self { client, target }
    }
}

impl Service for RemoteReplica {
    fn call(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        let (client, target) = (self.client.clone(), self.target.clone());
        async move {
            let context = context::current();
            let within = match &request {
                Request::Write(write) => Duration::from_millis(write.deadline_ms.into()) + SLACK,
                Request::Read(read) => Duration::from_millis(read.deadline_ms.into()) + SLACK,
                Request::ListShards(list) => Duration::from_millis(list.deadline_ms.into()) + SLACK,
                // Bounded by the progress of the body, which both sides watch.
                Request::UploadBlob { .. } => Duration::from_secs(24 * 3600),
                Request::Root(root) if reaches_all_shards(root) => ALL_SHARDS_TIMEOUT,
                Request::Feed(feed) => feed.wait() + CALL_TIMEOUT,
                Request::DropBlob { .. }
                | Request::KeepBlobs { .. }
                | Request::Root(_)
                | Request::AnonymousRoot(_)
                | Request::View
                | Request::TransferLeader { .. }
                | Request::Backup(_)
                | Request::Handover(_) => CALL_TIMEOUT,
            };
            let body = if is_framed(&request) { Body::streamed(Framer::new(body.stream)) } else { body };
            let route = Route { since: first_version(&request), ..CALL.route };
            let head = encode(&(context, request));
            let (head, payload) = match body.len {
                Some(len) if len <= SHARED_MAX as u64 => {
                    let payload = body.collect(SHARED_MAX).await?;
                    client.ask(&target, route, head, payload, within).await?
                }
                _ => client.exchange(&target, route, head, body, within).await?,
            };
            Ok((decode(&head)?, payload))
        }
        .boxed()
    }

    fn exchange(
        &self,
        route: Route,
        head: Bytes,
        payload: Body,
        within: Duration,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let remote = self.clone();
        async move { remote.client.exchange(&remote.target, route, head, payload, within).await }.boxed()
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        let (client, target) = (self.client.clone(), self.target.clone());
        async move {
            match client.exchange(&target, HEARTBEATS, Bytes::from_static(CHANGES), Body::empty(), CALL_TIMEOUT).await {
                Ok((_, payload)) => read_heartbeats(payload).boxed(),
                Err(error) => {
                    tracing::trace!(%error, address = target.address, "failed to open the heartbeat stream");
                    futures::stream::empty().boxed()
                }
            }
        }
        .flatten_stream()
        .boxed()
    }
}

/// The first protocol version that decodes a request. Those that wait for a format of the cluster need no entry,
/// because finalizing locks older peers out.
fn first_version(request: &Request) -> u8 {
    match request {
        Request::Root(RootRequest::Expiry) => 6,
        Request::Read(ReadRequest { read: Read::History(query), .. }) => match query {
            HistoryQuery::States(_) | HistoryQuery::Activity(_) | HistoryQuery::Plan(_) => CALL.route.since,
            _ => 6,
        },
        _ => CALL.route.since,
    }
}

fn reaches_all_shards(request: &RootRequest) -> bool {
    matches!(
        request,
        RootRequest::CreateBucket { .. }
            | RootRequest::DeleteBucket { .. }
            | RootRequest::ChangeBucket { .. }
            | RootRequest::ReplaceDocument { .. }
            | RootRequest::ConfirmBucket { .. }
            | RootRequest::ShareQuota { .. }
    )
}

/// Whether a request's body is [framed](crate::frame) on its way between processes.
fn is_framed(request: &Request) -> bool {
    matches!(request, Request::UploadBlob { .. })
}

/// Decodes a request to [`CALL`] into its context, the request and its body.
pub fn read_call(head: &[u8], payload: Body) -> Result<(RequestContext, Request, Body), CallError> {
    let (context, request) = decode(head)?;
    let body = if is_framed(&request) { Body::streamed(Unframer::new(payload.stream)) } else { payload };
    Ok((context, request, body))
}
