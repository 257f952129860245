//! Jobs that add, drain and remove nodes.

use std::ops::RangeBounds;
use std::time::Duration;

use futures::future::join_all;
use holdfast::cluster::OperationError;
use holdfast::cluster::status::drain::DrainProgress;
use holdfast::node::{self, RemovalOptions};
use holdfast_replica::plan::targets::SharedZones;
use holdfast_wire::id::NodeId;
use holdfast_wire::request::RootRefusal;
use tokio::time::{Instant, sleep};

use super::JobContext;
use crate::rng::Rng;
use crate::sim::cluster::{ClusterAccess, name};
use crate::sim::plan::Kind;
use crate::sim::setup::{MACHINES_MAX, NODES_MAX};

/// A command is abandoned after being rejected for this long.
const GIVE_UP_AFTER: Duration = Duration::from_secs(2);

/// The maximum delay until the queried process learns of a drain.
const HEARD_WITHIN: Duration = Duration::from_secs(10);

/// `--yes --allow-shared-zones`.
const ACCEPTED: RemovalOptions =
    RemovalOptions { last_spare: true, lose_data: false, shared_zones: SharedZones::Allowed };

/// How a node is decommissioned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecommissionMethod {
    /// `drain`; its disk is destroyed as soon as `drained` says that it is empty; `remove`.
    Drain,
    /// The same, but the operator first waits until its disk has no blob.
    DrainAndInspect,
    /// `remove`; its disk is destroyed as soon as that returns.
    Remove,
    /// The same with a node that is stopped first, and started again if `remove` has not returned after so long.
    StopAndRemove(Duration),
}

impl DecommissionMethod {
    fn draw(rng: &mut Rng) -> Self {
        let stopped = Self::StopAndRemove(Duration::from_millis(2000 + rng.below(6000)));
        *rng.pick(&[Self::Drain, Self::Drain, Self::DrainAndInspect, Self::Remove, Self::Remove, stopped])
    }
}

