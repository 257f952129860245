//! The script of [`Kind::Recode`](crate::sim::plan::Kind::Recode).
//!
//! ```text
//! on ─▶ off ─▶ on ─▶ grow | replace | split and wipe | move and remove ─▶ stalled upload ─▶ off, in some seeds
//! ```
//!
//! After each step it waits until the blobs of that moment have the code and the files that are called for.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::erasure::{CodeWidth, ErasureRefusal};
use holdfast_wire::id::{BlobId, GroupId, NodeId, RequestId};
use holdfast_wire::request::{RootRefusal, RootRequest};
use tokio::time::sleep;

use super::JobContext;
use super::nodes::DecommissionMethod;
use crate::rng::Rng;
use crate::sim::cluster::{ClusterAccess, name};
use crate::sim::coding::{BLOCK, decide, request_id};

/// The number of voters of a shard that has grown.
const GROWN_VOTERS: u8 = 6;
/// How long the shard map asks for fewer voters than the fragments allow.
const SHORT_OF_VOTERS: Duration = Duration::from_millis(1500);

/// What happens to the coded cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecodeAct {
    /// Three voters become six, and 2+1 becomes 4+2.
    Grow,
    /// A voter dies, and a spare node replaces it without a command.
    Replace,
    /// The shard is split while a voter is away, and a node then loses its disk.
    Split,
    /// A node is drained. Removing another is refused until erasure coding is turned off.
    Move,
}

impl RecodeAct {
    /// The lowest bit of the seed chooses the first fault, so any eight consecutive seeds have all combinations.
    pub fn of(seed: u64) -> Self {
        [Self::Grow, Self::Replace, Self::Split, Self::Move][(seed / 2 % 4) as usize]
    }
}

impl JobContext {
    pub(super) async fn recode(&self, seed: u64) -> Result<(), String> {
        let (act, mut rng) = (RecodeAct::of(seed), Rng::new(seed ^ 0x7265_636f_6465_0000));
        self.turn_off_during_a_write(seed % 2 == 1).await?;
        self.await_copies().await;
        self.switch(true).await?;
        self.await_fragments().await;
        self.note(format!("{act:?} begins"));
        match act {
            RecodeAct::Grow => self.raise_replicas().await?,
            RecodeAct::Replace => self.lose_a_voter(rng.percent(50)).await,
            RecodeAct::Split => {
                self.split_without_a_voter().await;
                self.swap_volume(rng).await?;
            }
            RecodeAct::Move => return self.move_and_remove(rng).await,
        }
        self.await_moves().await;
        self.await_fragments().await;
        self.stall_an_upload().await;
        if seed.is_multiple_of(3) {
            // This write has to fall back, because it is sent when the seats of its fragments are gone.
            let held = self.upload_fragments().await;
            self.switch(false).await?;
            self.await_copies().await;
            self.archive.commit(held).await;
        }
        Ok(())
    }

    /// `holdfast cluster erasure on` or `off`.
    pub(super) async fn switch(&self, enabled: bool) -> Result<(), String> {
        let decided = self.ask_root(|request| RootRequest::SetErasure { request, enabled }).await;
        decided.map_err(|refusal| format!("liveness: the switch of erasure coding was refused: {refusal}"))
    }

    async fn raise_replicas(&self) -> Result<(), String> {
        self.grow(usize::from(GROWN_VOTERS) - 3).await;
        let raised = self.ask_root(|request| RootRequest::SetReplicas { request, replicas: GROWN_VOTERS }).await;
        raised.map_err(|refusal| format!("liveness: {GROWN_VOTERS} replicas were refused: {refusal}"))?;
        self.await_voters("growth", |voters| voters.len() >= GROWN_VOTERS.into()).await;
        Ok(())
    }

    /// Stops a voter until it has been replaced. It then `returns`, or else its disk was lost.
    async fn lose_a_voter(&self, returns: bool) {
        self.grow(1).await;
        let stopped = self.with_cluster(move |site| {
            // The first and the fourth machine share a zone, so either can succeed the other.
            let votes = |id: NodeId| site.custody.groups[&GroupId(1)].is_voter(id);
            let at = if site.cluster.machines[0].id.is_some_and(votes) { 0 } else { 3 };
            let id = site.cluster.machines[at].id;
            site.cluster.stop(at);
            if !returns {
                site.cluster.wipe(at);
            }
            (at, id)
        });
        let (at, id) = stopped.await;
        self.note(format!("{} dies, and {}", name(at), if returns { "will return" } else { "its disk is lost" }));
        self.await_voters("replacement", move |voters| id.is_none_or(|id| !voters.contains(&id))).await;
        if returns {
            self.with_cluster(move |site| site.cluster.resume(at)).await;
        }
    }

