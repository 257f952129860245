//! A node that has lost its blob disk, its index or a part of its log joins its cluster as a new node, like one with an
//! empty data directory. It keeps any blobs that it has, which need not be fetched again and may be the last intact ones.
//!
//! ```text
//! join ── accepted ──▶ (new pair) ──▶ discard log and index ──▶ new identity ──▶ new log ──▶ (marker on the new disk)
//! ▲ until here, what   ▲ a crash from here on repeats everything, with another id
//!   is lost can be put back
//! ```

use std::io;
use std::time::Duration;

use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::Response;
use tokio::time::{Instant, sleep};

use super::blob_dir::{self, BlobDirState};
use super::host_factory::HostFactory;
use super::{NodeError, NodeIdentity, bootstrap, log_salt};
use crate::coordinator::join::without_quorum;
use crate::file;
use crate::index::engine;
use crate::log::{Log, LogOptions};

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A node logs what it is waiting for after this long, and then at doubling intervals.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// A node without `peers` waits this long for an invitation, in case its cluster has grown.
const INVITATION_TIMEOUT: Duration = Duration::from_secs(5);

/// What an operator can do about [`Loss::Files`].
pub(super) const ADVICE: &str = "Its remaining data is kept. If the files were only moved, move them back and restart \
    it; never use older copies. If they are gone on a majority of the nodes, run `holdfast salvage` or restore a backup \
    (docs/runbooks.md, \"Log or index files have vanished\")";

/// What a node has lost.
#[derive(PartialEq, Eq)]
pub(super) enum Loss {
    /// Its blob disk is new and empty.
    Blobs,
    /// Files of its log or its index, as described.
    Files(String),
}

impl HostFactory {
    /// Returns when the node has a new identity in the cluster of `old`, and an empty log and index.
    pub(super) async fn replace(&self, old: &NodeIdentity, loss: &Loss) -> Result<(), NodeError> {
        let Self { inner, config, seams, files, .. } = self;
        if let Loss::Files(loss) = loss {
            tracing::error!(loss, "this node has lost files; it does not vote until it has joined as a new node");
        }
        let identity = self.join_in_place_of(old, loss).await?;
        let marker = if *loss == Loss::Blobs {
            self.check_still_empty()?;
            Some(blob_dir::begin_pairing(&**files, config, &*seams.random)?)
        } else {
            None
        };

        tracing::info!(old = %old.node, new = %identity.node, "joined as a new node; discarding the old log and index");
        inner.stamp.wait("discarding the old log and index".to_owned());
        let factory = self.clone();
        let discarded = files.lane("discard").run(move || factory.discard()).await;
        let data_error = |source| NodeError::Data { path: config.data.clone(), source };
        discarded.map_err(data_error)?;

        // The old identity must never be found with the new log.
        inner.stamp.set(identity)?;
        let salt = log_salt(&**files, config, seams).map_err(data_error)?;
        Log::open(files.clone(), config.data.join("log"), LogOptions { salt, ..config.log }).await?.close().await;
        Ok(marker.map_or(Ok(()), |marker| blob_dir::finish_pairing(&**files, &marker))?)
    }

    async fn join_in_place_of(&self, old: &NodeIdentity, loss: &Loss) -> Result<NodeIdentity, NodeError> {
        let request = RequestId(self.seams.random.next_u128());
        let (began, mut report_after) = (Instant::now(), REPORT_AFTER);
        loop {
            match loss {
                Loss::Blobs => self.check_still_empty()?,
                Loss::Files(loss) if began.elapsed() >= INVITATION_TIMEOUT && self.is_alone() => {
                    return Err(NodeError::FilesLost(loss.clone()));
                }
                Loss::Files(_) => {}
            }
            let obstacle = match self.try_to_join(old, loss, request).await {
                Ok(identity) => return Ok(identity),
                Err(obstacle) => obstacle,
            };
            let why = self.explain_wait(loss, &obstacle);
            if began.elapsed() >= report_after {
                tracing::warn!(why, "still waiting to join the cluster");
                report_after *= 2;
            }
            self.inner.stamp.wait(why);
            sleep(RETRY_DELAY).await;
        }
    }

    fn is_alone(&self) -> bool {
        self.config.peers.iter().all(|(name, _)| *name == self.config.name) && self.inner.stamp.inviters().is_empty()
    }

    fn explain_wait(&self, loss: &Loss, obstacle: &str) -> String {
        match loss {
            Loss::Blobs => format!(
                "blobs directory {} is empty, so this node waits to join as a new one: {obstacle}. Its log and index \
                 are kept until then, and its old disk can be put back (docs/runbooks.md, \"A node waits with an empty \
                 blob disk\")",
                self.config.blob_dir().display()
            ),
            Loss::Files(loss) => {
                format!("this node has lost files ({loss}), so it waits to join as a new one: {obstacle}. {ADVICE}")
            }
        }
    }

    /// Only the node's own cluster can make its log and index dispensable.
    async fn try_to_join(&self, old: &NodeIdentity, loss: &Loss, request: RequestId) -> Result<NodeIdentity, String> {
        let Self { inner, config, router, files, .. } = self;
        inner.stamp.inviters().iter().for_each(|address| router.membership().listen_to(address));
        if router.membership().view().cluster() != Some(old.cluster) {
            return Err(format!("no other member of cluster {} responds", old.cluster));
        }
        let mut report = config.join_report(&**files);
        if *loss != Loss::Blobs {
            // The blobs of its shards are on this disk already, and need no more room.
            report.disk_free = report.disk_total;
        }
        if let Some(disk) = &mut report.index_disk.0 {
            // The old index makes room for the new one.
            disk.free = disk.total.min(disk.free + self.engine.stats().disk_bytes);
        }
        let join = bootstrap::join_request(config, report, request);
        match router.ask_leader(GroupId::ROOT, &join, Instant::now() + bootstrap::JOIN_TIMEOUT).await {
            Ok(Response::Joined { cluster, node }) if cluster == old.cluster => {
                Ok(NodeIdentity::joined(cluster, node, config.name.clone()))
            }
            Ok(other) => Err(format!("the cluster rejected the request: {other:?}")),
            Err(error) => {
                let view = router.membership().view();
                let member = view.layout().nodes.iter().find(|node| node.name == config.name);
                let needed = member.and_then(|member| without_quorum(&view, member, Instant::now()));
                Err(needed.map_or_else(|| error.to_string(), |needed| needed.summary()))
            }
        }
    }

    /// The operator may mount the old disk, or unmount the new one, while the node waits.
    fn check_still_empty(&self) -> Result<(), NodeError> {
        match blob_dir::inspect(&*self.files, &self.config.data, self.config.blobs.as_deref())? {
            BlobDirState::Emptied => Ok(()),
            _ => Err(NodeError::BlobsReturned(self.config.blob_dir())),
        }
    }

    fn discard(&self) -> io::Result<()> {
        let (files, data) = (&*self.files, &self.config.data);
        Log::discard(files, &data.join("log"))?;
        // These record how far the workers have got through the old disk.
        ["scrub", "orphans"].iter().try_for_each(|name| file::remove(files, &data.join(name)))?;
        engine::clear(&*self.engine).map_err(io::Error::other)
    }
}
