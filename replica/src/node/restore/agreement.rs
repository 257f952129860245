//! How empty nodes come to one plan.
//!
//! The first node by name makes it, under the conditions of a bootstrap, once all peers have reported the same request.
//! Every other node fetches it from any peer that has it. So does a node whose disk was replaced, even the first.
//!
//! A plan gives a node its Raft id, and an id must never go to a directory that has lost that member's votes. A
//! directory for which the plan was not made therefore takes it only if enough nodes are still restoring to show that no
//! quorum can have included the id. An empty or silent node shows nothing. Otherwise it waits, and joins as a new node
//! once the cluster runs.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::transport::PeerTarget;
use tokio::time::{Instant, sleep};

use super::cluster::{Peer, Restoring};
use super::fit::Disks;
use super::plan::RestorePlan;
use super::planner::Planner;
use super::report::{RestoreRequest, RestoreStage};
use super::source::BackupSummary;
use super::{RestoreConfig, RestoreError};
use crate::node::protocol::RESTORE_PLAN;

/// The delay after a failed step, which may have read the backup or planned for a while.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);

struct Agreement<'a> {
    node: &'a Restoring<'a>,
    restore: &'a RestoreConfig,
    /// The name and address of every initial node, sorted.
    members: Vec<(String, String)>,
    backup: Option<BackupSummary>,
    planner: Option<Planner<'a>>,
    /// A plan that becomes final if the nodes still agree after this time.
    draft: Option<(RestorePlan, Instant)>,
}

enum Step {
    Adopted(Box<RestorePlan>),
    Wait(String),
}

