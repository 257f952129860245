//! Commands that are repeated after an interruption: the root group has the new role, and one shard does not.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use holdfast_cluster::membership::{Dial, Membership};
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_gateway_protocol::body::Md5Pool;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_store::local::LocalStore;
use holdfast_gateway_store::remote::{PlainNets, RemoteRegistry, RemoteShared};
use holdfast_gateway_store::{RemoteError, Stores};
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedRequest, FeedResponse, FeedStatus, ReaderStatus, ShardFeeds};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, GroupStatus, Heartbeat, Layout, NodeInfo, RaftRole};
use holdfast_wire::id::{BucketId, BucketName, ClusterId, GroupId, NodeId};
use holdfast_wire::placement::{GroupPlacement, HashRange, Placement, ShardMap};
use holdfast_wire::remote;
use holdfast_wire::remote::{Remote, RemoteBucket, Remotes};
use holdfast_wire::replication::{
    Era, READER, RecordPage, ReplicationChange, ReplicationLink, SiteId, SiteReport, SiteRole,
};
use holdfast_wire::request::{Read, ReadRequest, Request, Response, RootRequest};
use holdfast_wire::seam::{Listener, MemoryNet, OsRandom, Seams};
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::transport::PeerTarget;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::{ControlError, Demotion, DemotionOutcome, DivergenceKind, OnDivergence, PromotionOutcome};
use crate::replication::Replicator;
use crate::replication::compare::tests::record;
use crate::replication::protocol::frame::{HEAD_DIGEST, IncomingData, encode_response};
use crate::replication::protocol::{PartnerCall, PartnerResponse};

const LOCAL: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(1) };
const PARTNER: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(1) };
const ACCESS_KEY: &str = "AKIA";
/// The shard that the first attempt did not reach.
const LATE_SHARD: GroupId = GroupId(1);
/// The deadline of a demotion that never times out.
const UNTIL_MS: u64 = u64::MAX;

/// The state of [`LATE_SHARD`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShardState {
    /// It has the old role, and cannot be given the new one.
    Unavailable,
    /// It has the old role until the gateway asks for a confirmation.
    Outdated,
    /// It has the new role. Just before that, it acknowledged a write, which is in its backlog.
    WriteUnsent,
    /// That write was sent, which happens as soon as the shard has reported it once.
    WriteSent,
}

struct ClusterState {
    bucket: Bucket,
    shard: ShardState,
    /// The role that a concurrent command stores after the next read of the bucket.
    next_role: Option<SiteRole>,
    /// Each requested transition, with the state of the shard at that time.
    transitions: Vec<(ReplicationChange, ShardState)>,
}

impl ClusterState {
    fn respond(&mut self, request: Request) -> Result<Response, CallError> {
        Ok(match request {
            Request::Root(RootRequest::Bucket { .. }) => {
                let read = self.bucket.clone();
                if let Some(role) = self.next_role.take() {
                    link(role).store_in(&mut self.bucket);
                }
                Response::Bucket(Box::new(read))
            }
            Request::Root(RootRequest::ConfirmBucket { .. }) => {
                match self.shard {
                    ShardState::Unavailable => return Err(CallError::unavailable("a shard has no leader")),
                    ShardState::Outdated => self.shard = ShardState::WriteUnsent,
                    ShardState::WriteUnsent | ShardState::WriteSent => {}
                }
                Response::Bucket(Box::new(self.bucket.clone()))
            }
            Request::Root(RootRequest::ChangeReplication { change, .. }) => {
                self.transitions.push((change, self.shard));
                Response::Bucket(Box::new(self.bucket.clone()))
            }
            Request::Root(RootRequest::Replications(_)) => Response::Replications(Vec::new()),
            Request::Root(RootRequest::Remotes { .. }) => Response::Remotes(Some(Box::new(remotes()))),
            Request::Feed(FeedRequest::Status { group, .. }) => {
                let is_unsent = group == LATE_SHARD && self.shard == ShardState::WriteUnsent;
                if is_unsent {
                    self.shard = ShardState::WriteSent;
                }
                Response::Feed(Box::new(FeedResponse::Status(shard_feeds(group, u64::from(is_unsent)))))
            }
            Request::Read(ReadRequest { group, read: Read::Records(_), .. }) => {
                let has_write = group == LATE_SHARD && self.shard == ShardState::WriteUnsent;
                let records = if has_write { vec![record("late", 7)] } else { Vec::new() };
                Response::Records(RecordPage { records, more: false }.into())
            }
            other => panic!("unexpected request: {other:?}"),
        })
    }
}

