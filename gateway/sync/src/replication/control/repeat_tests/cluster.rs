//! A local cluster with one paired bucket, in which one shard lags behind the root group.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use holdfast_cluster::membership::Dial;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedRequest, FeedResponse, FeedStatus, ReaderStatus, ShardFeeds};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, GroupStatus, Heartbeat, Layout, NodeInfo, RaftRole};
use holdfast_wire::id::{BucketId, BucketName, ClusterId, GroupId, NodeId};
use holdfast_wire::identity::IdentityUpdate;
use holdfast_wire::placement::{GroupPlacement, HashRange, Placement, ShardMap};
use holdfast_wire::remote;
use holdfast_wire::remote::{Remote, RemoteBucket, Remotes};
use holdfast_wire::replication::{
    DatedRecords, READER, ReplicationChange, ReplicationLink, ReplicationProgress, SiteId, SiteRole,
};
use holdfast_wire::request::{Read, ReadRequest, Request, Response, RootRequest, TrailingField};
use holdfast_wire::seam::OsRandom;
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::site::{SettingsVersion, SiteChange, SiteLink, SiteMember};
use holdfast_wire::transport::PeerTarget;
use parking_lot::Mutex;

use crate::replication::compare::tests::record;

pub const LOCAL: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(1) };
pub const PARTNER: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(1) };
pub const ACCESS_KEY: &str = "AKIA";
/// The shard that the first attempt did not reach.
const LATE_SHARD: GroupId = GroupId(1);

/// What switches its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Bucket,
    /// The bucket is its only member.
    Site,
}

/// How a demotion ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    End,
    Cancel,
}

/// The state of [`LATE_SHARD`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardState {
    /// It has the old role, and cannot be given the new one.
    Unavailable,
    /// It has the old role until the gateway asks for a confirmation.
    Outdated,
    /// It has the new role. Just before that, it acknowledged a write, which is in its backlog.
    WriteUnsent,
    /// That write was sent, which happens as soon as the shard has reported it once.
    WriteSent,
    /// That write is never sent.
    WriteStuck,
}

pub struct ClusterState {
    subject: Subject,
    role: SiteRole,
    /// The deadline of the demotion, in Unix milliseconds.
    pub until_ms: u64,
    pub shard: ShardState,
    /// The role that a concurrent command stores after the next read.
    pub next_role: Option<SiteRole>,
    /// Whether the end of a demotion is applied in the root group only, and its response is lost.
    pub loses_end: bool,
    /// Each requested ending, with the state of the shard at that time. The role stays as it is.
    pub endings: Vec<(Ending, ShardState)>,
}

impl ClusterState {
    /// Its demotion never times out.
    pub fn new(subject: Subject, role: SiteRole, shard: ShardState) -> Self {
        Self { subject, role, until_ms: u64::MAX, shard, next_role: None, loses_end: false, endings: Vec::new() }
    }

    fn respond(&mut self, request: Request) -> Result<Response, CallError> {
        Ok(match request {
            Request::Root(request) => self.respond_as_root(request)?,
            Request::Feed(FeedRequest::Status { group, .. }) => {
                let is_unsent =
                    group == LATE_SHARD && matches!(self.shard, ShardState::WriteUnsent | ShardState::WriteStuck);
                if is_unsent && self.shard == ShardState::WriteUnsent {
                    self.shard = ShardState::WriteSent;
                }
                Response::Feed(Box::new(FeedResponse::Status(shard_feeds(group, u64::from(is_unsent)))))
            }
            Request::Read(ReadRequest { group, read: Read::Records(_), .. }) => {
                let has_write = group == LATE_SHARD && self.shard == ShardState::WriteUnsent;
                let records = if has_write { vec![record("late", 7)] } else { Vec::new() };
                Response::Records(DatedRecords { records, ..DatedRecords::default() })
            }
            other => panic!("unexpected request: {other:?}"),
        })
    }

