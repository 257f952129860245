//! The job that starts a node with an empty volume: its disk is lost, or only not mounted.

use std::time::Duration;

use holdfast_wire::id::NodeId;
use tokio::time::Instant;

use super::JobContext;
use crate::rng::Rng;
use crate::sim::cluster::{ClusterAccess, Volume, name};

/// How long the job waits for a moment at which it may begin.
const BEGIN_WITHIN: Duration = Duration::from_secs(3);

/// A node that runs without its volume.
struct Swap {
    at: usize,
    id: NodeId,
    /// The old volume, if the cluster cannot do without it: it is mounted again after a while.
    returns: Option<Volume>,
}

impl ClusterAccess<'_> {
    /// Whether a group has no majority without a node.
    fn depends_on(&self, id: NodeId) -> bool {
        self.custody.voter_sets().any(|voters| voters.contains(&id) && voters.len() <= 2)
    }

    /// Takes the volume of a node, unless that could lose what was acknowledged or let the node rightly bootstrap a
    /// cluster.
    fn take_volume(&mut self, rng: &mut Rng) -> Option<Swap> {
        let staying = self.staying();
        let only_peer = staying.iter().find(|(at, _)| self.cluster.is_only_peer(*at));
        if staying.len() < 2 || self.lacks_a_disk() || self.needs_calm() {
            return None;
        }
        let (at, id) = *only_peer.filter(|_| rng.percent(60)).unwrap_or(rng.pick(&staying));
        let expendable = self.is_expendable(at);
        let needs_calm = self.cluster.is_only_peer(at);
        if !(expendable || self.depends_on(id) && !self.has_last_files(at))
            || needs_calm && !(self.calm && self.cluster.is_ready())
        {
            return None;
        }
        self.cluster.roster.reserve(at, true);
        self.cluster.roster.needs_calm = needs_calm;
        self.cluster.kill(at);
        let old = self.cluster.wipe(at);
        self.cluster.start(at);
        Some(Swap { at, id, returns: (!expendable).then_some(old) })
    }
}

impl JobContext {
    /// Starts a node with an empty volume. It must join if every group has a majority without it, and must wait if not.
    pub(super) async fn swap_volume(&self, mut rng: Rng) -> Result<(), String> {
        let began = Instant::now();
        let Swap { at, id, mut returns } = loop {
            let mut rng = Rng::new(rng.next_u64());
            match self.with_cluster(move |site| site.take_volume(&mut rng)).await {
                Some(swap) => break swap,
                None if began.elapsed() > BEGIN_WITHIN => return Ok(()),
                None => tokio::time::sleep(super::POLL_INTERVAL).await,
            }
        };
        let subject = &format!("{} (node {id}) starts with an empty volume", name(at));
        self.note(format!("{subject}; the old one {}", if returns.is_some() { "will return" } else { "is lost" }));
        let return_at = Instant::now() + Duration::from_millis(1000 + rng.below(5000));
        let outcome = loop {
            let returning = returns.take_if(|_| Instant::now() > return_at);
            let look = self.with_cluster(move |site| match (site.cluster.machines[at].id, returning) {
                (Some(_), _) if site.depends_on(id) => Some(Err(())),
                (Some(_), _) => Some(Ok("it has replaced the old node")),
                (None, Some(old)) => {
                    site.cluster.kill(at);
                    site.cluster.mount(at, old);
                    site.cluster.start(at);
                    Some(Ok("the old volume is mounted again"))
                }
                (None, None) => None,
            });
            match look.await {
                Some(outcome) => break outcome,
                None => self.wait(subject, "it has not joined").await,
            }
        };
        let locked_out =
            |()| format!("replacement: {subject}, and replaced a node without which a group has no majority");
        self.conclude(subject, outcome.map_err(locked_out)?);
        self.with_cluster(move |site| {
            site.cluster.roster.reserve(at, false);
            site.cluster.roster.needs_calm = false;
        })
        .await;
        Ok(())
    }
}