/// The only node of the local cluster, with the root group and two shards.
#[derive(Clone)]
struct FakeNode(Arc<Mutex<ClusterState>>);

impl Service for FakeNode {
    fn call(&self, request: Request, _: Body) -> BoxFuture<'static, ServiceResponse> {
        let response = self.0.lock().respond(request);
        ready(response.map(|response| (response, Body::empty()))).boxed()
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        let later = stream::repeat(()).then(|()| tokio::time::sleep(Duration::from_millis(100)));
        stream::once(ready(())).chain(later).map(|()| heartbeat()).boxed()
    }
}

fn heartbeat() -> Heartbeat {
    let node = NodeInfo { id: NodeId(1), name: "n1".to_owned(), address: "n1:9003".to_owned(), version: String::new() };
    let ranges = HashRange::tile(2);
    let groups = [None, Some(ranges[0]), Some(ranges[1])];
    let places = groups.into_iter().zip(0..).map(|(range, group)| GroupPlacement {
        group: GroupId(group),
        range,
        epoch: Default::default(),
        voters: vec![NodeId(1)],
    });
    let map = ShardMap { epoch: Default::default(), groups: places.collect() };
    let statuses = (0..3).map(|group| GroupStatus {
        group: GroupId(group),
        role: RaftRole::Leader,
        leader: Some(NodeId(1)),
        term: 1,
        voters: vec![NodeId(1)],
        last_log: 1,
        committed: 1,
        applied: 1,
        missing_blobs: 0,
        whole_to: 0,
    });
    Heartbeat {
        cluster: ClusterId(1),
        node: node.clone(),
        clock_ms: CLOCK_UNKNOWN,
        groups: statuses.collect(),
        layout: Arc::new(Layout { version: 1, draining: Vec::new(), nodes: vec![node], map, copies: 1 }),
        custody: true,
        ..Heartbeat::default()
    }
}

impl Dial for FakeNode {
    fn dial(&self, _: PeerTarget) -> Arc<dyn Service> {
        Arc::new(self.clone())
    }
}

/// A gateway with one paired bucket, whose partner is empty and on the in-memory network.
struct Site {
    replicator: Replicator,
    cluster: Arc<Mutex<ClusterState>>,
    net: MemoryNet,
    partner: JoinSet<()>,
}

impl Site {
    async fn start(role: SiteRole, partner_role: SiteRole, shard: ShardState) -> Self {
        let mut site = Self::without_partner(role, shard);
        site.start_partner(partner_role).await;
        site
    }

    async fn start_partner(&mut self, role: SiteRole) {
        let listener = self.net.host("west").listen("west:9000").await.unwrap();
        self.partner.spawn(serve_partner(listener, role));
    }

    fn without_partner(role: SiteRole, shard: ShardState) -> Self {
        let (seams, net) = (Seams::real(), MemoryNet::default());
        let state = ClusterState { bucket: bucket(role), shard, next_role: None, transitions: Vec::new() };
        let cluster = Arc::new(Mutex::new(state));
        let node = FakeNode(cluster.clone());
        let local: Arc<dyn Service> = Arc::new(node.clone());
        let membership = Membership::start_with(Arc::new(node), Some(local), Vec::new(), seams.clone());
        let router = Router::new(membership, seams.clone(), RouterOptions::default());

        let nets = Arc::new(PlainNets(net.host("gateway")));
        let shared = RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), Limits::default());
        let registry = RemoteRegistry::new(Arc::new(router.clone()), &ClusterSecret::new(""), Arc::new(shared));
        let (random, tasks) = (seams.random.clone(), TaskTracker::new());
        let mut stores = Stores::new(LocalStore {
            router,
            random,
            keys: None,
            inline_max: 64 << 10,
            cache: None,
            md5_pool: Md5Pool::default(),
            tasks,
        });
        stores.remotes = Some(Arc::new(registry));
        let replicator = Replicator::new(stores, seams);
        Self { replicator, cluster, net, partner: JoinSet::new() }
    }

    async fn demote(&self) -> Result<Demotion, ControlError> {
        let name = name();
        let demoting = Box::pin(self.replicator.demote(&name, OnDivergence::Report));
        timeout(Duration::from_secs(60), demoting).await.expect("a demotion does not hang")
    }

    fn transitions(&self) -> Vec<(ReplicationChange, ShardState)> {
        self.cluster.lock().transitions.clone()
    }
}

