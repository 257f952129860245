//! Handles the requests of gateways and of other nodes.

mod admission;
mod backstop;
mod backup;
mod census;
mod feed;
mod format;
mod history;
mod join;
mod object_body;
mod peer;
mod place;
mod purged;
mod read;
pub(crate) mod readable;
mod repeat;
mod snapshot;
mod upload;
mod write;

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::Workers;
use holdfast_wire::audit::RecentAuditEntries;
use holdfast_wire::context::{self, SpanSide};
use holdfast_wire::encryption::key_report::KeyReports;
use holdfast_wire::encryption::sign_in::SignIns;
use holdfast_wire::endpoint::Routes;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::{Body, ServiceResponse};
use holdfast_wire::traffic::RecentTraffic;
use parking_lot::Mutex;
pub use peer::{handle as handle_peer, routes, serve_own_calls};
use tokio::time::Instant;

use crate::coordinator::{self, Coordinator};
use crate::custody::{Custody, handover};
use crate::erasure::Erasure;
use crate::feed::Feeds;
use crate::index::RecordCache;
use crate::log::Log;
use crate::member::marks::PeerMarks;
use crate::member::{Divergence, Member, NodeHealth};
use crate::report::Reporter;
use crate::task::balancing::Balancing;
use crate::task::hold::BackupHolds;
use crate::task::lifecycle::LifecycleStats;
use crate::task::scrub::Scrub;
use crate::task::split::Splitting;

/// The timeout of requests that carry no deadline.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout of a leadership transfer: two elections and a margin.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest timeout that a request may ask for.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The parts of a node that requests use.
pub struct Handler {
    pub routes: Routes<Self>,
    pub member: Arc<Member>,
    pub health: Arc<NodeHealth>,
    pub log: Log,
    pub custody: Arc<Custody>,
    pub erasure: Arc<Erasure>,
    pub records: RecordCache,
    pub uploads: admission::Uploads,
    pub recounts: admission::Recounts,
    pub coordinator: Arc<Coordinator>,
    pub reporter: Arc<Reporter>,
    pub divergence: Arc<Divergence>,
    pub marks: Arc<PeerMarks>,
    pub feeds: Arc<Feeds>,
    pub holds: Arc<BackupHolds>,
    pub lifecycle: Arc<LifecycleStats>,
    pub scrub: Arc<Scrub>,
    pub splitting: Arc<Splitting>,
    pub balancing: Arc<Balancing>,
    pub workers: Workers,
    /// The audit records that gateways have published.
    pub audit: Mutex<RecentAuditEntries>,
    /// What gateways have reported about their encryption keys and workers.
    pub key_reports: Mutex<KeyReports>,
    /// The sums of the traffic that gateways have reported.
    pub traffic: Mutex<RecentTraffic>,
    /// The gateways' turns at signing in to the KMS.
    pub sign_ins: Mutex<SignIns>,
}

/// Handles one request from a gateway.
pub async fn call(handler: Arc<Handler>, request: Request, body: Body) -> ServiceResponse {
    // Most requests about feeds only wait, which is no load.
    let _counted = (!matches!(request, Request::Feed(_))).then(|| handler.reporter.load.enter());
    let (kind, node, began) = (request.kind(), handler.member.id().0, Instant::now());
    let work = std::pin::pin!(answer(handler.clone(), request, body));
    let answer = context::traced(SpanSide::Server, kind, node, work).await;
    let micros = began.elapsed().as_micros() as u64;
    match &answer {
        Ok(_) => tracing::debug!(kind, micros, "answered"),
        Err(error) => tracing::debug!(kind, micros, %error, "refused"),
    }
    answer
}

/// Rare and large futures are boxed, so that they do not enlarge the future of a read or a small write.
async fn answer(handler: Arc<Handler>, request: Request, body: Body) -> ServiceResponse {
    let done = |response| Ok((response, Body::empty()));
    match request {
        Request::Write(write) => {
            let deadline = deadline(write.deadline_ms);
            handler.divergence.check(write.group)?;
            done(Box::pin(write::write(&handler, write, deadline)).await?)
        }
        Request::UploadBlob { group, blob, len } => {
            done(Box::pin(upload::upload(&handler, group, blob, Body { len: len.0, ..body })).await?)
        }
        Request::DropBlob { group, blob } => {
            Box::pin(upload::drop_blob(&handler, group, blob)).await?;
            done(Response::Done)
        }
        Request::KeepBlobs { group, blobs } => {
            handler.custody.blobs.leases().keep(group, blobs);
            done(Response::Done)
        }
        Request::Read(read) => {
            let deadline = deadline(read.deadline_ms);
            handler.divergence.check(read.group)?;
            read::read(&handler, read, deadline).await
        }
        Request::ListShards(list) => {
            let deadline = deadline(list.deadline_ms);
            list.shards.iter().try_for_each(|shard| handler.divergence.check(shard.group))?;
            done(Box::pin(read::list_shards(&handler, list, deadline)).await?)
        }
        Request::AnonymousRoot(_) => Err(CallError::retired()),
        Request::Root(request) => {
            handler.divergence.check(GroupId::ROOT)?;
            let deadline = coordinator::deadline(&handler.member, DEFAULT_TIMEOUT);
            done(Box::pin(place::handle_root(&handler, request, deadline)).await?)
        }
        Request::Backup(request) => Box::pin(backup::backup(&handler, request, Instant::now() + DEFAULT_TIMEOUT)).await,
        Request::Handover(request) => {
            let handover =
                Box::pin(handover::test(&handler.custody, request, Instant::now() + DEFAULT_TIMEOUT)).await?;
            done(Response::Handover(Box::new(handover)))
        }
        Request::Feed(request) => done(Response::Feed(Box::new(Box::pin(feed::handle(&handler, request)).await?))),
        Request::View => done(Response::View(Box::new(handler.reporter.view()))),
        Request::TransferLeader { group, to } => {
            match Box::pin(handler.member.group(group)?.transfer(to, Instant::now() + TRANSFER_TIMEOUT)).await? {
                leader if leader == to => done(Response::Done),
                other => Err(CallError::NotLeader { leader: Some(other) }),
            }
        }
    }
}

fn deadline(ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(ms.into()).min(TIMEOUT_MAX)
}
