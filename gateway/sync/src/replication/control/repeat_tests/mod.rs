//! Commands that are repeated after an interruption: the root group has the new role, and one shard does not. The cases
//! of the planned failover run for a single bucket and for a site.

mod cluster;
mod partner;

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_gateway_protocol::body::HashPool;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_store::local::LocalStore;
use holdfast_gateway_store::remote::{PlainNets, RemoteRegistry, RemoteShared};
use holdfast_gateway_store::{RemoteError, Stores};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use holdfast_wire::seam::{MemoryNet, Seams};
use holdfast_wire::service::Service;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use self::cluster::{ClusterState, Ending, FakeNode, ShardState, Subject, name};
use self::partner::{NO_WAY_BACK, serve_partner};
use super::{ControlError, Demotion, DemotionOutcome, DivergenceKind, OnDivergence, PromotionOutcome};
use crate::replication::Replicator;
use crate::replication::protocol::PartnerCall;
use crate::site::SiteReplicator;

const SUBJECTS: [Subject; 2] = [Subject::Bucket, Subject::Site];
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// A gateway with one paired bucket, whose partner is on the in-memory network.
struct Site {
    subject: Subject,
    replicator: Replicator,
    cluster: Arc<Mutex<ClusterState>>,
    net: MemoryNet,
    partner: JoinSet<()>,
}

impl Site {
    async fn start(subject: Subject, role: SiteRole, partner_role: SiteRole, shard: ShardState) -> Self {
        let mut site = Self::without_partner(subject, role, shard);
        site.start_partner(partner_role).await;
        site
    }

    async fn start_partner(&mut self, role: SiteRole) {
        let listener = self.net.host("west").listen("west:9000").await.unwrap();
        self.partner.spawn(serve_partner(listener, role));
    }

