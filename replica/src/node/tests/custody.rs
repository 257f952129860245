//! A cluster in which chosen nodes cannot store a chosen blob, for tests of the custody rules.

use std::collections::BTreeSet;

use holdfast_wire::handover::{Evidence, Handover, HandoverRequest, Requester};
use holdfast_wire::id::NodeId;
use holdfast_wire::split::Split;

use super::*;
use crate::blob::BlobWriter;
use crate::coordinator::{propose, push};
use crate::group::RaftGroup;
use crate::index::command::{Command, RootCommand};

pub const SHARD: GroupId = GroupId(1);
pub const CHILD: GroupId = GroupId(3);
/// In the middle of the first of two shards.
pub const SPLIT: Split = Split { parent: SHARD, child: CHILD, at: 1 << 62 };
/// Long enough for many attempts of every background task.
pub const A_WHILE: Duration = Duration::from_secs(6);

pub fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

pub fn body() -> Bytes {
    Bytes::from(vec![7; 100_000])
}

/// Nodes are numbered from 0 here. [`SHARD`] begins on nodes 1, 2 and 3, led by node 1, and the planner moves nothing.
pub struct Stand {
    pub cluster: Cluster,
    pub bucket: Bucket,
    /// A key of [`SHARD`] that a split gives to [`CHILD`].
    pub key: String,
    /// The blob of `key`, on all three voters.
    pub blob: BlobId,
}

impl Stand {
    pub async fn start(nodes: usize, config: NodeConfig) -> Self {
        let cluster = Cluster::start(nodes, config).await;
        let root = cluster.host(cluster.leading(GroupId::ROOT).await);
        root.handler.balancing.handle(Some(true)).await.unwrap();
        let bucket = cluster.create_bucket("photos").await;
        let moves = |key: &String| hash(bucket.id, bucket.placement, &key.parse().unwrap()) >> 62 == 1;
        let key = (0..).map(|number| format!("d{number}/k")).find(moves).unwrap();
        let leader = cluster.group(cluster.leading(SHARD).await).unwrap();
        leader.transfer(cluster.host(1).id(), soon()).await.unwrap();
        let blob = cluster.put_blob(bucket.id, &key, body()).await;
        let stand = Self { cluster, bucket, key, blob };
        assert_eq!(stand.voters(), [1, 2, 3]);
        stand.cluster.until("all voters have the blob", || (1..=3).all(|at| stand.has(at, SHARD))).await;
        sleep(Duration::from_secs(1)).await;
        stand
    }

    pub fn id(&self, at: usize) -> NodeId {
        self.cluster.host(at).id()
    }

    /// The leader of [`SHARD`] in the highest term.
    pub fn leader(&self) -> Option<Arc<RaftGroup>> {
        let members = (0..self.cluster.nodes.len()).filter_map(|at| self.cluster.group(at));
        members.filter(|group| group.leads()).max_by_key(|group| group.status().term)
    }

    /// The voters of [`SHARD`]; none while it has no leader.
    pub fn voters(&self) -> Vec<usize> {
        let voters = self.leader().map(|leader| leader.status().voters).unwrap_or_default();
        voters.into_iter().map(|voter| voter.0 as usize - 1).collect()
    }

    /// Sets the voters of [`SHARD`] in the map.
    pub async fn order_voters(&self, voters: &[usize]) {
        let voters = voters.iter().map(|at| NodeId(*at as u64 + 1)).collect();
        let root = self.cluster.host(self.cluster.leading(GroupId::ROOT).await);
        propose(root.member(), None, RootCommand::SetVoters { group: SHARD, voters }, soon()).await.unwrap();
    }

    pub async fn until_voters(&self, voters: &[usize]) {
        self.cluster.until("the voters have changed", || self.voters() == voters).await;
    }

    /// Whether a node has the blob in the directory of `shard`.
    pub fn has(&self, at: usize, shard: GroupId) -> bool {
        let name = self.blob.to_string();
        self.cluster.disks[at].len_of(format!("/data/blobs/{shard}/{}/{name}", &name[..2]).as_ref()).is_some()
    }

    /// Takes the blob away from `nodes`, and keeps them from storing it for `shards` until the result is dropped.
    pub async fn deprive(&self, nodes: &[usize], shards: &[GroupId]) -> Vec<BlobWriter> {
        let mut writers = Vec::new();
        for host in nodes.iter().map(|at| self.cluster.host(*at)) {
            for shard in shards {
                writers.push(host.blobs().create_copy(*shard, self.blob, 0).unwrap());
                host.blobs().remove(*shard, self.blob).await.unwrap();
                host.handler.custody.repair.rescan(*shard);
            }
        }
        writers
    }

    /// Splits [`SHARD`] without telling root, so that no map shows [`CHILD`].
    pub async fn split_unshown(&self) {
        for command in [Command::PlanSplit(SPLIT), Command::Split { child: CHILD, round: 1 }] {
            push(self.cluster.host(1).member(), SHARD, &command, soon()).await.unwrap();
        }
        let has_child = |at: &usize| self.cluster.host(*at).group(CHILD).is_ok();
        self.cluster.until("all voters have the new shard", || self.voters().iter().all(has_child)).await;
    }

    /// Lets root catch up with a split that [`SHARD`] has made.
    pub async fn show_split(&self) {
        let root = self.cluster.host(self.cluster.leading(GroupId::ROOT).await);
        let plan = RootCommand::PlanSplit { group: SHARD, at: SPLIT.at };
        for command in [plan, RootCommand::CutSplit { child: CHILD }, RootCommand::EndSplit { child: CHILD }] {
            propose(root.member(), None, command, soon()).await.unwrap();
        }
    }

    /// The handover test of [`SHARD`] for a node.
    pub async fn handover(&self, at: usize) -> Handover {
        let request = HandoverRequest::new(SHARD, self.id(at), false, Evidence::Verified(Requester::Command));
        self.cluster.host(1).member().router().handover(request).await.unwrap()
    }

    /// Cuts a node off from all others, or undoes that.
    pub fn isolate(&self, at: usize, isolated: bool) {
        for other in (0..self.cluster.nodes.len()).filter(|other| *other != at) {
            match isolated {
                true => self.cluster.net.cut(&name(at), &name(other)),
                false => self.cluster.net.heal(&name(at), &name(other)),
            }
        }
    }

    pub fn ids(&self, nodes: &[usize]) -> BTreeSet<NodeId> {
        nodes.iter().map(|at| self.id(*at)).collect()
    }
}