impl JobContext {
    /// Adds up to `count` nodes, and waits until they have joined.
    pub(super) async fn grow(&self, count: usize) {
        let added = self.with_cluster(move |site| {
            let room = (NODES_MAX - site.size()).min(MACHINES_MAX - site.cluster.machines.len());
            (0..count.min(room)).map(|_| site.cluster.add()).collect::<Vec<_>>()
        });
        for at in added.await {
            let obstacle = move |site: &ClusterAccess<'_>| {
                let is_claimed = site.cluster.roster.claimed.contains(&at);
                (site.cluster.machines[at].id.is_none() && !is_claimed).then(|| "it has not joined".to_owned())
            };
            self.await_cluster(&format!("add {}", name(at)), obstacle).await;
        }
    }

    /// Decommissions up to `count` nodes at once.
    pub(super) async fn shrink(&self, count: usize, mut rng: Rng) {
        let leaving = self.claim(count, .., Rng::new(rng.next_u64())).await;
        join_all(leaving.into_iter().map(|(at, id)| self.decommission(at, id, DecommissionMethod::draw(&mut rng))))
            .await;
    }

    /// Replaces all nodes by new ones.
    pub(super) async fn turn_over(&self, mut rng: Rng) {
        let count = self.with_cluster(|site| site.cluster.machines.len()).await;
        self.grow(count.max(3)).await;
        let old = self.claim(count, ..count, Rng::new(rng.next_u64())).await;
        let way = DecommissionMethod::draw(&mut rng);
        if rng.percent(70) {
            join_all(old.into_iter().map(|(at, id)| self.decommission(at, id, way))).await;
            return;
        }
        for (at, id) in old {
            self.decommission(at, id, way).await;
        }
    }

    /// Drains a node for a while, and cancels the drain.
    pub(super) async fn reconsider(&self, mut rng: Rng) {
        let Some((at, id)) = self.claim(1, .., Rng::new(rng.next_u64())).await.pop() else { return };
        let subject = format!("drain {} for a while", name(at));
        self.note(format!("{subject}: begins"));
        if self.drain(&subject, id, true).await {
            sleep(Duration::from_millis(rng.below(5000))).await;
        }
        self.release(&subject, at, id).await;
    }

    /// Claims up to `count` of these machines. One node always stays, and three if a disk is missing or a clock may be
    /// wrong.
    pub(super) async fn claim(
        &self,
        count: usize,
        machines: impl RangeBounds<usize> + Send + 'static,
        mut rng: Rng,
    ) -> Vec<(usize, NodeId)> {
        self.with_cluster(move |site| {
            let mut staying = site.staying();
            let keep = if site.lacks_a_disk() || site.cluster.plan.outvotes_clocks() { 3 } else { 1 };
            let spare = if site.needs_calm() { 0 } else { staying.len().saturating_sub(keep) };
            staying.retain(|(at, _)| machines.contains(at));

            let count = count.min(spare).min(staying.len());
            let claimed: Vec<_> =
                (0..count).map(|_| staying.remove(rng.below(staying.len() as u64) as usize)).collect();
            site.cluster.roster.claimed.extend(claimed.iter().map(|(at, _)| *at));
            claimed
        })
        .await
    }

    /// Cancels a node's removal, and returns whether the node is still in the cluster.
    pub(super) async fn release(&self, subject: &str, at: usize, id: NodeId) -> bool {
        self.with_cluster(move |site| site.cluster.resume(at)).await;
        if !self.drain(subject, id, false).await {
            return false;
        }
        self.with_cluster(move |site| site.cluster.roster.claimed.remove(&at)).await;
        self.conclude(subject, "the node stays");
        true
    }

    pub(super) async fn decommission(&self, at: usize, id: NodeId, way: DecommissionMethod) {
        let subject = &format!("{way:?} {} (node {id})", name(at));
        self.note(format!("{subject}: begins"));
        let allowed = match way {
            DecommissionMethod::Drain | DecommissionMethod::DrainAndInspect => {
                self.drain(subject, id, true).await && self.drained(subject, id).await
            }
            DecommissionMethod::Remove => self.remove(subject, id, Some(GIVE_UP_AFTER)).await,
            DecommissionMethod::StopAndRemove(pause) => {
                self.with_cluster(move |site| site.cluster.stop(at)).await;
                let restart = async {
                    sleep(pause).await;
                    self.with_cluster(move |site| site.cluster.resume(at)).await;
                    self.note(format!("{subject}: the node is started again"));
                    std::future::pending().await
                };
                tokio::select! {
                    biased;
                    removed = self.remove(subject, id, Some(GIVE_UP_AFTER)) => removed,
                    never = restart => never,
                }
            }
        };
        if !allowed {
            if self.release(subject, at, id).await {
                return;
            }
            // An attempt whose response was lost has removed the node.
            self.remove(subject, id, None).await;
        }
        let voting = self.with_cluster(move |site| site.custody.voter_sets().find(|set| set.contains(&id)).cloned());
        if let Some(voters) = voting.await {
            let violation = format!("commands hold: {subject} has succeeded, but {voters:?} still vote");
            self.handle.journal.report(Err(violation));
        }
        while way == DecommissionMethod::DrainAndInspect
            && let left @ 1.. = self.with_cluster(move |site| site.cluster.blob_files(at).len()).await
        {
            self.wait(subject, format!("it is drained, and its disk has {left} blobs")).await;
        }
        self.with_cluster(move |site| {
            // `remove` warns of a node that has restarted and joined again.
            if site.cluster.machines[at].id.is_some_and(|now| now != id) {
                site.cluster.roster.claimed.remove(&at);
                return;
            }
            let others = || site.cluster.enabled_machines().filter(|other| *other != at);
            let heir = site.staying().first().map(|(heir, _)| *heir).or(others().next()).unwrap_or(at);
            site.cluster.retire(at, heir);
        })
        .await;
        self.note(format!("{subject}: its disk is destroyed, unless it has joined again"));
        if matches!(way, DecommissionMethod::Drain | DecommissionMethod::DrainAndInspect) {
            self.remove(subject, id, None).await;
        }
        self.conclude(subject, "removed");
    }

    /// `holdfast cluster drain`, or its `--cancel`; whether it was accepted.
    async fn drain(&self, subject: &str, id: NodeId, drain: bool) -> bool {
        let began = Instant::now();
        let is_final = |error: &OperationError| is_refusal(error) || matches!(error, OperationError::NoSuchNode(_));
        loop {
            let result = match drain {
                true => node::drain(&self.admin, &[id.to_string()], SharedZones::Allowed).await,
                false => node::cancel_drain(&self.admin, &id.to_string()).await,
            };
            match result {
                Ok(()) => return true,
                Err(refusal) if is_final(&refusal) && began.elapsed() > GIVE_UP_AFTER => {
                    self.note(format!("{subject}: refused: {refusal}"));
                    return false;
                }
                Err(error) => self.wait(subject, error).await,
            }
        }
    }

    /// `holdfast cluster drained --wait`; whether the node is empty. It is not if an earlier cancellation has arrived
    /// late.
    async fn drained(&self, subject: &str, id: NodeId) -> bool {
        let began = Instant::now();
        loop {
            match node::drained(&self.admin, &id.to_string()).await {
                Ok(DrainProgress::Empty { .. }) => return true,
                Ok(DrainProgress::Stays { .. }) if began.elapsed() > HEARD_WITHIN => return false,
                Ok(progress) => self.wait(subject, progress).await,
                Err(error) => self.wait(subject, error).await,
            }
            // As the runbook says, a drain that has lost its target is started again.
            let has_lost_target = self.admin.view().is_some_and(|view| {
                view.layout.draining.contains(&id) && view.layout.map.groups.iter().any(|it| it.voters.contains(&id))
            });
            if has_lost_target {
                let _ = Box::pin(node::drain(&self.admin, &[id.to_string()], SharedZones::Allowed)).await;
            }
        }
    }

    /// Runs `holdfast cluster remove --yes`, and returns whether it succeeded. Rejections are final after
    /// `give_up_after`.
    pub(super) async fn remove(&self, subject: &str, id: NodeId, give_up_after: Option<Duration>) -> bool {
        let (began, mut listed) = (Instant::now(), true);
        let lose_data = self.handle.plan.has(Kind::LoseData);
        loop {
            let progress = match listed {
                true => node::remove(&self.admin, &id.to_string(), RemovalOptions { lose_data, ..ACCEPTED }).await,
                false => node::removed(&self.admin, id.0, lose_data).await,
            };
            match progress {
                Ok(DrainProgress::Removed { .. }) => return true,
                // In the second case, an attempt whose response was lost has succeeded.
                Ok(DrainProgress::Leaving { .. })
                | Err(OperationError::NoSuchNode(_) | OperationError::Refused(RootRefusal::NoSuchNode))
                    if listed =>
                {
                    listed = false;
                }
                Err(error) if is_refusal(&error) && give_up_after.is_some_and(|limit| began.elapsed() > limit) => {
                    self.note(format!("{subject}: refused: {error}"));
                    return false;
                }
                Ok(progress) => self.wait(subject, progress).await,
                Err(error) => self.wait(subject, error).await,
            }
        }
    }
}

fn is_refusal(error: &OperationError) -> bool {
    matches!(error, OperationError::Refused(_) | OperationError::RemovalRisk(_) | OperationError::NoHome(_))
}
