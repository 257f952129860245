//! Two sites of one real node each. No job sends the settings, so a test decides when they travel, and can leave a
//! command at any of its steps.

use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_sync::feed::delivery::Delivery;
use holdfast_gateway_sync::replication::control::{DemotionOutcome, OnDivergence, PromotionOutcome};
use holdfast_gateway_sync::replication::job::ReplicationJob;
use holdfast_gateway_sync::site::{ScopeOutcome, SiteError, SiteReplicator, SiteStart, status};
use holdfast_test_node::{BUCKET, TestNode, store};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange, User};
use holdfast_wire::remote::{self, Remote};
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::seam::OsRandom;
use holdfast_wire::site::{
    BucketTransfer, NAMED_HOLDS_MAX, PagedAdoption, SITE_USER, SiteChange, SiteConfirmation, SiteLink, SiteScope,
};
use tokio::time::{sleep, timeout};

use super::*;
use crate::assembly::{AssembledGateway, GatewaySettings, assemble};
use crate::auth::access::AccessChecker;
use crate::auth::directory::KEYS;
use crate::auth::keyring::{IdentityPoll, IdentitySource, Keyring};
use crate::auth::rights::{Requester, Rights};
use crate::call::{Call, CallerIdentity, ClientOrigin, Intent, ObjectName, SignedHead};
use crate::guard::request_id::RequestIds;

const PARTNER: &str = "partner";
const SITE_KEY: (&str, &str) = ("AKSITE", "the-secret-of-both-sites");
const USER_KEY: &str = "AKANN";
const USER_SECRET: &str = "the-secret-of-ann";

struct Site {
    node: TestNode,
    router: Router,
    secret: ClusterSecret,
    parts: AssembledGateway,
    control: SiteReplicator,
}

impl Site {
    async fn start(name: &str) -> Self {
        let (node, seams, secret) = (TestNode::start().await, Seams::real(), ClusterSecret::new(name));
        let (router, listener) = (node.router(), config(Limits::default()));
        let (workers, mut settings) = (listener.workers.clone(), GatewaySettings::new(listener, &seams));
        settings.secret = secret.clone();
        settings.identities = Some(Arc::new(router.clone()));
        let parts = assemble(settings, router.clone(), seams.clone()).await.unwrap();
        let (targets, replicator) = (parts.service.targets().cloned().unwrap(), parts.service.replicator().unwrap());
        let counters = parts.metrics.deliveries().clone();
        workers.spawn(Delivery::new(router.clone(), targets, replicator, String::new(), counters, seams).worker());
        Self { control: parts.service.site_replicator().unwrap(), node, router, secret, parts }
    }

    /// Adds the remote, and the site key, which has no policy.
    async fn connect(&self, other: &Self) {
        let user = IdentityChange::User(SITE_USER.to_owned(), Some(User { enabled: true, policies: [].into() }));
        self.node.change_identities(vec![user, self.new_key(SITE_USER, SITE_KEY)]).await;
        let endpoint = format!("http://{}", other.parts.server.local_addr());
        let context = Remote::context(PARTNER, &endpoint);
        let sealed = Seal::new(&self.secret, remote::KEYS).seal(&OsRandom, &context, SITE_KEY.1.as_bytes());
        let (region, access_key) = ("us-east-1".to_owned(), SITE_KEY.0.to_owned());
        self.node.set_remote(PARTNER, Remote { endpoint, region, access_key, sealed, ..store() }).await;
    }