fn name() -> BucketName {
    "photos".parse().unwrap()
}

fn link(role: SiteRole) -> ReplicationLink {
    let other = RemoteBucket { remote: "west".to_owned(), bucket: "photos-dr".to_owned() };
    let (partner, key) = (Some(PARTNER), ACCESS_KEY.to_owned());
    ReplicationLink { complete: true, until_ms: UNTIL_MS, partner, key, ..ReplicationLink::new(role, other, 0) }
}

fn bucket(role: SiteRole) -> Bucket {
    let mut bucket = Bucket {
        id: LOCAL.bucket,
        name: name(),
        owner: "owner".to_owned(),
        created_ms: 0,
        revision: 1,
        state: BucketState::Active,
        placement: Placement::RootDirectory,
        tags: Vec::new(),
        configuration: Default::default(),
    };
    link(role).store_in(&mut bucket);
    bucket
}

fn remotes() -> Remotes {
    let (endpoint, secret) = ("http://west:9000".to_owned(), ClusterSecret::new(""));
    let sealed = Seal::new(&secret, remote::KEYS).seal(&OsRandom, &Remote::context("west", &endpoint), b"secret");
    let (region, access_key) = ("us-east-1".to_owned(), ACCESS_KEY.to_owned());
    let remote = Remote { endpoint, region, access_key, sealed, settings: Default::default() };
    Remotes { version: 1, stores: [("west".to_owned(), remote)].into() }
}

fn shard_feeds(group: GroupId, backlog: u64) -> ShardFeeds {
    let reader = ReaderStatus {
        name: READER.to_owned(),
        strict: false,
        cursor: 0,
        round: 0,
        oldest_ms: None,
        backlog,
        backlog_bytes: 0,
        lag_ms: 0,
        parked: 0,
        parked_for_ms: 0,
        lost: 0,
        gap: None,
        error: None,
    };
    let feed = FeedStatus {
        bucket: LOCAL.bucket,
        name: name().to_string(),
        changes: backlog,
        bytes: 0,
        refusing: false,
        last: backlog,
        last_difference: 0,
        readers: vec![reader],
    };
    ShardFeeds { group, range: HashRange::tile(2)[group.0 as usize - 1], limit: u64::MAX, feeds: vec![feed] }
}

