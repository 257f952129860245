//! The connection through which clients and operators use one cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use holdfast::remote::RemoteSpec;
use holdfast::{Admin, RemoteAccess};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{RequestModes, RouteError, Router, RouterOptions};
use holdfast_gateway_iam::records;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::{BucketName, VersionId};
use holdfast_wire::identity::{AccessKey, IdentityChange, User};
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{GetObject, RangeSpec, RootRefusal};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::cluster::{Cluster, SECRET, keys};
use super::gateway::remote_shared;
use super::journal::Journal;
use super::plan::Plan;
use super::retry::persist;
use super::run::Simulation;
use crate::client::raw::{Raw, Wire};
use crate::client::sign::Keys;

/// What tasks want done to the simulation before its next tick.
pub type Actions = Arc<Mutex<Vec<Box<dyn FnOnce(&mut Simulation) + Send>>>>;

#[derive(Clone)]
pub struct Handle {
    pub admin: Admin,
    pub router: Router,
    pub wire: Wire,
    /// `host:port` of every gateway.
    pub gateways: Vec<String>,
    pub plan: Arc<Plan>,
    pub journal: Journal,
    actions: Actions,
}

impl Handle {
    /// Connects from the host that runs the future.
    pub fn connect(cluster: &Cluster) -> impl Future<Output = Self> + Send + use<> {
        // A router that is created after a recovery must not repeat the request IDs of the first one.
        let seams = cluster.seams("c1", cluster.clock(), cluster.now_ms());
        let seeds = cluster.seeds.clone();
        let gateways = cluster.gateways();
        let plan = Arc::new(cluster.plan.clone());
        let journal = cluster.journal.clone();
        let actions = cluster.actions.clone();

        async move {
            let secret = ClusterSecret::new(SECRET);
            let client = Client::new(seams.clone(), secret.clone());
            let membership = Membership::start(client.clone(), None, seeds, seams.clone());
            let cluster = holdfast::cluster::Cluster::new(membership.clone(), client, &seams);
            let router = Router::new(membership, seams.clone(), RouterOptions::default());
            let wire = Wire(seams.net.clone());
            let remote_access = Some(RemoteAccess::new(remote_shared(&seams), &secret));
            let admin =
                Admin { root: Some(keys().access.into()), remote_access, ..Admin::new(cluster, &secret, seams) };
            Self { admin, router, wire, gateways, plan, journal, actions }
        }
    }

    /// The true time, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.admin.seams.clock.unix_millis()
    }

    /// Has `action` run before the next tick.
    pub async fn with_run<T: Send + 'static>(&self, action: impl FnOnce(&mut Simulation) -> T + Send + 'static) -> T {
        let (done, result) = oneshot::channel();
        self.actions.lock().push(Box::new(move |run| drop(done.send(action(run)))));
        result.await.expect("the simulation runs every action")
    }

    /// An S3 client. Clients take turns among the gateways.
    pub fn client(&self, number: usize, keys: Keys, timeout: Duration) -> Raw {
        Raw::over(self.wire.clone(), &self.gateways[number % self.gateways.len()], keys, timeout)
    }

    /// Creates a bucket whose keys spread over all shards, unless it exists.
    pub async fn create_bucket(
        &self,
        name: &str,
        owner: &str,
        lock_and_documents: (bool, Vec<(Document, String)>),
    ) -> Result<Arc<Bucket>, String> {
        let name = bucket_name(name);
        match self.router.create_bucket(name, owner.into(), Placement::WholeKey, Vec::new(), lock_and_documents).await {
            Err(RouteError::Root(RootRefusal::BucketExists(bucket))) => Ok(Arc::new(*bucket)),
            created => created.map_err(text),
        }
    }

    /// Creates a plain bucket for the user of the same name, however long that takes.
    pub async fn provide_bucket(&self, name: &str) -> Arc<Bucket> {
        persist(|| self.create_bucket(name, name, Default::default())).await
    }

    pub async fn configure(&self, bucket: &str, change: BucketChange) -> Result<(), String> {
        self.router.change_bucket(bucket_name(bucket), change).await.map(drop).map_err(text)
    }

    /// The changes that give a key to a user, who is created if need be.
    pub fn user_with_key(&self, name: &str, keys: &Keys, policy: Option<String>) -> Vec<IdentityChange> {
        let context = records::seal_context(&keys.access, false);
        let sealed = self.admin.seal.seal(&*self.admin.seams.random, &context, keys.secret.as_bytes());
        let key = AccessKey { user: name.to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        let user = User { enabled: true, policies: policy.into_iter().collect() };
        vec![IdentityChange::User(name.to_owned(), Some(user)), IdentityChange::Key(keys.access.clone(), Some(key))]
    }

    /// Reads the bytes of an object without the S3 layer.
    pub async fn read(&self, bucket: &Bucket, key: &str, version: Option<VersionId>) -> Result<Vec<u8>, RouteError> {
        let get = GetObject { version, ..get_request(bucket, key) };
        let got = self.router.get(bucket, RequestModes::default(), get).await?;
        let chunks: Vec<_> = got.body.try_collect().await.map_err(|error| RouteError::SlowDown(text(error)))?;
        Ok(chunks.concat())
    }
}

/// A request for the whole current object.
pub fn get_request(bucket: &Bucket, key: &str) -> GetObject {
    let key = key.parse().expect("a key");
    let condition = Default::default();
    GetObject { bucket: bucket.id, key, head: false, range: RangeSpec::All, condition, version: None, seq: None }
}

pub fn remote_spec(endpoint: String, keys: Keys) -> RemoteSpec {
    RemoteSpec { endpoint, access_key: keys.access, secret_key: keys.secret, ..RemoteSpec::default() }
}

pub fn bucket_name(name: &str) -> BucketName {
    name.parse().expect("a bucket's name")
}

pub fn text(error: impl ToString) -> String {
    error.to_string()
}
