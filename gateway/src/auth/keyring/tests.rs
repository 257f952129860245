use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::identity::{AccessKey, IdentityChange, User};
use holdfast_wire::seam::OsRandom;
use parking_lot::Mutex;

use super::*;
use crate::auth::session::SessionClaims;
use crate::call::Provenance;

struct At(AtomicU64);

impl Clock for At {
    fn unix_millis(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
struct Known(Mutex<(Identities, bool)>);

#[async_trait::async_trait]
impl IdentitySource for Known {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let state = self.0.lock();
        if state.1 {
            return Err(RouteError::SlowDown("silent".to_owned()));
        }
        Ok(((state.0.version > known.version).then(|| state.0.clone()), None))
    }
}

impl Known {
    fn change(&self, changes: Vec<IdentityChange>) {
        let mut state = self.0.lock();
        let next = state.0.change(changes).unwrap();
        state.0 = Identities { version: state.0.version + 1, ..next };
    }
}

fn ring() -> (Arc<Keyring>, Arc<Known>, Arc<At>) {
    let (known, clock) = (Arc::new(Known::default()), Arc::new(At(AtomicU64::new(1000))));
    let root = RootKey::new("AKROOT", SigningSecret::new("root-secret")).unwrap();
    let ring = Keyring::new(root, &ClusterSecret::new("secret"), clock.clone(), Some(known.clone()));
    (Arc::new(ring), known, clock)
}

fn key(enabled: bool, expires_ms: Option<u64>) -> IdentityChange {
    let sealed = Seal::new(&ClusterSecret::new("secret"), KEYS).seal(&OsRandom, b"AKANN", b"ann-secret");
    let key = AccessKey { user: "ann".into(), sealed, enabled, expires_ms, created_ms: 0 };
    IdentityChange::Key("AKANN".into(), Some(key))
}

fn ann(enabled: bool) -> IdentityChange {
    IdentityChange::User("ann".into(), Some(User { enabled, policies: BTreeSet::new() }))
}

#[test]
fn keys_and_sessions_outlive_a_change_of_the_secret() {
    let root = RootKey::new("AKROOT", SigningSecret::new("root-secret")).unwrap();
    let secret = |own: &str, other: Option<&str>| ClusterSecret::new(own).or(other);
    let claims =
        SessionClaims { role: "app".into(), session: "s".into(), expires_ms: u64::MAX, ..SessionClaims::default() };
    let before = SessionIssuer::new(&secret("old", None));
    for step in [secret("old", Some("new")), secret("new", Some("old"))] {
        let during = SessionIssuer::new(&step);
        let session = before.issue(&OsRandom, &claims);
        assert_eq!(during.secret(&session.access_key).expose(), session.secret.expose());
        let known = IdentityDirectory::new(&Identities::default(), &Seal::new(&step, KEYS), &root);
        let refused = during.identify(&session.access_key, Some(&session.token), &known, 0).unwrap_err();
        assert_eq!(refused.code().as_str(), "AccessDenied", "the token is read; there is no such role");
        let IdentityChange::Key(_, Some(key)) = key(true, None) else { unreachable!() };
        assert!(Seal::new(&step, KEYS).open(b"AKANN", &key.sealed).is_err(), "a third secret is none of both");
    }
    let after = SessionIssuer::new(&secret("new", None));
    let session = before.issue(&OsRandom, &claims);
    assert_ne!(after.secret(&session.access_key).expose(), session.secret.expose());
}

async fn code(ring: &Arc<Keyring>, access_key: &str) -> String {
    match SecretProvider(ring.clone()).get_secret_key(access_key).await {
        Ok(secret) => secret.expose().to_owned(),
        Err(error) => error.code().as_str().to_owned(),
    }
}

#[tokio::test(start_paused = true)]
async fn keys_work_while_they_are_enabled_and_not_expired() {
    let (ring, known, clock) = ring();
    assert_eq!(code(&ring, "AKROOT").await, "root-secret");
    assert_eq!(code(&ring, "AKANN").await, "InvalidAccessKeyId");
    known.change(vec![ann(true), key(true, None)]);
    let began = Instant::now();
    assert_eq!(code(&ring, "AKANN").await, "ann-secret", "a new key works at once, whoever was asked about before");
    assert!(began.elapsed() <= RETRY_DELAY);
    let who = ring.identify("AKANN", None).await.unwrap();
    assert_eq!((who.owner().as_deref(), who.is_root()), (Some("ann"), false));
    assert_eq!(ring.identify("AKANN", Some("token")).await.unwrap_err().code(), &S3ErrorCode::InvalidToken);
    for (change, works) in
        [(key(false, None), false), (key(true, Some(2000)), true), (ann(false), false), (ann(true), true)]
    {
        known.change(vec![change]);
        ring.refresh().await;
        assert_eq!(code(&ring, "AKANN").await == "ann-secret", works);
        assert_eq!(ring.identify("AKANN", None).await.is_ok(), works);
    }
    clock.0.store(2000, Ordering::Relaxed);
    assert_eq!(code(&ring, "AKANN").await, "InvalidAccessKeyId", "expired");
    known.change(vec![IdentityChange::User("ann".into(), None)]);
    ring.refresh().await;
    assert_eq!(code(&ring, "AKANN").await, "InvalidAccessKeyId");
}

#[tokio::test(start_paused = true)]
async fn keys_that_do_not_work_take_as_long_as_keys_that_are_not_there() {
    let (ring, known, _) = ring();
    let took = async |access_key: &str| {
        ring.refresh().await;
        let began = Instant::now();
        assert_eq!(code(&ring, access_key).await, "InvalidAccessKeyId");
        began.elapsed()
    };
    let stranger = took("AKNOBODY").await;
    for key in [key(false, None), key(true, Some(1))] {
        known.change(vec![ann(true), key]);
        assert_eq!(took("AKANN").await, stranger);
    }
    // The key is enabled, but the copy has not been refreshed since.
    known.change(vec![key(true, None)]);
    assert_eq!(code(&ring, "AKANN").await, "ann-secret", "it works at once");
}

#[tokio::test(start_paused = true)]
async fn requests_with_unknown_keys_that_wait_for_a_thread_do_not_delay_a_revocation() {
    let (ring, known, _) = ring();
    known.change(vec![ann(true), key(true, None)]);
    ring.refresh().await;
    let mut flood = [(); 3].map(|()| Box::pin(code(&ring, "AKNOBODY")));
    for request in &mut flood {
        assert!(futures::poll!(request.as_mut()).is_pending());
    }

    // All are due during a slow refresh, and then only the first gets a thread.
    let slow_refresh = ring.refreshing.lock().await;
    tokio::time::advance(2 * RETRY_DELAY).await;
    for request in &mut flood {
        assert!(futures::poll!(request.as_mut()).is_pending());
    }
    drop(slow_refresh);
    assert_eq!(flood[0].as_mut().await, "InvalidAccessKeyId");

    known.change(vec![key(false, None)]);
    tokio::time::timeout(CONFIRM_INTERVAL, ring.refresh()).await.expect("the flood is not ahead of the refresh");
    assert_eq!(code(&ring, "AKANN").await, "InvalidAccessKeyId");
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_cannot_be_confirmed_lets_only_the_root_key_in() {
    let (ring, known, _) = ring();
    known.change(vec![ann(true), key(true, None)]);
    ring.refresh().await;
    known.0.lock().1 = true;
    tokio::time::advance(STALE_AFTER / 2).await;
    assert_eq!(code(&ring, "AKANN").await, "ann-secret");
    tokio::time::advance(STALE_AFTER).await;
    assert_eq!(code(&ring, "AKANN").await, "SlowDown");
    assert_eq!(code(&ring, "AKROOT").await, "root-secret");
    known.0.lock().1 = false;
    assert_eq!(code(&ring, "AKANN").await, "ann-secret");
}

#[tokio::test(start_paused = true)]
async fn sessions_need_their_own_token_and_their_role() {
    let (ring, known, clock) = ring();
    let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
    let role = holdfast_wire::identity::Role { trust: trust.into(), policies: BTreeSet::new(), session_max_s: 3600 };
    known.change(vec![IdentityChange::Role("r".into(), Some(role))]);
    ring.refresh().await;
    let claims = |session: &str| SessionClaims {
        role: "r".into(),
        session: session.into(),
        expires_ms: 5000,
        ..SessionClaims::default()
    };
    let (one, two) =
        (ring.sessions().issue(&OsRandom, &claims("one")), ring.sessions().issue(&OsRandom, &claims("two")));
    assert_eq!(code(&ring, &one.access_key).await, one.secret.expose());
    let who = ring.identify(&one.access_key, Some(&one.token)).await.unwrap();
    assert_eq!(who.arn(), "arn:aws:sts::000000000000:assumed-role/r/one");
    let refused = async |token| ring.identify(&one.access_key, token).await.unwrap_err().code().as_str().to_owned();
    assert_eq!(refused(None).await, "InvalidAccessKeyId");
    assert_eq!(refused(Some(&two.token)).await, "InvalidToken");
    assert_eq!(refused(Some("nonsense")).await, "InvalidToken");
    clock.0.store(5000, Ordering::Relaxed);
    assert_eq!(refused(Some(&one.token)).await, "ExpiredToken");
    clock.0.store(0, Ordering::Relaxed);
    known.change(vec![IdentityChange::Role("r".into(), None)]);
    ring.refresh().await;
    assert_eq!(refused(Some(&one.token)).await, "AccessDenied");
}

fn role(name: &str) -> IdentityChange {
    let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
    let role = holdfast_wire::identity::Role { trust: trust.into(), policies: BTreeSet::new(), session_max_s: 3600 };
    IdentityChange::Role(name.into(), Some(role))
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_for_good_with_its_role_its_user_or_an_earlier_role_of_its_chain() {
    let removals = [
        ("role/last", IdentityChange::Role("last".into(), None), role("last")),
        ("role/first", IdentityChange::Role("first".into(), None), role("first")),
        ("ann", IdentityChange::User("ann".into(), None), ann(true)),
    ];
    for (name, removal, recreation) in removals {
        let (ring, known, _) = ring();
        known.change(vec![ann(true), role("first"), role("last")]);
        ring.refresh().await;
        let issue = || {
            let (user, roles) = (Some("ann".to_owned()), vec!["first".to_owned()]);
            let provenance = Provenance { version: ring.directory().version, user, roles, ..Provenance::default() };
            let claims =
                SessionClaims { role: "last".into(), expires_ms: 5000, provenance, ..SessionClaims::default() };
            ring.sessions().issue(&OsRandom, &claims)
        };
        let old = issue();
        assert!(ring.identify(&old.access_key, Some(&old.token)).await.is_ok(), "{name}");
        let mark = records::mark_removed(&known.0.lock().0, name);
        known.change([vec![removal], mark].concat());
        known.change(vec![recreation]);
        ring.refresh().await;
        let refused = ring.identify(&old.access_key, Some(&old.token)).await.unwrap_err();
        assert_eq!(refused.code(), &S3ErrorCode::AccessDenied, "{name}");
        let new = issue();
        assert!(ring.identify(&new.access_key, Some(&new.token)).await.is_ok(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_does_not_work_without_the_policy_that_it_was_sealed_with() {
    let (ring, known, _) = ring();
    let context = records::seal_context("AKANN", true);
    let sealed = Seal::new(&ClusterSecret::new("secret"), KEYS).seal(&OsRandom, &context, b"ann-secret");
    let key = AccessKey { user: "ann".into(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
    let policy = r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#;
    let set = records::set_key_policy(&Identities::default(), "AKANN", Some(policy)).unwrap();
    known.change(vec![ann(true), IdentityChange::Key("AKANN".into(), Some(key)), set]);
    assert_eq!(code(&ring, "AKANN").await, "ann-secret");
    assert_eq!(ring.identify("AKANN", None).await.unwrap().policies().1.len(), 1);
    let lost = records::set_key_policy(&known.0.lock().0, "AKANN", None).unwrap();
    known.change(vec![lost]);
    ring.refresh().await;
    assert_eq!(code(&ring, "AKANN").await, "InvalidAccessKeyId");
}

#[tokio::test(start_paused = true)]
async fn a_session_of_the_cluster_before_a_restore_has_ended() {
    let (ring, known, _) = ring();
    known.change(vec![role("r")]);
    ring.refresh().await;
    let provenance = Provenance { cluster: Some(ClusterId(1)), ..ring.directory().provenance(0, None) };
    let old = ring.sessions().issue(
        &OsRandom,
        &SessionClaims { role: "r".into(), expires_ms: 5000, provenance, ..SessionClaims::default() },
    );
    assert!(ring.identify(&old.access_key, Some(&old.token)).await.is_err());
}

/// The identities of a site with this link.
struct Paired(Arc<Known>, Mutex<SiteLink>);

#[async_trait::async_trait]
impl IdentitySource for Paired {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let (newer, _) = self.0.poll(known, None).await?;
        Ok((newer, Some(self.1.lock().clone())))
    }
}

#[tokio::test(start_paused = true)]
async fn a_fenced_site_accepts_only_callers_that_the_other_site_cannot_revoke() {
    let (plain, known, clock) = ring();
    known.change(vec![ann(true), key(true, None), role("r")]);
    let site = Arc::new(Paired(known, Mutex::new(SiteLink::new("west".into(), "SITE".into(), 0))));
    let ring = Keyring::new(plain.root().clone(), &ClusterSecret::new("secret"), clock, Some(site.clone()));
    let provenance = Provenance { version: 1, user: Some("ann".to_owned()), ..Provenance::default() };
    let claims = SessionClaims { role: "r".into(), expires_ms: 5000, provenance, ..SessionClaims::default() };
    let session = ring.sessions().issue(&OsRandom, &claims);
    for (role, local, expected) in [
        (SiteRole::Standby, &[][..], [true, true]),
        (SiteRole::Fenced, &[], [false, false]),
        (SiteRole::Fenced, &["r"], [false, false]),
        (SiteRole::Fenced, &["ann"], [true, false]),
        (SiteRole::Fenced, &["ann", "r"], [true, true]),
    ] {
        site.1.lock().role = role;
        site.1.lock().scope.local = local.iter().map(|name: &&str| name.to_string()).collect();
        ring.refresh().await;
        let by_key = ring.identify("AKANN", None).await.is_ok();
        let by_session = ring.identify(&session.access_key, Some(&session.token)).await.is_ok();
        assert_eq!([by_key, by_session], expected, "{role} {local:?}");
        assert!(ring.identify("AKROOT", None).await.is_ok());
    }
}
