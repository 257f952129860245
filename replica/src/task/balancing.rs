//! The state of rebalancing that every node keeps: whether it is paused, the failure domains, and the planner's last
//! result.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::balance::{Balance, FailureDomain, NodeFigures, Pause};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Heartbeat, Layout};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::TrailingField;
use holdfast_wire::transport::{decode, encode};
use parking_lot::Mutex;

use super::domains::KnownDomains;
use super::split::Splitting;
use crate::file::{self, Files};
use crate::member::Member;
use crate::protocol::{BALANCE, FIGURES};
use crate::report::Reporter;

/// The file in the data directory that holds the newest [`Pause`].
const PAUSE_FILE: &str = "rebalance";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The pause setting and the last plan.
pub struct Balancing {
    member: Arc<Member>,
    reporter: Arc<Reporter>,
    splitting: Arc<Splitting>,
    files: Arc<dyn Files>,
    path: PathBuf,
    pause: Mutex<Pause>,
    /// The result of the planner's last round; `None` until this node leads the root group and has run one.
    pub(super) last: Mutex<Option<Balance>>,
    pub domains: KnownDomains,
    /// Held from reading the shard map to changing it, so that the planner and commands never count on the same room.
    pub placing: tokio::sync::Mutex<()>,
}

impl Balancing {
    /// Loads the pause setting from the data directory. If it cannot be read, the other nodes supply it.
    pub fn load(reporter: Arc<Reporter>, splitting: Arc<Splitting>, files: Arc<dyn Files>, data: &Path) -> Self {
        let (member, path) = (reporter.member.clone(), data.join(PAUSE_FILE));
        let stored = file::read(&*files, &path).ok().flatten();
        let pause = stored.and_then(|bytes| decode(&bytes).ok()).unwrap_or_default();
        let domains = KnownDomains::load(files.clone(), data, member.cluster());
        member.router().membership().learn_domains(domains.all());
        let (last, placing) = Default::default();
        Self { member, reporter, splitting, files, path, pause: Mutex::new(pause), last, domains, placing }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pause.lock().paused
    }

    /// Adopts a pause setting if it is newer than the known one, and returns the newest.
    ///
    /// # Errors
    /// Fails if a new setting cannot be stored. It takes effect regardless, because a full disk must not keep the
    /// cluster from draining that disk.
    pub fn adopt_pause(&self, received: Pause) -> io::Result<Pause> {
        let mut pause = self.pause.lock();
        if received > *pause {
            *pause = received;
            file::replace(&*self.files, &self.path, &encode(&received))?;
        }
        Ok(*pause)
    }

    /// Pauses or resumes rebalancing if `paused` is set, and returns the current plan. Live nodes are notified first.
    ///
    /// # Errors
    /// Fails if this node does not lead the root group.
    pub async fn handle(&self, paused: Option<bool>) -> Result<Balance, CallError> {
        if !self.member.group(GroupId::ROOT)?.leads() {
            return Err(CallError::NotLeader { leader: self.member.leader_of(GroupId::ROOT) });
        }
        if let Some(paused) = paused {
            let at_ms = self.member.now_ms().max(self.pause.lock().at_ms + 1);
            self.adopt_pause(Pause { at_ms, paused }).map_err(CallError::unavailable)?;
            if let Err(reason) = self.collect_figures(&self.member.layout()).await {
                tracing::info!(reason, "failed to send the pause setting to a node; will retry");
            }
        }
        let unplanned = || Balance {
            waits: Some("the root leader is new and will plan within a few seconds".to_owned()),
            ..Balance::default()
        };
        let last = self.last.lock().clone().unwrap_or_else(unplanned);
        let domains = TrailingField(Some(self.domains.all()));
        let mut splits = self.splitting.progress().into_iter();
        let split = splits.next();
        let further_splits = TrailingField(Some(splits.collect()));
        Ok(Balance { paused: self.is_paused(), split, further_splits, domains, ..last })
    }

    /// Asks the root leader for the failure domains, if this node lacks some. A member of the root group also keeps them
    /// up to date, because it is likely to become the leader just when a machine has died.
    pub(super) async fn learn_domains(&self) {
        let (member, known) = (&self.member, self.domains.all());
        let lacks_some = member.layout().nodes.iter().any(|node| !known.contains_key(&node.id));
        let may_lead = member.group(GroupId::ROOT).is_ok();
        let Some(leader) = member.leading_peer(GroupId::ROOT).filter(|_| lacks_some || may_lead) else { return };
        match member.call(leader.node.id, BALANCE, &None, TIMEOUT).await {
            Ok(balance) => {
                // A leader of an earlier release knows no machines, so it only fills gaps.
                holdfast_wire::needed_for_protocol!(5);
                let is_news = |(node, _): &(NodeId, _)| balance.domains.0.is_some() || !known.contains_key(node);
                self.adopt_domains(balance.known_domains().into_iter().filter(is_news));
            }
            Err(error) => tracing::debug!(%error, "failed to fetch the failure domains of the nodes; will retry"),
        }
    }

    fn adopt_domains(&self, reported: impl IntoIterator<Item = (NodeId, FailureDomain)>) {
        self.domains.learn(reported, &self.member.layout());
        self.member.router().membership().learn_domains(self.domains.all());
    }

    /// Returns the heartbeat and figures of every live node, and exchanges the pause setting with them.
    pub async fn collect_figures(&self, layout: &Layout) -> Result<Vec<(Arc<Heartbeat>, NodeFigures)>, String> {
        let (member, pause) = (&self.member, *self.pause.lock());
        let alive = layout.nodes.iter().filter_map(|node| match node.id == member.id() {
            true => Some(Arc::new(self.reporter.heartbeat())),
            false => member.peer(node.id),
        });
        let requests = alive.map(|heartbeat| async move {
            let figures = member.call(heartbeat.node.id, FIGURES, &pause, TIMEOUT).await;
            figures.map(|figures| (heartbeat.clone(), figures)).map_err(|error| {
                format!(
                    "{} (version {}) does not report its load: {error}",
                    heartbeat.node.name, heartbeat.node.version
                )
            })
        });
        let all: Vec<_> = join_all(requests).await.into_iter().collect::<Result<_, _>>()?;
        let domains = all.iter().map(|(heartbeat, figures)| (heartbeat.node.id, figures.domain()));
        self.adopt_domains(domains);
        for (_, figures) in &all {
            self.adopt_pause(figures.pause).map_err(|error| format!("failed to store the pause setting: {error}"))?;
        }
        Ok(all)
    }
}
