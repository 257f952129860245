//! The script of [`Kind::Rearrange`](crate::sim::plan::Kind::Rearrange): nodes join, voters leave one by one, and
//! the replication factor is raised. [`homes`](crate::sim::homes) checks where the groups go.

use std::time::Duration;

use holdfast::cluster::OperationError;
use holdfast::{node, plan};
use holdfast_replica::plan::change::PlacementChange;
use holdfast_replica::plan::targets::SharedZones;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::NodeId;
use tokio::time::sleep;

use super::JobContext;
use super::nodes::DecommissionMethod;
use crate::rng::Rng;
use crate::sim::cluster::name;
use crate::sim::homes::{KNOWN_AFTER_MS, worst_loss};
use crate::sim::retry::persist;

/// The time for a change of the layout to reach the operator.
const HEARD_AFTER: Duration = Duration::from_millis(500);
const GROWN_VOTERS: u8 = 4;

impl JobContext {
    pub(super) async fn rearrange(&self, mut rng: Rng) -> Result<(), String> {
        // While rebalancing is paused, only the commands change the map.
        self.pause(true).await;
        self.grow(3).await;
        sleep(Duration::from_millis(KNOWN_AFTER_MS)).await;
        for _ in 0..2 {
            let voters = self.layout().map.shards().flat_map(|place| place.voters.clone()).collect::<Vec<_>>();
            let id = *rng.pick(&voters);
            let staying = self.with_cluster(|site| site.staying()).await;
            let (at, _) = staying.into_iter().find(|(_, node)| *node == id).ok_or("a voter has no machine")?;
            self.with_cluster(move |site| site.cluster.roster.claimed.insert(at)).await;
            // The operator insists on half of the drains that are refused.
            if self.drain_safely(at, id).await? || rng.percent(50) {
                self.decommission(at, id, *rng.pick(&[DecommissionMethod::Drain, DecommissionMethod::Remove])).await;
            } else {
                self.release(&format!("drain {}", name(at)), at, id).await;
            }
            self.await_moves().await;
            sleep(HEARD_AFTER).await;
        }
        self.pause(false).await;
        if rng.percent(50) {
            let raised = self.admin.place(PlacementChange::Replicas(GROWN_VOTERS), SharedZones::Allowed).await;
            self.note(format!("{GROWN_VOTERS} replicas: {raised:?}"));
            while raised.is_ok() && self.layout().map.groups.iter().any(|it| it.voters.len() < GROWN_VOTERS.into()) {
                self.wait("growth", "a group has too few voters").await;
            }
            self.conclude("growth", "ended");
        }
        Ok(())
    }

    /// `holdfast cluster drain` without flags; whether it was accepted. It must not cost a group its tolerance of a lost
    /// zone or machine, and a refusal must change nothing.
    async fn drain_safely(&self, at: usize, id: NodeId) -> Result<bool, String> {
        let (subject, before) = (format!("drain {} safely", name(at)), self.layout());
        let refusal = loop {
            match node::drain(&self.admin, &[id.to_string()], SharedZones::Refused).await {
                Ok(()) => break None,
                Err(refusal @ OperationError::NoHome(_)) => break Some(refusal),
                Err(error) => self.wait(&subject, error).await,
            }
        };
        self.conclude(&subject, &refusal.as_ref().map_or("accepted".to_owned(), |why| format!("refused: {why}")));
        sleep(HEARD_AFTER).await;
        let after = self.layout();
        if refusal.is_some() && after != before {
            return Err(format!("zones spread: the refused drain of {} has changed {before:?} to {after:?}", name(at)));
        }
        let worse = self.with_cluster(move |site| {
            let loss = |voters: &[NodeId]| worst_loss(site.cluster, voters);
            let mut places = before.map.groups.iter().zip(after.map.groups);
            places.find(|(old, new)| loss(&new.voters).is_worse_than(loss(&old.voters))).map(|(_, new)| new)
        });
        match worse.await {
            Some(place) => Err(format!(
                "zones spread: the drain of {} shares a zone or machine without consent: {place:?}",
                name(at)
            )),
            None => Ok(refusal.is_none()),
        }
    }

    /// `holdfast cluster rebalance pause` or `resume`.
    async fn pause(&self, paused: bool) {
        persist(|| plan::balance(&self.admin, Some(paused))).await;
        self.note(format!("rebalancing is paused: {paused}"));
    }

    fn layout(&self) -> Layout {
        self.admin.view().map(|view| view.layout.clone()).unwrap_or_default()
    }
}
