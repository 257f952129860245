//! The operator's changes of users, keys, buckets and objects. Each is tried once: the model follows what the primary
//! shows, so an unknown outcome does no harm.

use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::records;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::identity::{Identities, IdentityChange};
use holdfast_wire::site::SITE_USER;
use http::Method;
use tokio::time::sleep;

use super::model::{ACCESS_FOLLOWS, GuardedObject};
use super::{BUCKET, WholeSiteOperator};
use crate::client::raw::Call;
use crate::client::sign::Keys;
use crate::sim::cluster::keys;
use crate::sim::handle::{bucket_name, text};
use crate::sim::sites::plan::SimSide;

const USERS: [&str; 2] = ["ann", "bob"];
const BUCKETS: [&str; 2] = ["docs", "logs"];
/// The policy of every user.
const READ: &str = r#"{"Statement":{"Effect":"Allow","Action":["s3:GetObject","s3:ListBucket"],"Resource":"*"}}"#;

impl WholeSiteOperator {
    pub(super) async fn make_changes(&self, side: SimSide, count: usize) {
        for _ in 0..count {
            let (what, result) = match self.context.draw(11) {
                0..2 => ("grant", self.grant(side).await),
                2..6 => ("revoke and write", self.revoke_and_write(side).await),
                6 => ("recreate a user", self.recreate_user(side).await),
                7..9 => ("recreate a bucket", self.recreate_bucket(side).await),
                9 => ("delete a bucket", self.delete_bucket(side).await),
                _ => ("tag the bucket", self.tag(side).await),
            };
            self.context.journal.note(format!("operator: {what} at {side:?}: {result:?}"));
            self.context.journal.count("changes of settings", u64::from(result.is_ok()));
            let _ = self.observe(side).await;
            self.context.rest(0, 500).await;
        }
    }

    /// Checks that a site which is not the primary takes no change.
    pub(super) async fn try_changes_at(&self, side: SimSide) -> Result<(), String> {
        let attempts = [
            ("a key", self.grant(side).await.is_ok()),
            ("tags", self.tag(side).await.is_ok()),
            ("a bucket", self.create_bucket(side, "stray", false).await.is_ok()),
            ("an object", self.write(side).await.is_ok()),
        ];
        match attempts.into_iter().find(|(_, is_taken)| *is_taken) {
            Some((what, _)) => Err(format!("{ACCESS_FOLLOWS}: {side:?} is not the primary, but has taken {what}")),
            None => Ok(()),
        }
    }

    /// Gives a user, who is created if need be, a new key.
    pub(super) async fn grant(&self, side: SimSide) -> Result<(), String> {
        let number = self.model.lock().next_number();
        let key = Keys { access: format!("KEY{number}"), secret: format!("the secret number {number}") };
        self.model.lock().keys.push(key.clone());
        self.give_key(side, USERS[self.context.draw(2) as usize], &key).await
    }

    pub(super) async fn give_key(&self, side: SimSide, user: &str, key: &Keys) -> Result<(), String> {
        let site = self.context.site(side);
        let policy = (user != SITE_USER).then(|| "read".to_owned());
        let mut changes = site.user_with_key(user, key, policy.clone());
        changes.extend(policy.map(|name| IdentityChange::Policy(name, Some(READ.to_owned()))));
        site.admin.change_identities(|_| Ok(changes.clone())).await.map(drop).map_err(text)
    }

    /// Revokes a key that both sites may have cached, and at once writes an object that it must never read.
    async fn revoke_and_write(&self, side: SimSide) -> Result<(), String> {
        let site = self.context.site(side);
        let now = site.admin.identities().await.map_err(text)?;
        let oldest = self.model.lock().keys.iter().find(|key| now.keys.contains_key(&key.access)).cloned();
        let Some(revoked) = oldest else { return self.grant(side).await };
        let removal = |_: &Identities| Ok(vec![IdentityChange::Key(revoked.access.clone(), None)]);
        site.admin.change_identities(removal).await.map_err(text)?;
        let name = self.new_object();
        self.model.lock().guarded = Some(GuardedObject { name: name.clone(), revoked, standby: side.other() });
        self.put(side, name).await?;
        sleep(Duration::from_millis(300)).await;
        self.grant(side).await
    }

    async fn recreate_user(&self, side: SimSide) -> Result<(), String> {
        let site = self.context.site(side);
        let user = USERS[self.context.draw(2) as usize];
        let removal = |now: &Identities| {
            let changes = [records::mark_removed(now, user), vec![IdentityChange::User(user.to_owned(), None)]];
            Ok(if now.users.contains_key(user) { changes.concat() } else { Vec::new() })
        };
        site.admin.change_identities(removal).await.map_err(text)?;
        self.grant(side).await
    }

    /// The new bucket has Object Lock unless the old one had it, which no change could have brought about.
    async fn recreate_bucket(&self, side: SimSide) -> Result<(), String> {
        let site = self.context.site(side);
        let name = BUCKETS[self.context.draw(2) as usize];
        let was_locked = match site.router.bucket_now(&bucket_name(name)).await {
            Ok(bucket) => {
                site.router.delete_bucket(bucket.name.clone()).await.map_err(text)?;
                bucket.configuration.lock.is_some()
            }
            Err(RouteError::NoSuchBucket) => false,
            Err(error) => return Err(text(error)),
        };
        self.create_bucket(side, name, !was_locked).await
    }

    pub(super) async fn delete_bucket(&self, side: SimSide) -> Result<(), String> {
        let name = bucket_name(BUCKETS[self.context.draw(2) as usize]);
        self.context.site(side).router.delete_bucket(name).await.map(drop).map_err(text)
    }

    pub(super) async fn create_bucket(&self, side: SimSide, name: &str, lock: bool) -> Result<(), String> {
        let (site, number) = (self.context.site(side), self.model.lock().next_number());
        let documents = Vec::from_iter((name != BUCKET).then(|| (Document::Website, format!("document {number}"))));
        site.create_bucket(name, &keys().access, (lock, documents)).await.map(drop)
    }

    async fn tag(&self, side: SimSide) -> Result<(), String> {
        let tags = BucketChange::Tags(vec![("number".to_owned(), self.model.lock().next_number().to_string())]);
        self.context.site(side).configure(BUCKET, tags).await
    }

    pub(super) fn new_object(&self) -> String {
        format!("object-{}", self.model.lock().next_number())
    }

    pub(super) async fn write(&self, side: SimSide) -> Result<(), String> {
        self.put(side, self.new_object()).await
    }

    pub(super) async fn put(&self, side: SimSide, name: String) -> Result<(), String> {
        self.change_object(side, Call::object(Method::PUT, BUCKET, &name).body(name.clone())).await?;
        self.model.lock().objects.insert(name, (side, self.context.now_ms()));
        Ok(())
    }

    /// Succeeds if the write is acknowledged.
    pub(super) async fn change_object(&self, side: SimSide, call: Call) -> Result<(), String> {
        self.context.send(side, call).await?.map(drop).ok_or_else(|| "it is refused".to_owned())
    }
}