    fn respond_as_root(&mut self, request: RootRequest) -> Result<Response, CallError> {
        let bucket = Response::Bucket(Box::new(self.bucket()));
        let site = self.site().map(Box::new);
        Ok(match request {
            RootRequest::Bucket { .. } => {
                self.role = self.next_role.take().unwrap_or(self.role);
                bucket
            }
            RootRequest::Identities { copy, .. } => {
                if site.is_some() {
                    self.role = self.next_role.take().unwrap_or(self.role);
                }
                match copy.0 {
                    Some(_) => Response::IdentityUpdate(Box::new(IdentityUpdate::Whole(Box::default())), site),
                    None => Response::Identities(None, TrailingField(site)),
                }
            }
            RootRequest::ConfirmBucket { .. } => self.confirm().map(|()| bucket)?,
            RootRequest::ChangeReplication { change, .. } => {
                match change {
                    ReplicationChange::EndDemote { until_ms } => self.end(Ending::End, until_ms)?,
                    ReplicationChange::CancelDemote { until_ms } => self.end(Ending::Cancel, until_ms)?,
                    ReplicationChange::Meet(_) => self.confirm()?,
                    other => panic!("unexpected transition: {other:?}"),
                }
                bucket
            }
            RootRequest::ChangeSite { change, .. } => {
                match change {
                    SiteChange::Meet { .. } => {}
                    SiteChange::Sync => self.confirm()?,
                    SiteChange::EndDemote { until_ms } => self.end(Ending::End, until_ms)?,
                    SiteChange::CancelDemote { until_ms } => self.end(Ending::Cancel, until_ms)?,
                    other => panic!("unexpected transition: {other:?}"),
                }
                Response::Site(site)
            }
            RootRequest::BucketPage(query, detail) => {
                Response::BucketPage(query.page([Arc::new(self.bucket())], |bucket| (detail.of(bucket), 0)))
            }
            RootRequest::Replications(_) => Response::Replications(vec![ReplicationProgress::new(&self.bucket(), 0)]),
            RootRequest::Remotes { .. } => Response::Remotes(Some(Box::new(remotes()))),
            other => panic!("unexpected request: {other:?}"),
        })
    }

    fn confirm(&mut self) -> Result<(), CallError> {
        match self.shard {
            ShardState::Unavailable => return Err(CallError::unavailable("a shard has no leader")),
            ShardState::Outdated => self.shard = ShardState::WriteUnsent,
            ShardState::WriteUnsent | ShardState::WriteSent | ShardState::WriteStuck => {}
        }
        Ok(())
    }

    fn end(&mut self, ending: Ending, until_ms: u64) -> Result<(), CallError> {
        assert_eq!(until_ms, self.until_ms);
        self.endings.push((ending, self.shard));
        if ending == Ending::End && self.loses_end {
            self.role = SiteRole::Standby;
            self.shard = ShardState::Outdated;
            return Err(CallError::Unknown { reason: "the response was lost".to_owned() });
        }
        Ok(())
    }

    pub fn bucket(&self) -> Bucket {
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
        let other = RemoteBucket { remote: "west".to_owned(), bucket: "photos-dr".to_owned() };
        let link = ReplicationLink {
            complete: true,
            until_ms: self.until_ms,
            partner: Some(PARTNER),
            key: ACCESS_KEY.to_owned(),
            ..ReplicationLink::new(self.role, other, 0)
        };
        link.store_in(&mut bucket);

        let member = SiteMember { origin: LOCAL, offset: 0, detached: false };
        bucket.configuration.relations.site = (self.subject == Subject::Site).then_some(member);
        bucket
    }

    /// The standby has confirmed the settings.
    fn site(&self) -> Option<SiteLink> {
        (self.subject == Subject::Site).then(|| SiteLink {
            role: self.role,
            partner: Some(PARTNER.cluster),
            until_ms: self.until_ms,
            adopted: Some(SettingsVersion::default()),
            ..SiteLink::new("west".to_owned(), ACCESS_KEY.to_owned(), 0)
        })
    }
}

/// The only node of the local cluster, with the root group and two shards.
#[derive(Clone)]
pub struct FakeNode(pub Arc<Mutex<ClusterState>>);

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

pub fn name() -> BucketName {
    "photos".parse().unwrap()
}

fn remotes() -> Remotes {
    let endpoint = "http://west:9000".to_owned();
    let secret = ClusterSecret::new("");
    let sealed = Seal::new(&secret, remote::KEYS).seal(&OsRandom, &Remote::context("west", &endpoint), b"secret");
    let region = "us-east-1".to_owned();
    let access_key = ACCESS_KEY.to_owned();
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