    async fn move_and_remove(&self, rng: Rng) -> Result<(), String> {
        self.grow(1).await;
        for (at, id) in self.claim(1, .., rng.clone()).await {
            self.decommission(at, id, DecommissionMethod::Drain).await;
        }
        self.await_fragments().await;
        self.await_moves().await;
        self.stall_an_upload().await;
        // If the drain was given up, there is a successor.
        let three_left = self.with_cluster(|site| site.size() == 3).await;
        let leaving = if three_left { self.claim(1, .., rng).await.pop() } else { None };
        let Some((at, id)) = leaving else { return self.switch(false).await };
        let remove_at_once = || self.ask_root(move |request| RootRequest::RemoveNode { request, node: id });
        let removed = remove_at_once().await;
        if removed != Err(RootRefusal::Erasure(ErasureRefusal::FewerVoters)) {
            return Err(format!("seats differ: removing node {id} without a successor has the outcome {removed:?}"));
        }
        self.switch(false).await?;
        // The map may now ask for two voters, but the shard must keep three until it has no fragments.
        if remove_at_once().await.is_ok() {
            let subject = &format!("remove {}", name(at));
            sleep(SHORT_OF_VOTERS).await;
            self.with_cluster(move |site| site.cluster.stop(at)).await;
            self.grow(1).await;
            self.remove(subject, id, None).await;
            self.with_cluster(move |site| site.cluster.retire(at, site.cluster.machines.len() - 1)).await;
            self.conclude(subject, "removed");
        }
        self.await_copies().await;
        Ok(())
    }

    /// Sends a request to the root group, without the checks of a command.
    async fn ask_root(&self, request: impl FnOnce(RequestId) -> RootRequest) -> Result<(), RootRefusal> {
        // No two calls in a row get the same time.
        let request = request(request_id(self.with_cluster(|site| site.cluster.now_ms()).await));
        let decided = decide(&self.admin, request.clone()).await;
        self.note(format!("{request:?}: {decided:?}"));
        decided
    }

    /// Waits until the large blobs that exist now have the code of their shard's voters, and only its fragments.
    async fn await_fragments(&self) {
        let large = self.with_cluster(|site| {
            let large = site.custody.blobs().filter(|(.., row)| row.len > BLOCK as u64);
            large.map(|(_, blob, _)| blob).collect::<BTreeSet<BlobId>>()
        });
        let large = large.await;
        self.await_cluster("coding", move |site| {
            for (group, blob, row) in site.custody.blobs().filter(|(_, blob, _)| large.contains(blob)) {
                let k = site.custody.groups[&group].voters.last().and_then(|set| CodeWidth::for_voters(set.len()));
                if Some(row.k) != k {
                    return Some(format!("blob {blob} has k = {}, not {k:?}", row.k.0));
                }
            }
            site.custody.misfit(site.cluster, |blob| large.contains(&blob))
        })
        .await;
    }

    /// Waits until no shard has seats. The checker demands that there are only copies then.
    async fn await_copies(&self) {
        self.await_cluster("decoding", |site| {
            let seated = site.custody.groups.iter().find(|(_, shard)| !shard.coding.seats.is_empty());
            seated.map(|(group, shard)| format!("group {group} has seats and {} coded blobs", shard.coded_blobs()))
        })
        .await;
    }

    async fn await_voters(&self, subject: &str, is_right: impl Fn(&BTreeSet<NodeId>) -> bool + Copy + Send + 'static) {
        let wrong = move |site: &ClusterAccess<'_>| site.custody.voter_sets().find(|voters| !is_right(voters)).cloned();
        self.await_cluster(subject, move |site| Some(format!("a group has the voters {:?}", wrong(site)?))).await;
    }

    /// Waits until `obstacle` finds none.
    pub(super) async fn await_cluster(
        &self,
        subject: &str,
        obstacle: impl Fn(&ClusterAccess<'_>) -> Option<String> + Clone + Send + 'static,
    ) {
        loop {
            let obstacle = obstacle.clone();
            match self.with_cluster(move |site| obstacle(site)).await {
                Some(reason) => self.wait(subject, reason).await,
                None => return self.conclude(subject, "done"),
            }
        }
    }
}