async fn serve_partner(listener: Box<dyn Listener>, role: SiteRole) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let service = service_fn(move |request: http::Request<Incoming>| respond_as_partner(role, request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond_as_partner(
    role: SiteRole,
    request: http::Request<Incoming>,
) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let digest = head.headers.get(HEAD_DIGEST).unwrap().as_bytes();
    let (request, _) = IncomingData::open(stream::iter([Ok(body)]).boxed(), digest).await.unwrap();
    let report = SiteReport {
        id: PARTNER,
        role,
        era: if role == SiteRole::Primary { Era(1) } else { Era(0) },
        partner: Some(LOCAL),
        partner_name: name().to_string(),
        calls_with: ACCESS_KEY.to_owned(),
    };
    let response = match request.call {
        PartnerCall::Probe | PartnerCall::Announce(_) => PartnerResponse::Report(report),
        PartnerCall::Recall => PartnerResponse::Recalled { report, heard_ms: None, heard_revision: None },
        PartnerCall::Records { .. } => PartnerResponse::Records(RecordPage::default()),
        other => panic!("unexpected call: {other:?}"),
    };
    Ok(http::Response::new(Full::new(encode_response(&response))))
}

#[tokio::test(start_paused = true)]
async fn a_repeated_demotion_sends_the_write_of_a_shard_that_was_not_paused() {
    let site = Site::start(SiteRole::Demoting, SiteRole::Standby, ShardState::Outdated).await;
    let outcome = site.demote().await.unwrap().outcome;
    assert!(matches!(outcome, DemotionOutcome::Switched { .. }), "{outcome:?}");
    assert_eq!(site.transitions(), [(ReplicationChange::EndDemote { until_ms: UNTIL_MS }, ShardState::WriteSent)]);
}

#[tokio::test(start_paused = true)]
async fn a_demotion_that_is_repeated_after_an_outage_closes_the_circuit_breaker() {
    let mut site = Site::without_partner(SiteRole::Demoting, ShardState::WriteSent);
    let (bucket, link) = site.replicator.paired_now(&name()).await.unwrap();
    let partner = site.replicator.partner(&bucket, &link.other).await.unwrap();
    let is_open = async || {
        let failure = partner.call(PartnerCall::Probe).await.err().map(|error| error.to_string());
        failure.is_some_and(|failure| failure.contains(&RemoteError::BreakerOpen.to_string()))
    };
    for _ in 0..5 {
        assert!(!is_open().await);
    }
    let opened = Instant::now();
    site.demote().await.unwrap_err();
    site.start_partner(SiteRole::Standby).await;
    assert!(is_open().await, "a probe that fails leaves it open");
    let outcome = site.demote().await.unwrap().outcome;
    assert!(matches!(outcome, DemotionOutcome::Switched { .. }), "{outcome:?}");
    assert!(opened.elapsed() < Duration::from_secs(1), "the cooldown has not ended");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_demotion_is_cancelled_if_a_shard_cannot_be_paused() {
    let site = Site::start(SiteRole::Demoting, SiteRole::Standby, ShardState::Unavailable).await;
    site.demote().await.unwrap_err();
    let cancel = ReplicationChange::CancelDemote { until_ms: UNTIL_MS };
    assert_eq!(site.transitions(), [(cancel, ShardState::Unavailable)]);
}

#[tokio::test(start_paused = true)]
async fn a_bucket_is_reported_as_a_standby_only_when_every_shard_has_that_role() {
    // In the second case, a concurrent command ends the switch between two reads of the bucket.
    for role in [SiteRole::Standby, SiteRole::Demoting] {
        let site = Site::start(role, SiteRole::Standby, ShardState::Outdated).await;
        site.cluster.lock().next_role = Some(SiteRole::Standby);
        assert_eq!(site.demote().await.unwrap().outcome, DemotionOutcome::AlreadyStandby, "{role}");
        assert_ne!(site.cluster.lock().shard, ShardState::Outdated, "{role}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejoin_names_the_write_of_a_shard_that_was_not_fenced() {
    let site = Site::start(SiteRole::Fenced, SiteRole::Primary, ShardState::Outdated).await;
    let demotion = site.demote().await.unwrap();
    let named: Vec<_> = demotion.named.iter().map(|version| (version.record.key.as_str(), version.kind)).collect();
    assert_eq!((demotion.outcome, named), (DemotionOutcome::Diverged, vec![("late", DivergenceKind::OnlyHere)]));
    assert!(site.transitions().is_empty(), "the bucket stays fenced");
}

#[tokio::test(start_paused = true)]
async fn a_rejoin_fails_if_a_shard_cannot_be_fenced() {
    let site = Site::start(SiteRole::Fenced, SiteRole::Primary, ShardState::Unavailable).await;
    let error = site.demote().await.unwrap_err();
    assert!(matches!(error, ControlError::Route(_)), "{error}");
    assert!(site.transitions().is_empty(), "the bucket stays fenced");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_promotion_waits_until_every_shard_takes_writes() {
    let site = Site::start(SiteRole::Primary, SiteRole::Standby, ShardState::Outdated).await;
    let promotion = site.replicator.promote(&name(), false).await.unwrap();
    assert_eq!((promotion.outcome, promotion.warning), (PromotionOutcome::AlreadyPrimary, None));
    assert_ne!(site.cluster.lock().shard, ShardState::Outdated);
}