    fn without_partner(subject: Subject, role: SiteRole, shard: ShardState) -> Self {
        let (seams, net) = (Seams::real(), MemoryNet::default());
        let cluster = Arc::new(Mutex::new(ClusterState::new(subject, role, shard)));
        let node = FakeNode(cluster.clone());
        let local: Arc<dyn Service> = Arc::new(node.clone());
        let membership = Membership::start_with(Arc::new(node), Some(local), Vec::new(), seams.clone());
        let router = Router::new(membership, seams.clone(), RouterOptions::default());

        let nets = Arc::new(PlainNets(net.host("gateway")));
        let shared = RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), Limits::default());
        let registry = RemoteRegistry::new(Arc::new(router.clone()), &ClusterSecret::new(""), Arc::new(shared));
        let (random, tasks) = (seams.random.clone(), TaskTracker::new());
        let mut stores = Stores::new(LocalStore {
            router,
            random,
            keys: None,
            inline_max: 64 << 10,
            cache: None,
            hash_pool: HashPool::default(),
            tasks,
        });
        stores.remotes = Some(Arc::new(registry));
        let replicator = Replicator::new(stores, seams);
        Self { subject, replicator, cluster, net, partner: JoinSet::new() }
    }

    fn whole(&self) -> SiteReplicator {
        SiteReplicator::new(self.replicator.clone(), Seal::new(&ClusterSecret::new(""), "keys"), "root".to_owned())
    }

    async fn demote_bucket(&self) -> Result<Demotion, ControlError> {
        let name = name();
        let demoting = Box::pin(self.replicator.demote(&name, OnDivergence::Report));
        timeout(HANG_TIMEOUT, demoting).await.expect("a demotion does not hang")
    }

    async fn demote(&self) -> Result<DemotionOutcome, String> {
        if self.subject == Subject::Bucket {
            return self.demote_bucket().await.map(|it| it.outcome).map_err(|error| error.to_string());
        }

        let whole = self.whole();
        let demoted = timeout(HANG_TIMEOUT, Box::pin(whole.demote(OnDivergence::Report))).await;
        demoted.expect("a demotion does not hang").map(|it| it.outcome).map_err(|error| error.to_string())
    }

    fn endings(&self) -> Vec<(Ending, ShardState)> {
        self.cluster.lock().endings.clone()
    }

    fn shard(&self) -> ShardState {
        self.cluster.lock().shard
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_demotion_sends_the_write_of_a_shard_that_was_not_paused() {
    for subject in SUBJECTS {
        let site = Site::start(subject, SiteRole::Demoting, SiteRole::Standby, ShardState::Outdated).await;
        let outcome = site.demote().await;
        assert!(matches!(outcome, Ok(DemotionOutcome::Switched { .. })), "{subject:?}: {outcome:?}");
        assert_eq!(site.endings(), [(Ending::End, ShardState::WriteSent)], "{subject:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_demotion_is_cancelled_if_a_shard_cannot_be_paused() {
    for subject in SUBJECTS {
        let site = Site::start(subject, SiteRole::Demoting, SiteRole::Standby, ShardState::Unavailable).await;
        site.demote().await.unwrap_err();
        assert_eq!(site.endings(), [(Ending::Cancel, ShardState::Unavailable)], "{subject:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_demotion_is_cancelled_if_the_standby_is_down() {
    for subject in SUBJECTS {
        let site = Site::without_partner(subject, SiteRole::Demoting, ShardState::WriteStuck);
        site.cluster.lock().until_ms = site.replicator.now_ms() + 20_000;
        site.demote().await.unwrap_err();
        assert_eq!(site.endings().first(), Some(&(Ending::Cancel, ShardState::WriteStuck)), "{subject:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_may_repeat_its_write_if_a_superseded_primary_is_not_fenced_in_time() {
    let site = Site::start(Subject::Bucket, SiteRole::Primary, SiteRole::Primary, ShardState::Unavailable).await;
    let bucket = site.cluster.lock().bucket();
    let error = site.replicator.fence_if_superseded(&bucket, Duration::ZERO).await.unwrap_err();
    assert_eq!(s3s::S3Error::from(error).status_code(), Some(http::StatusCode::SERVICE_UNAVAILABLE));
}

#[tokio::test(start_paused = true)]
async fn a_demotion_is_cancelled_at_its_deadline() {
    for subject in SUBJECTS {
        let site = Site::start(subject, SiteRole::Demoting, SiteRole::Standby, ShardState::WriteStuck).await;
        site.cluster.lock().until_ms = site.replicator.now_ms() + 20_000;
        let error = site.demote().await.unwrap_err();
        assert!(error.contains("the backlog was not sent"), "{subject:?}: {error}");
        assert_eq!(site.endings(), [(Ending::Cancel, ShardState::WriteStuck)], "{subject:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_shard_gets_the_new_role_although_the_response_to_the_switch_is_lost() {
    for subject in SUBJECTS {
        let site = Site::start(subject, SiteRole::Demoting, SiteRole::Standby, ShardState::WriteSent).await;
        site.cluster.lock().loses_end = true;
        let outcome = site.demote().await;
        assert!(matches!(outcome, Ok(DemotionOutcome::Switched { .. })), "{subject:?}: {outcome:?}");
        assert_ne!(site.shard(), ShardState::Outdated, "{subject:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_is_reported_only_when_every_shard_has_that_role() {
    for subject in SUBJECTS {
        // In the second case, a concurrent command ends the switch between two reads.
        for role in [SiteRole::Standby, SiteRole::Demoting] {
            let site = Site::start(subject, role, SiteRole::Standby, ShardState::Outdated).await;
            site.cluster.lock().next_role = Some(SiteRole::Standby);
            assert_eq!(site.demote().await, Ok(DemotionOutcome::AlreadyStandby), "{subject:?}, {role}");
            assert_ne!(site.shard(), ShardState::Outdated, "{subject:?}, {role}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_promotion_waits_until_every_shard_takes_writes() {
    let site = Site::start(Subject::Bucket, SiteRole::Primary, SiteRole::Standby, ShardState::Outdated).await;
    let promotion = site.replicator.promote(&name(), false).await.unwrap();
    assert_eq!((promotion.outcome, promotion.warning), (PromotionOutcome::AlreadyPrimary, None));
    assert_ne!(site.shard(), ShardState::Outdated);

    let site = Site::start(Subject::Site, SiteRole::Primary, SiteRole::Standby, ShardState::Outdated).await;
    let promotion = site.whole().promote(false).await.unwrap();
    assert_eq!((promotion.outcome, promotion.warning), (PromotionOutcome::AlreadyPrimary, None));
    assert_ne!(site.shard(), ShardState::Outdated);
}

#[tokio::test(start_paused = true)]
async fn a_demotion_that_is_repeated_after_an_outage_closes_the_circuit_breaker() {
    let mut site = Site::without_partner(Subject::Bucket, SiteRole::Demoting, ShardState::WriteSent);
    let (bucket, link) = site.replicator.paired_now(&name()).await.unwrap();
    let partner = site.replicator.partner(&bucket, &link.other).await.unwrap();
    let is_open = async || {
        let failure = partner.call(PartnerCall::Probe).await.err().map(|error| error.to_string());
        failure.is_some_and(|failure| failure.contains(&RemoteError::BreakerOpen.to_string()))
    };
    for _ in 0..5 {
        assert!(!is_open().await);
    }
    let opened = Instant::now();
    site.demote().await.unwrap_err();
    site.start_partner(SiteRole::Standby).await;
    assert!(is_open().await, "a probe that fails leaves it open");
    let outcome = site.demote().await.unwrap();
    assert!(matches!(outcome, DemotionOutcome::Switched { .. }), "{outcome:?}");
    assert!(opened.elapsed() < Duration::from_secs(1), "the cooldown has not ended");
}

#[tokio::test(start_paused = true)]
async fn a_rejoin_names_the_write_of_a_shard_that_was_not_fenced() {
    let site = Site::start(Subject::Bucket, SiteRole::Fenced, SiteRole::Primary, ShardState::Outdated).await;
    let demotion = site.demote_bucket().await.unwrap();
    let named: Vec<_> = demotion.named.iter().map(|version| (version.record.key.as_str(), version.kind)).collect();
    assert_eq!((demotion.outcome, named), (DemotionOutcome::Diverged, vec![("late", DivergenceKind::OnlyHere)]));
    assert!(site.endings().is_empty(), "the bucket stays fenced");
}

#[tokio::test(start_paused = true)]
async fn a_rejoin_fails_if_a_shard_cannot_be_fenced() {
    let site = Site::start(Subject::Bucket, SiteRole::Fenced, SiteRole::Primary, ShardState::Unavailable).await;
    let error = site.demote_bucket().await.unwrap_err();
    assert!(matches!(error, ControlError::Route(_)), "{error}");
    assert!(site.endings().is_empty(), "the bucket stays fenced");
}

#[tokio::test(start_paused = true)]
async fn no_write_is_paused_if_the_standby_fails_its_rehearsal() {
    // The fake cluster panics at the beginning of a demotion.
    let site = Site::start(Subject::Bucket, SiteRole::Primary, SiteRole::Standby, ShardState::WriteSent).await;
    let error = site.demote().await.unwrap_err();
    assert!(error.contains(NO_WAY_BACK), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_preview_of_a_resumption_goes_on_to_the_backlog_after_the_last_key() {
    let site = Site::without_partner(Subject::Bucket, SiteRole::Suspended, ShardState::WriteStuck);
    let bucket = site.replicator.router().bucket_now(&name()).await.unwrap();
    let to = ReplicationLink::of(&bucket).unwrap().other;
    let page = Box::pin(site.replicator.overwrites(&bucket, &to, Some("last".to_owned()))).await.unwrap();
    assert!(page.next.as_ref().is_some_and(|next| next.contains("backlog")), "{page:?}");
}