/// Waits until this node has stored a plan. Returns `None` if it has to join a running cluster instead.
pub async fn reach<'a>(
    node: &'a Restoring<'a>,
    restore: &'a RestoreConfig,
) -> Result<Option<RestorePlan>, RestoreError> {
    let config = node.target.config;
    let mut members = config.peers.clone();
    if members.is_empty() {
        members.push((config.name.clone(), config.address.clone()));
    }
    members.sort();
    let mut agreement = Agreement { node, restore, members, backup: None, planner: None, draft: None };
    loop {
        let asked = Instant::now();
        let peers = node.greet(&agreement.members).await;
        if peers.iter().any(Peer::has_begun) || !node.stamp.inviters().is_empty() {
            return Ok(None);
        }
        match agreement.step(&peers, asked).await {
            Ok(Step::Adopted(plan)) => return Ok(Some(*plan)),
            Ok(Step::Wait(why)) => {
                node.wait(why);
                node.pause().await;
            }
            Err(error) => {
                node.fail(error)?;
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Agreement<'_> {
    /// `peers` have responded after `asked`.
    async fn step(&mut self, peers: &[Peer], asked: Instant) -> Result<Step, RestoreError> {
        let (stamp, config) = (self.node.stamp, self.node.target.config);
        let draft = self.draft.take();
        if let Some(why) = stamp.objection(None) {
            stamp.set_restore_stage(RestoreStage::Blocked);
            return Ok(Step::Wait(format!(
                "waiting for a member of a cluster: this node does not restore a backup because {why}. To restore it, \
                 stop all nodes and gateways of the old cluster, and restart this node with `bootstrap = auto`"
            )));
        }
        let has_plan =
            |peer: &&Peer| matches!(peer.stage(), Some(RestoreStage::Restoring(_) | RestoreStage::Complete(_)));
        if let Some(holder) = peers.iter().find(has_plan) {
            stamp.set_restore_stage(RestoreStage::Blocked);
            return self.follow(holder).await;
        }
        let (request, backup) = self.request().await.inspect_err(|_| stamp.set_restore_stage(RestoreStage::Blocked))?;
        let room = self.node.target.room()?;
        let directory = config.log.salt;
        stamp.set_restore_stage(RestoreStage::Ready { request: Box::new(request.clone()), room, directory });

        let own = (config.join_report(&**self.node.target.files), room);
        let (mut disks, mut obstacles) = (BTreeMap::from([(config.name.clone(), own)]), Vec::new());
        let mut directories = BTreeMap::from([(config.name.clone(), directory)]);
        for peer in peers {
            match (peer.stage(), peer.hello.as_ref().ok().and_then(|hello| hello.report.0.clone())) {
                (Some(RestoreStage::Ready { request: theirs, room, directory }), Some(report)) => {
                    match request.difference(theirs) {
                        Some(difference) => obstacles.push(format!("{}, which {difference}", peer.name)),
                        None => {
                            disks.insert(peer.name.clone(), (report, *room));
                            directories.insert(peer.name.clone(), *directory);
                        }
                    }
                }
                _ => obstacles.push(peer.describe()),
            }
        }
        let waiting = |whom: String| Ok(Step::Wait(format!("waiting to restore backup {} for {whom}", backup.id.name)));
        if !obstacles.is_empty() {
            return waiting(obstacles.join(" and "));
        }
        if let Some(founder) = peers.iter().find(|peer| peer.name == self.members[0].0) {
            return waiting(founder.describe());
        }
        let (plan, listen_until) = match draft {
            Some((plan, until)) if asked >= until => {
                let plan = RestorePlan { directories, ..plan };
                self.node.target.adopt(&plan)?;
                return Ok(Step::Adopted(Box::new(plan)));
            }
            Some(draft) => draft,
            None => (self.plan(backup, Disks::new(disks)).await?, Instant::now() + config.bootstrap_wait),
        };
        self.draft = Some((plan, listen_until));
        Ok(Step::Wait("listening for members of an existing cluster before restoring a backup".to_owned()))
    }

    /// Checks that this node can take part, and finds its backup.
    async fn request(&mut self) -> Result<(RestoreRequest, BackupSummary), RestoreError> {
        self.node.target.check_empty()?;
        let backup = match &self.backup {
            Some(backup) => backup.clone(),
            None => self.backup.insert(self.restore.source.describe(self.restore.backup.as_deref()).await?).clone(),
        };
        let (erasure, replicas) = (self.restore.erasure, self.node.target.config.replicas);
        let peers = self.members.iter().map(|(name, _)| name.clone()).collect();
        Ok((RestoreRequest { backup: backup.id.clone(), erasure, replicas, peers }, backup))
    }

    async fn plan(&mut self, backup: BackupSummary, disks: Disks) -> Result<RestorePlan, RestoreError> {
        let node = self.node;
        node.target.progress.begin(format!("planning the restore of backup {}", backup.id.name), 0, 0);
        let planner = match self.planner.take() {
            Some(planner) => planner,
            None => node.reporting(Planner::open(&node.target, self.restore, backup, self.members.clone())).await?,
        };
        node.reporting(self.planner.insert(planner).plan(&disks)).await
    }

    /// Takes the plan of `holder`, if this node's id in it cannot have voted.
    async fn follow(&self, holder: &Peer) -> Result<Step, RestoreError> {
        let (config, waiting) = (self.node.target.config, |whom| Ok(Step::Wait(format!("waiting for {whom}"))));
        let target = PeerTarget { address: holder.address.clone(), cluster: None, node: None };
        let plan: RestorePlan = match self.node.client.call(&target, RESTORE_PLAN, &(), PLAN_TIMEOUT).await {
            Ok(Some(plan)) => plan,
            Ok(None) => return waiting(holder.describe()),
            Err(error) => return waiting(format!("the restore plan of {} ({error})", holder.name)),
        };
        let Some(own) = plan.node_named(&config.name) else {
            return waiting(format!(
                "the restore on {} to end; this node has no share in it, and joins then",
                holder.name
            ));
        };
        if plan.directories.get(&config.name) != Some(&config.log.salt) {
            let peers = self.node.greet(&plan.members(&config.peers)).await;
            let (unbegun, others): (Vec<_>, Vec<_>) = peers.iter().partition(|peer| peer.is_restoring(&plan));
            let unbegun = unbegun.iter().filter_map(|peer| plan.node_named(&peer.name)).collect();
            if others.iter().any(|peer| peer.has_begun()) || !plan.rules_out_votes_of(own, &unbegun) {
                let names = Vec::from_iter(others.iter().map(|peer| &peer.name[..])).join(", ");
                return waiting(format!(
                    "{names}: this node has lost its directory, and the restored cluster may have run with it. Mount \
                     the old volumes and start those nodes. If their volumes are lost too, empty all nodes and \
                     restore again"
                ));
            }
        }
        self.node.target.adopt(&plan)?;
        Ok(Step::Adopted(Box::new(plan)))
    }
}
