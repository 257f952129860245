//! Evicts the request IDs that a burst of writes has left behind. Only a new request displaces old ones, so the leader
//! of a group that has become idle proposes some. It does so as they expire, so that a burst leaves no work behind
//! once its last ID has expired. Every member also drops the expired outcomes that it has kept in memory.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_cluster::worker::{Activity, Throttle};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::id::RequestId;
use holdfast_wire::seam::Random;
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::member::Member;
use crate::worker::GroupWorker;

/// Commands that are proposed together. Each displaces 64 requests.
const COMMANDS: usize = 32;
const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(20));
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct RequestEvictor {
    pub member: Arc<Member>,
    pub random: Arc<dyn Random>,
}

impl RequestEvictor {
    fn has_stale_requests(&self, group: &RaftGroup) -> bool {
        let oldest = group.index().requests_stale_at();
        oldest.is_some_and(|at_ms| group.leads() && self.member.knows_the_time() && at_ms <= self.member.now_ms())
    }
}

impl GroupWorker for RequestEvictor {
    const NAME: &'static str = "requests";
    const INTERVAL: Duration = Duration::from_secs(1);
    const THROTTLE: Option<Throttle> = Some(THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        self.has_stale_requests(group) || group.index().has_expired_outcomes(self.member.now_ms())
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        group.index().expire_outcomes(self.member.now_ms());
        // A command of format 1 that changes nothing else.
        let displace = |_| {
            let (request, command) = (RequestId(self.random.next_u128()), Command::Collect { before_ms: 0 });
            group.propose(Some(request), command, AckMode::Majority, Instant::now() + TIMEOUT)
        };
        while self.has_stale_requests(group) {
            if let Err(error) = try_join_all((0..COMMANDS).map(displace)).await {
                tracing::debug!(group = %group.id(), %error, "failed to evict old request IDs; will retry");
                return activity.failed_in(group.id(), error);
            }
            THROTTLE.pause().await;
        }
    }
}
