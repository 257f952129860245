//! Runs the handover test at the leaders of groups: for one group, or for the whole cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Evidence, Handover, HandoverRequest, Requester};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{Request, Response};
use tokio::time::Instant;

use super::Router;

/// Groups that are tested concurrently.
const CONCURRENCY: usize = 32;
/// The timeout of one test, including the search for the leader.
const TIMEOUT: Duration = Duration::from_secs(4);

impl Router {
    /// Runs the test for one group.
    ///
    /// # Errors
    /// Fails if no leader responds in time, or if the leader runs a release that does not verify copies.
    pub async fn handover(&self, request: HandoverRequest) -> Result<Handover, CallError> {
        // For a response without `unverified`.
        holdfast_wire::needed_for_protocol!(5);

        let needs_verification = request.evidence.0 != Some(Evidence::Queues);
        match self.ask_leader(request.group, &Request::Handover(request), Instant::now() + TIMEOUT).await? {
            Response::Handover(handover) if needs_verification && handover.unverified.0.is_none() => {
                let reason = "its leader has to be upgraded first, because its release does not verify copies";
                Err(CallError::unavailable(reason))
            }
            Response::Handover(handover) => Ok(*handover),
            _ => Err(CallError::Malformed { reason: "unexpected response to a handover test".to_owned() }),
        }
    }

    /// Runs the test for the root group and for shards that together cover the whole hash space, including shards that
    /// the map does not show yet. Returns groups that have not passed; the result is empty only if all have.
    ///
    /// The groups of which the node `may_hold` data must also be verified. That begins when nothing else is pending, so
    /// that its results do not age during another wait.
    pub async fn pending_handovers(
        &self,
        node: NodeId,
        while_member: bool,
        may_hold: &(dyn Fn(GroupId) -> bool + Sync),
    ) -> Vec<(GroupId, Result<Handover, CallError>)> {
        let has_passed = |handover: &Handover| handover.pending.is_none();
        let pending =
            self.test_all(&|group| HandoverRequest::new(group, node, while_member, Evidence::Queues), has_passed).await;
        if !pending.is_empty() {
            return pending;
        }

        let evidence = |group| if may_hold(group) { Evidence::Verified(Requester::Command) } else { Evidence::Queues };
        self.test_all(&|group| HandoverRequest::new(group, node, while_member, evidence(group)), has_passed).await
    }

    /// Like [`pending_handovers`](Self::pending_handovers), but a group passes once its leader confirms a committed
    /// membership without the node, even if blobs are missing.
    pub async fn pending_departures(&self, node: NodeId) -> Vec<(GroupId, Result<Handover, CallError>)> {
        let has_left = |handover: &Handover| handover.pending.as_ref().is_none_or(|pending| !pending.member);
        let mut results =
            self.test_all(&|group| HandoverRequest::new(group, node, false, Evidence::Queues), has_left).await;

        // Objects that cannot be copied do not hold up a departure.
        let pending = results.iter_mut().filter_map(|(_, result)| result.as_mut().ok()?.pending.as_mut());
        pending.for_each(|pending| pending.objects.clear());
        results
    }

    async fn test_all(
        &self,
        request_for: &(dyn Fn(GroupId) -> HandoverRequest + Sync),
        has_passed: fn(&Handover) -> bool,
    ) -> Vec<(GroupId, Result<Handover, CallError>)> {
        let mut untested: Vec<GroupId> = self.core.view().map().groups.iter().map(|place| place.group).collect();
        let mut passed: BTreeMap<GroupId, Handover> = BTreeMap::new();
        while !untested.is_empty() {
            for groups in untested.chunks(CONCURRENCY) {
                let test = |&group| async move { (group, self.handover(request_for(group)).await) };
                let mut pending = Vec::new();
                for (group, result) in join_all(groups.iter().map(test)).await {
                    match result {
                        Ok(handover) if has_passed(&handover) => drop(passed.insert(group, handover)),
                        result => pending.push((group, result)),
                    }
                }
                if !pending.is_empty() {
                    return pending;
                }
            }
            let children = passed.values().filter_map(|handover| Some(handover.last_split?.child));
            untested = children.filter(|child| !passed.contains_key(child)).collect();
        }
        // The ranges may overlap, because a shard may have split between two tests.
        if HashRange::covers_all_keys(passed.values().filter_map(|handover| handover.range).collect()) {
            return Vec::new();
        }
        vec![(GroupId::ROOT, Err(CallError::unavailable("the shard map is out of date")))]
    }
}
