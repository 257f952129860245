//! A node whose blob disk is new and empty joins its cluster as a new node, like one with an empty data directory.
//!
//! ```text
//! join ── accepted ──▶ new pair in the data directory ──▶ discard log and index ──▶ new identity ──▶ marker on the disk
//! ▲ until here, the old disk can be put back            ▲ a crash from here on repeats everything, with another id
//! ```

use std::io;
use std::time::Duration;

use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::Response;
use tokio::time::{Instant, sleep};

use super::blob_dir::{self, BlobDirState};
use super::host_factory::HostFactory;
use super::{NodeError, NodeIdentity, bootstrap};
use crate::coordinator::join::without_quorum;
use crate::file;
use crate::index::engine;

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A node logs what it is waiting for after this long, and then at doubling intervals.
const REPORT_AFTER: Duration = Duration::from_secs(3);

impl HostFactory {
    /// Returns when the node has a new identity in the cluster of `old`, and nothing else.
    pub(super) async fn replace(&self, old: &NodeIdentity) -> Result<(), NodeError> {
        let Self { inner, config, seams, files, .. } = self;
        let identity = self.join_in_place_of(old).await?;
        self.check_still_empty()?;
        let marker = blob_dir::begin_pairing(&**files, config, &*seams.random)?;
        tracing::info!(old = %old.node, new = %identity.node, "joined as a new node; discarding the old log and index");
        inner.stamp.wait("discarding the log and the index of the replaced blob disk".to_owned());
        let factory = self.clone();
        let discarded = files.lane("discard").run(move || factory.discard()).await;
        discarded.map_err(|source| NodeError::Data { path: config.data.clone(), source })?;
        inner.stamp.set(identity)?;
        Ok(blob_dir::finish_pairing(&**files, &marker)?)
    }

    async fn join_in_place_of(&self, old: &NodeIdentity) -> Result<NodeIdentity, NodeError> {
        let request = RequestId(self.seams.random.next_u128());
        let (began, mut report_after) = (Instant::now(), REPORT_AFTER);
        loop {
            self.check_still_empty()?;
            let obstacle = match self.try_to_join(old, request).await {
                Ok(identity) => return Ok(identity),
                Err(obstacle) => obstacle,
            };
            let why = format!(
                "blobs directory {} is empty, so this node waits to join as a new one: {obstacle}. Its log and index \
                 are kept until then, and its old disk can be put back (docs/runbooks.md, \"A node waits with an empty \
                 blob disk\")",
                self.config.blob_dir().display()
            );
            if began.elapsed() >= report_after {
                tracing::warn!(why, "still waiting to join the cluster");
                report_after *= 2;
            }
            self.inner.stamp.wait(why);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Only the node's own cluster can make its log and index dispensable.
    async fn try_to_join(&self, old: &NodeIdentity, request: RequestId) -> Result<NodeIdentity, String> {
        let Self { inner, config, router, files, .. } = self;
        inner.stamp.inviters().iter().for_each(|address| router.membership().listen_to(address));
        if router.membership().view().cluster() != Some(old.cluster) {
            return Err(format!("no other member of cluster {} responds", old.cluster));
        }
        let mut report = config.join_report(&**files);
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
        let log = data.join("log");
        files.create_dir_all(&log)?;
        files.read_dir(&log)?.iter().try_for_each(|segment| files.remove_file(&log.join(&segment.name)))?;
        files.sync_dir(&log)?;
        // These record how far the workers have got through the old disk.
        ["scrub", "orphans"].iter().try_for_each(|name| file::remove(files, &data.join(name)))?;
        engine::clear(&*self.engine).map_err(io::Error::other)
    }
}
