use holdfast_gateway_protocol::fixtures::bucket;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange, User};
use holdfast_wire::seam::{OsRandom, SystemClock};
use holdfast_wire::site::SiteLink;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::auth::directory::KEYS;
use crate::auth::{AccessChecker, IdentityPoll, IdentitySource, Keyring, RootKey};
use crate::call::{ClientOrigin, SignedHead};
use crate::feed::fixtures::{FeedBuckets, MemoryFeed};
use crate::feed::watch::intent;
use crate::front::renewal::RECHECK_INTERVAL;
use crate::guard::request_id::RequestIds;

const ROOT: Option<&str> = Some("AKROOT");
const BOB: Option<&str> = Some("AKBOB");
const CREATED: &str = "events=s3:ObjectCreated:*&events=s3:ObjectAccessed:*";

#[derive(Default)]
struct Users(Mutex<Identities>);

#[async_trait::async_trait]
impl IdentitySource for Users {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        Ok((Some(self.0.lock().clone()).filter(|identities| identities.version > known.version), None))
    }
}

struct Fixture {
    feed: Arc<MemoryFeed>,
    users: Arc<Users>,
    keyring: Arc<Keyring>,
    access: AccessChecker,
    service: Arc<WatchService>,
}

impl Fixture {
    fn new() -> Self {
        let (feed, users, clock) = (MemoryFeed::new(bucket(), 2), Arc::<Users>::default(), Arc::new(SystemClock));
        let root = RootKey::new("AKROOT", SigningSecret::new("the-secret-of-root")).unwrap();
        let keyring = Arc::new(Keyring::new(root, &ClusterSecret::new(""), clock.clone(), Some(users.clone())));
        let access = AccessChecker::new(keyring.clone(), Some(Arc::new(FeedBuckets(feed.clone()))), String::new());
        let service = WatchService::new(feed.clone(), access.clone(), String::new(), clock, CancellationToken::new());
        Self { feed, users, keyring, access, service: Arc::new(service) }
    }

    /// Gives the user bob one key with a newly encrypted secret, or disables that key.
    async fn set_key(&self, enabled: bool) {
        let sealed = Seal::new(&ClusterSecret::new(""), KEYS).seal(&OsRandom, b"AKBOB", b"the-secret-of-bob");
        let key = AccessKey { user: "bob".to_owned(), sealed, enabled, expires_ms: None, created_ms: 0 };
        let user = IdentityChange::User("bob".to_owned(), Some(User { enabled: true, policies: Default::default() }));
        let changed = Identities::default().change(vec![user, IdentityChange::Key("AKBOB".to_owned(), Some(key))]);
        let version = self.users.0.lock().version + 1;
        *self.users.0.lock() = Identities { version, ..changed.unwrap() };
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.keyring.refresh().await;
    }

    /// Lets everybody use `s3:List*` below a prefix.
    fn share(&self, prefix: &str) {
        let statement = json!({
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:List*",
            "Resource": "arn:aws:s3:::photos",
            "Condition": {"StringLike": {"s3:prefix": format!("{prefix}*")}},
        });
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        self.feed.configure(|bucket| drop(bucket.configuration.documents.insert(Document::Policy, policy)));
    }

    async fn listen(&self, key: Option<&str>, query: &str) -> S3Result<Body> {
        let (parts, ()) = http::Request::get(format!("/photos?{CREATED}&{query}")).body(()).unwrap().into_parts();
        let origin = ClientOrigin { address: [127, 0, 0, 1].into(), secure: false };
        let (id, operation) = (RequestIds::new(&OsRandom).next(), Operation::ListenBucketNotification);
        let call = Arc::new(Call::new(id, operation, origin, SignedHead::of(&parts)));
        self.access.admit(&call, key, ("photos", "")).await?;
        self.access.authorize(&call, intent(&call, "photos")).await?;
        respond(&self.service, &call).await.map(Response::into_body)
    }
}