    fn new_key(&self, user: &str, (id, secret): (&str, &str)) -> IdentityChange {
        let sealed = Seal::new(&self.secret, KEYS).seal(&OsRandom, id.as_bytes(), secret.as_bytes());
        let key = AccessKey { user: user.to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        IdentityChange::Key(id.to_owned(), Some(key))
    }

    /// Creates the user `ann`, who may do everything.
    async fn add_user(&self) {
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;
        let changes = vec![
            IdentityChange::Policy("all".to_owned(), Some(policy.to_owned())),
            IdentityChange::User("ann".to_owned(), Some(User { enabled: true, policies: ["all".to_owned()].into() })),
            self.new_key("ann", (USER_KEY, USER_SECRET)),
        ];
        self.node.change_identities(changes).await;
    }

    async fn link(&self) -> SiteLink {
        self.router.site().await.unwrap().unwrap()
    }

    async fn send(&self, (key, secret): (&str, &str), method: &str, target: &str) -> Response {
        self.parts.keyring.refresh().await;
        let address = self.parts.server.local_addr().to_string();
        let request = Request::new(method, target, &address);
        let request = Request { access_key: key.to_owned(), secret_key: secret.to_owned(), ..request };
        let mut connection = Connection::open(&address).await;
        connection.write(&request.sign().bytes()).await;
        connection.response(false).await.unwrap()
    }

    async fn as_root(&self, method: &str, target: &str) -> u16 {
        self.send((ACCESS_KEY, SECRET_KEY), method, target).await.status
    }

    async fn as_user(&self, method: &str, target: &str) -> u16 {
        self.send((USER_KEY, USER_SECRET), method, target).await.status
    }

    /// A repeated promotion sends the settings.
    async fn send_settings(&self) {
        let promotion = self.control.promote(false).await.unwrap();
        assert_eq!((promotion.outcome, promotion.warning), (PromotionOutcome::AlreadyPrimary, None));
    }
}

async fn eventually(what: &str, is_so: impl AsyncFn() -> bool) {
    let polling = async {
        while !is_so().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(30), polling).await.expect(what);
}

fn start_request(excluded: &[&str]) -> SiteStart {
    let scope = SiteScope { excluded: excluded.iter().map(|name| name.to_string()).collect(), ..SiteScope::default() };
    SiteStart { remote: PARTNER.to_owned(), key: SITE_KEY.0.to_owned(), scope, ..SiteStart::default() }
}

/// East has the user `ann`, and west waits for it.
async fn accepted() -> (Site, Site) {
    let (east, west) = (Site::start("east").await, Site::start("west").await);
    east.connect(&west).await;
    west.connect(&east).await;
    east.add_user().await;
    west.control.accept(PARTNER, SITE_KEY.0).await.unwrap();
    (east, west)
}

/// Both sites have `ann` and her bucket `photos`.
async fn paired() -> (Site, Site) {
    let (east, west) = accepted().await;
    let started = east.control.start(&start_request(&[BUCKET])).await.unwrap();
    assert_eq!((started.outcome, started.conflicts, started.warning), (ScopeOutcome::Done, vec![], None));
    assert_eq!(east.as_user("PUT", "/photos").await, 200);
    east.send_settings().await;
    (east, west)
}

#[tokio::test]
async fn a_conflict_changes_nothing_and_only_the_site_key_may_call() {
    let (east, west) = accepted().await;
    let refused = east.control.start(&start_request(&[])).await.unwrap();
    assert_eq!(refused.outcome, ScopeOutcome::Refused);
    assert!(
        matches!(&refused.conflicts[..], [only] if only.starts_with(r#"bucket "bucket" exists at both"#)),
        "{refused:?}"
    );
    assert!(east.router.site().await.unwrap().is_none() && west.link().await.is_waiting());
    assert_eq!((west.as_user("GET", "/").await, east.as_root("POST", "/?site=").await), (403, 403));

    for outcome in [ScopeOutcome::Done, ScopeOutcome::Already] {
        assert_eq!(east.control.start(&start_request(&[BUCKET])).await.unwrap().outcome, outcome);
    }
    assert_eq!((west.as_user("GET", "/").await, west.as_user("POST", "/?site=").await), (200, 403));
    assert_eq!(west.as_root("POST", "/?site=").await, 403);
    assert_eq!(west.send(SITE_KEY, "POST", "/?site=").await.code(), "InvalidSiteRequest");
    assert_eq!(west.send(SITE_KEY, "POST", "/bucket?replica=").await.status, 403, "the bucket is excluded");
}

#[tokio::test]
async fn a_start_that_outlasts_its_request_to_the_root_group_succeeds() {
    let (east, west) = accepted().await;
    east.node.stall_site_starts();

    let started = east.control.start(&start_request(&[BUCKET])).await.unwrap();
    assert_eq!((started.outcome, started.warning), (ScopeOutcome::Done, None));
    assert!(!west.link().await.is_waiting());
}

#[tokio::test]
async fn after_the_first_snapshot_only_changes_travel_unless_they_meet_a_local_key() {
    let (east, west) = paired().await;
    let user = |name: &str| {
        IdentityChange::User(name.to_owned(), Some(User { enabled: true, policies: ["all".to_owned()].into() }))
    };
    // A whole snapshot would repair this key, so the damage shows that none has arrived.
    let expect = west.router.current_identities().await.unwrap().version;
    west.router.change_site(SiteChange::Reseal { expect, sealed: vec![(USER_KEY.to_owned(), vec![0])] }).await.unwrap();
    let bob = ("AKBOB", "the-secret-of-bob");
    for (changes, status) in
        [(vec![user("bob"), east.new_key("bob", bob)], 200), (vec![IdentityChange::User("bob".to_owned(), None)], 403)]
    {
        east.node.change_identities(changes).await;
        east.send_settings().await;
        assert_eq!((west.send(bob, "GET", "/").await.status, west.as_user("GET", "/").await), (status, 403));
    }

    west.node.change_identities(vec![west.new_key(SITE_USER, bob)]).await;
    east.node.change_identities(vec![east.new_key("ann", bob)]).await;
    east.control.promote(false).await.unwrap();
    assert_eq!(Vec::from_iter(west.link().await.skipped_keys), [bob.0]);
    assert_eq!(west.as_user("GET", "/").await, 200);
}

#[tokio::test]
async fn an_object_waits_for_the_settings_that_preceded_it() {
    let (east, west) = paired().await;
    east.node.change_identities(vec![IdentityChange::Key(USER_KEY.to_owned(), None)]).await;
    // Senders give up at once while the job reports an error.
    let mut job = east.link().await.job;
    (job.revision, job.error) = (job.revision + 1, Some("down".to_owned()));
    east.router.change_site(SiteChange::Save(job)).await.unwrap();
    assert_eq!(east.as_root("PUT", "/photos/secret").await, 200);
    let error = async || status(&east.router, 0).await.unwrap().unwrap().members[0].error.clone();
    eventually("the sender waits", async || error().await.is_some_and(|error| error.contains("current settings")))
        .await;
    assert_eq!(west.as_user("GET", "/photos/secret").await, 404);

    east.send_settings().await;
    eventually("the object arrives", async || west.as_root("GET", "/photos/secret").await == 200).await;
    assert_eq!(west.as_user("GET", "/photos/secret").await, 403);
}

#[tokio::test]
async fn a_grant_does_not_expose_an_object_whose_delete_is_on_its_way() {
    let (east, west) = paired().await;
    assert_eq!((east.as_user("PUT", "/quiet").await, east.as_root("PUT", "/photos/secret").await), (200, 200));
    east.send_settings().await;
    eventually("the object arrives", async || west.as_root("GET", "/photos/secret").await == 200).await;

    // The senders wait for these settings, so the delete is in the backlog when they are read.
    let (bob, all) = (("AKBOB", "the-secret-of-bob"), ["all".to_owned()].into());
    let user = IdentityChange::User("bob".to_owned(), Some(User { enabled: true, policies: all }));
    east.node.change_identities(vec![user, east.new_key("bob", bob)]).await;
    assert_eq!(east.as_root("DELETE", "/photos/secret").await, 204);
    let mut snapshot = east.router.site_settings().await.unwrap().snapshot(0).unwrap();
    east.send_settings().await;
    assert_ne!(west.send(bob, "GET", "/photos/secret").await.status, 200);
    let is_released = async || {
        east.send_settings().await;
        west.send(bob, "GET", "/photos/secret").await.status == 404
    };
    eventually("the hold ends", is_released).await;

    // A hold that nothing ends.
    snapshot.identities = west.link().await.scope.shared(&west.router.site_settings().await.unwrap().identities);
    let adoption = west.router.site_settings().await.unwrap().plan(&snapshot).adoption;
    let behind = [("photos".parse().unwrap(), u64::MAX)].into();
    let transfer = BucketTransfer { base: Some(snapshot.version), ..BucketTransfer::default() };
    let paged = PagedAdoption { adoption, transfer, behind, grants: true };
    west.router.change_site(SiteChange::AdoptPages(Box::new(paged))).await.unwrap();
    assert_eq!((west.as_user("GET", "/photos").await, west.as_user("GET", "/photos/secret").await), (503, 503));
    assert_eq!((west.as_root("GET", "/photos").await, west.as_user("GET", "/quiet").await), (200, 200));
    east.send_settings().await;
    assert!(east.link().await.lag_ms(0) > 0);
}

#[tokio::test]
async fn a_later_holder_of_a_name_inherits_no_grant_at_the_standby() {
    let (east, west) = paired().await;
    let ann = || IdentityChange::User("ann".to_owned(), Some(User { enabled: true, policies: [].into() }));
    east.node.change_identities(vec![ann()]).await;
    east.send_settings().await;
    let grant = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/ann"},
        "Action":"s3:ListBucket","Resource":"arn:aws:s3:::bucket"}}"#;
    let change = BucketChange::Document(Document::Policy, Some(grant.to_owned()));
    west.router.change_bucket(BUCKET.parse().unwrap(), change).await.unwrap();
    eventually("the grant works", async || west.as_user("GET", "/bucket").await == 200).await;

    let mut changes = records::mark_removed(&east.router.site_settings().await.unwrap().identities, "ann");
    changes.extend([IdentityChange::User("ann".to_owned(), None), ann(), east.new_key("ann", (USER_KEY, USER_SECRET))]);
    east.node.change_identities(changes).await;
    east.send_settings().await;
    assert_eq!(west.send((USER_KEY, USER_SECRET), "GET", "/bucket").await.code(), "AccessDenied");
}

#[tokio::test]
async fn a_switch_that_was_interrupted_at_both_sites_is_repeated_without_loss() {
    let (east, west) = paired().await;
    assert_eq!(east.as_user("PUT", "/photos/last").await, 200);
    assert!(matches!(west.control.promote(false).await, Err(SiteError::NeedsForce(_))));
    east.router.change_site(SiteChange::BeginDemote).await.unwrap();
    assert!(matches!(west.control.promote(false).await, Err(SiteError::StillDemoting)));
    let outcome = east.control.demote(OnDivergence::Report).await.unwrap().outcome;
    assert!(matches!(outcome, DemotionOutcome::Switched { .. }), "{outcome:?}");
    assert_eq!(east.control.demote(OnDivergence::Report).await.unwrap().outcome, DemotionOutcome::AlreadyStandby);

    let grant = SiteChange::Grant { to: west.router.cluster().unwrap(), era: Era(1) };
    east.router.change_site(grant).await.unwrap();
    let promotion = west.control.promote(false).await.unwrap();
    assert_eq!((promotion.outcome, promotion.era, promotion.warning), (PromotionOutcome::Planned, Era(3), None));
    assert_eq!((west.as_user("GET", "/photos/last").await, west.as_user("PUT", "/photos/next").await), (200, 200));
    assert_eq!(east.as_user("PUT", "/photos/late").await, 403);

    let outcome = west.control.demote(OnDivergence::Report).await.unwrap().outcome;
    assert!(matches!(outcome, DemotionOutcome::Switched { .. }), "{outcome:?}");
    assert_eq!(east.control.promote(false).await.unwrap().outcome, PromotionOutcome::Planned);
    assert_eq!(east.as_user("GET", "/photos/next").await, 200);
}

#[tokio::test]
async fn a_superseded_primary_rejoins_only_after_its_losses_are_named() {
    let (east, west) = paired().await;
    east.node.change_identities(vec![IdentityChange::Key(USER_KEY.to_owned(), None)]).await;
    assert_eq!(east.as_root("PUT", "/photos/unsent").await, 200);
    let facts = west.control.promotion_facts().await.unwrap();
    assert!(facts.settings_ms.is_some() && !facts.is_handed_over && facts.buckets == 1, "{facts:?}");
    assert_eq!(west.control.promote(true).await.unwrap().outcome, PromotionOutcome::Forced);
    assert_eq!(east.link().await.role, SiteRole::Fenced);

    let report = east.control.demote(OnDivergence::Report).await.unwrap();
    let differences: Vec<_> = report.differences.iter().map(ToString::to_string).collect();
    assert_eq!(differences, [r#"key "AKANN" exists only at the primary site"#]);
    let [(bucket, versions)] = &report.buckets[..] else { panic!("{report:?}") };
    assert_eq!((bucket.as_str(), versions.named[0].record.key.as_str()), ("photos", "unsent"));
    assert_eq!((report.outcome, east.link().await.role), (DemotionOutcome::Diverged, SiteRole::Fenced));

    let kept = east.control.demote(OnDivergence::KeepIn("kept".parse().unwrap())).await.unwrap();
    assert_eq!((kept.outcome, east.link().await.role), (DemotionOutcome::Rejoined, SiteRole::Standby));
    assert_eq!((east.as_root("GET", "/kept-photos/unsent").await, east.as_user("GET", "/").await), (200, 200));
    west.send_settings().await;
}

#[tokio::test]
async fn a_gateway_with_an_outdated_link_serves_no_held_bucket() {
    let (east, west) = paired().await;
    // No worker refreshes these keyrings, so each keeps the link that it has last seen.
    let new_keyring = || {
        let source: Arc<dyn IdentitySource> = Arc::new(east.router.clone());
        Arc::new(Keyring::new(east.parts.keyring.root().clone(), &east.secret, Seams::real().clock, Some(source)))
    };
    let [unpaired, primary, fenced] = [(); 3].map(|()| new_keyring());
    primary.refresh().await;
    west.control.promote(true).await.unwrap();
    fenced.refresh().await;
    let public = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*",
        "Resource":["arn:aws:s3:::photos","arn:aws:s3:::photos/*"]}}"#;
    for (document, text) in [(Document::PublicAccessBlock, None), (Document::Policy, Some(public.to_owned()))] {
        west.router.change_bucket("photos".parse().unwrap(), BucketChange::Document(document, text)).await.unwrap();
    }
    assert_eq!(east.control.demote(OnDivergence::Accept).await.unwrap().outcome, DemotionOutcome::Rejoined);

    for keyring in [unpaired, primary, fenced] {
        let access = AccessChecker::new(keyring, Some(Arc::new(east.router.clone())), String::new());
        let head = http::Request::get("/photos/secret").body(()).unwrap().into_parts().0;
        let origin = ClientOrigin { address: [127, 0, 0, 1].into(), secure: false };
        let call = Call::new(RequestIds::new(&OsRandom).next(), Operation::GetObject, origin, SignedHead::of(&head));
        access.admit(&call, None, ("photos", "secret")).await.unwrap();
        let intent = Intent { target: ObjectName::new("photos", "secret"), ..Intent::default() };
        let refusal = access.authorize(&call, intent).await.map(drop).unwrap_err();
        assert!(refusal.message().is_some_and(|text| text.contains("standby")), "{refusal}");
    }
}

#[tokio::test]
async fn a_rejoining_site_holds_its_buckets_although_no_rule_has_changed() {
    let (east, west) = paired().await;
    west.control.promote(true).await.unwrap();
    assert_eq!(east.control.demote(OnDivergence::Report).await.unwrap().outcome, DemotionOutcome::Rejoined);
    assert_eq!(east.as_user("GET", "/photos").await, 503);
    assert_eq!(east.control.promotion_facts().await.unwrap().held, ["photos".parse().unwrap()]);
}

/// A site at which the holds of other buckets fill the list that gateways poll.
struct Crowded(Router);

#[async_trait::async_trait]
impl IdentitySource for Crowded {
    async fn poll(&self, known: &Identities, site: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let (newer, link) = IdentitySource::poll(&self.0, known, site).await?;
        let held = (0..=NAMED_HOLDS_MAX).map(|number| (format!("other-{number}").parse().unwrap(), 1));
        Ok((newer, link.map(|link| link.with_holds(held.collect()))))
    }
}

#[tokio::test]
async fn the_root_group_decides_on_a_bucket_that_an_abridged_list_of_holds_lacks() {
    let (east, west) = paired().await;
    west.control.promote(true).await.unwrap();
    assert_eq!(east.control.demote(OnDivergence::Report).await.unwrap().outcome, DemotionOutcome::Rejoined);

    let source: Arc<dyn IdentitySource> = Arc::new(Crowded(east.router.clone()));
    let keyring = Keyring::new(east.parts.keyring.root().clone(), &east.secret, Seams::real().clock, Some(source));
    let rights = Rights::new(Arc::new(keyring), Arc::new(east.router.clone()), String::new());
    let who = CallerIdentity::Anonymous;
    let headers = http::HeaderMap::new();
    let origin = ClientOrigin { address: [127, 0, 0, 1].into(), secure: false };
    let asker = Requester { who: &who, origin, headers: &headers };
    assert!(rights.is_withheld(asker, "photos").await);

    let from = west.router.cluster().unwrap();
    let complete_ms = [("photos".parse().unwrap(), u64::MAX)].into();
    east.router.change_site(SiteChange::Release { from, complete_ms }).await.unwrap();
    assert!(!rights.is_withheld(asker, "photos").await);
}

/// Checks that west holds `photos` although east has no backlog, and that a pass ends the hold.
async fn assert_held_until_a_pass(east: &Site, west: &Site) {
    east.send_settings().await;
    assert_eq!(west.as_user("GET", "/photos").await, 503);

    let job = ReplicationJob::new(east.parts.service.replicator().unwrap());
    let workers = config(Limits::default()).workers;
    workers.spawn(job.worker(Seams::real()));
    let is_released = async || {
        east.send_settings().await;
        west.as_user("GET", "/photos").await == 200
    };
    eventually("the hold ends", is_released).await;
}

#[tokio::test]
async fn a_standby_that_was_fenced_is_held_until_a_pass() {
    let (east, west) = paired().await;
    west.router.change_site(SiteChange::Fence).await.unwrap();
    assert_eq!(west.control.demote(OnDivergence::Accept).await.unwrap().outcome, DemotionOutcome::Rejoined);
    assert_held_until_a_pass(&east, &west).await;
}

#[tokio::test]
async fn a_standby_that_has_lost_a_grant_is_held_until_a_pass() {
    let (east, west) = paired().await;
    let user = User { enabled: true, policies: ["all".to_owned()].into() };
    east.node.change_identities(vec![IdentityChange::User("bob".to_owned(), Some(user))]).await;

    // East has a confirmation of settings that west lacks, as after a rollback of west.
    let standby = west.router.cluster().unwrap();
    let version = east.link().await.version();
    let confirmation = SiteConfirmation { standby, version, read_ms: 0, partners: Vec::new() };
    east.router.change_site(SiteChange::Confirm(confirmation)).await.unwrap();
    assert_held_until_a_pass(&east, &west).await;
}