/// The records of the next ten seconds, and whether the stream has ended by then.
async fn records(body: &mut Body) -> (Vec<Value>, bool) {
    let (deadline, mut records) = (Instant::now() + 2 * RECHECK_INTERVAL, Vec::new());
    while let Ok(frame) = tokio::time::timeout_at(deadline, body.frame()).await {
        let Some(frame) = frame else { return (records, true) };
        for line in std::str::from_utf8(frame.unwrap().data_ref().unwrap()).unwrap().lines() {
            records.extend(serde_json::from_str::<Value>(line).unwrap()["Records"].as_array().unwrap().clone());
        }
    }
    (records, false)
}

#[tokio::test(start_paused = true)]
async fn listeners_enable_the_feed_once_and_get_the_later_changes_that_match() {
    let fixture = Fixture::new();
    fixture.feed.write("a/earlier.jpg");
    let listen = || fixture.listen(ROOT, "prefix=a/*&suffix=.jpg");
    let (mut body, _other) = tokio::try_join!(listen(), listen()).unwrap();
    ["a/x y.jpg", "a/x.png", "b/x.jpg"].into_iter().for_each(|key| fixture.feed.write(key));
    let (records, ended) = records(&mut body).await;
    assert_eq!((records.len(), ended, fixture.feed.claims()), (1, false, 1));
    assert_eq!(records[0]["s3"]["object"]["key"], "a/x y.jpg");
    assert_eq!(records[0]["userIdentity"]["principalId"], "ann");
}

#[tokio::test(start_paused = true)]
async fn a_listener_renews_the_feed_and_outlasts_an_unavailable_shard() {
    let fixture = Fixture::new();
    let mut body = fixture.listen(ROOT, "").await.unwrap();
    let soon = FeedSettings { listen_until_ms: Some(1), ..FeedSettings::default() };
    fixture.feed.configure(|bucket| soon.store_in(bucket));
    fixture.feed.set_first_shard_down(true);
    (0..50).for_each(|number| fixture.feed.write(&number.to_string()));
    let during = records(&mut body).await.0.len();
    fixture.feed.set_first_shard_down(false);
    let after = records(&mut body).await.0.len();
    assert!(during > 0 && after > 0 && during + after == 50, "{during} {after}");
    assert_eq!(fixture.feed.claims(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_reported_and_ends_the_stream() {
    let fixture = Fixture::new();
    let mut body = fixture.listen(ROOT, "").await.unwrap();
    fixture.feed.overflow();
    let (records, ended) = records(&mut body).await;
    assert_eq!((records.len(), &records[0]["eventName"], ended), (1, &json!("holdfast:ChangesLost"), true));
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_listener_gets_its_prefix_without_writers_until_the_policy_changes() {
    let fixture = Fixture::new();
    fixture.share("public/");
    for query in ["", "prefix=", "prefix=pub", "prefix=*"] {
        assert_eq!(fixture.listen(None, query).await.unwrap_err().code().as_str(), "AccessDenied", "{query}");
    }
    assert_eq!(fixture.feed.claims(), 0);
    let mut body = fixture.listen(None, "prefix=public/").await.unwrap();
    ["public/a", "secret/b"].into_iter().for_each(|key| fixture.feed.write(key));
    let (seen, ended) = records(&mut body).await;
    assert_eq!((seen.len(), &seen[0]["userIdentity"]["principalId"], ended), (1, &json!(""), false));
    fixture.share("other/");
    assert!(records(&mut body).await.1);
}

#[tokio::test(start_paused = true)]
async fn disabling_or_replacing_the_key_ends_the_stream() {
    for enabled in [false, true] {
        let fixture = Fixture::new();
        fixture.share("");
        fixture.set_key(true).await;
        let mut body = fixture.listen(BOB, "prefix=").await.unwrap();
        assert!(!records(&mut body).await.1);
        fixture.set_key(enabled).await;
        assert!(records(&mut body).await.1, "{enabled}");
    }
}
