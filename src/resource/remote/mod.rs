//! Remotes: other S3 stores that hold the objects of some buckets or their replicas, and the [targets](target) of
//! notifications.

pub mod bucket;
pub mod command;
pub mod destinations;
pub mod request;
pub mod routes;
pub mod target;

use std::collections::BTreeMap;

use holdfast_gateway_store::remote::endpoint::Endpoint;
use holdfast_gateway_store::remote::response::is_region;
use holdfast_gateway_store::remote::{RemoteSecret, RemoteStore};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage};
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::remote::{Remote, RemoteBucket, RemoteRefusal, RemoteSetting, Remotes};
use holdfast_wire::replication::ReplicationLink;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::request::{has_bucket, probe, remote_error};
use self::target::TargetView;
use crate::admin::{Admin, AdminError, MAX_ATTEMPTS, RemoteAccess};
use crate::cluster::OperationError;
use crate::resource::identity;

/// A reserved remote name, which selects the cluster with the most spare capacity.
pub const LEAST_BUSY: &str = "least-busy";
/// The default region, for which CreateBucket must not have a location constraint.
const CLASSIC_REGION: &str = "us-east-1";

/// The settings and credentials of a remote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteSpec {
    /// `http://HOST:PORT` or `https://HOST:PORT`. A host that begins with `{bucket}.` selects virtual-hosted style.
    pub endpoint: String,
    /// The region for signing requests. The default is `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The access key ID for the remote.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: String,
    /// The session token of temporary credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// The CA bundle (PEM) for verifying the remote. The default is the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The URL of the ops listener, if the remote is a Holdfast cluster. It reports the remote's load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ops: Option<String>,
    /// The buckets that may replicate to the store, such as `photos=photos-dr,team-*`; without `=`, the destination has
    /// the same name. An empty text allows none. If it is omitted, the current list is kept.
    #[serde(rename = "for", default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<String>,
    /// Whether writes are refused, instead of changes being dropped, when the backlog of replication reaches its limit.
    /// If it is omitted, the current value is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strict: Option<bool>,
}

impl RemoteSpec {
    /// The text that is encrypted and stored.
    fn secret(&self) -> String {
        RemoteSecret::join(&self.secret_key, self.session_token.as_deref())
    }
}

/// A remote, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RemoteView {
    pub name: String,
    pub endpoint: String,
    /// The region of a store. It is empty for a target.
    pub region: String,
    /// The access key ID of a store. After a restore it is absent until the remote is added again.
    pub access_key: Option<String>,
    /// The local names of the buckets that use this remote.
    pub buckets: Vec<String>,
    /// The buckets that may replicate to a store. It is absent if there are none.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub sources: Option<String>,
    /// Whether replication to a store is strict. It is absent if it is not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// The settings of a target of notifications. It is absent for a store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<TargetView>,
}

/// The result of testing a remote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RemoteCheckView {
    pub name: String,
    /// `ok`, or the error.
    pub state: String,
    /// The duration of one request.
    pub took_ms: u64,
    /// `ok` or the error for each attached bucket, by its local name.
    pub buckets: BTreeMap<String, String>,
}

pub fn remote_access(admin: &Admin) -> Result<&RemoteAccess, AdminError> {
    admin.remote_access.as_ref().ok_or_else(|| remote_error("", "this process is not configured to connect to remotes"))
}

/// Reads all remotes, with their encrypted secrets.
pub async fn all(admin: &Admin) -> Result<Remotes, AdminError> {
    match admin.cluster.root(RootRequest::Remotes { known: 0 }).await? {
        Response::Remotes(remotes) => Ok(remotes.map(|remotes| *remotes).unwrap_or_default()),
        _ => Err(OperationError::UnexpectedResponse.into()),
    }
}

/// All remotes with their buckets, without secrets.
pub async fn list(admin: &Admin) -> Result<Vec<RemoteView>, AdminError> {
    let remotes = all(admin).await?;
    let buckets = admin.select_buckets(BucketFilter::Related, BucketDetail::BARE).await?;
    Ok(views(admin, remotes, &buckets))
}

/// All remotes, each with those of its buckets that are in the page that follows the name `after`.
async fn page(admin: &Admin, after: Option<BucketName>) -> Result<BucketPage<RemoteView>, AdminError> {
    let remotes = all(admin).await?;
    let page = admin.bucket_page(BucketFilter::Related, BucketDetail::BARE, after).await?;
    let listed = views(admin, remotes, &page.buckets);
    Ok(page.with(listed))
}

fn views(admin: &Admin, remotes: Remotes, buckets: &[Bucket]) -> Vec<RemoteView> {
    let view = |(name, remote): (String, Remote)| RemoteView {
        buckets: buckets.iter().filter(|bucket| uses(bucket, &name)).map(|bucket| bucket.name.to_string()).collect(),
        target: target::view(admin, &name, &remote),
        sources: remote.settings.get(&RemoteSetting::Buckets).filter(|_| remote.is_store()).cloned(),
        strict: remote.is_store() && remote.is_strict(),
        name,
        access_key: (remote.is_store() && !remote.sealed.is_empty()).then_some(remote.access_key),
        endpoint: remote.endpoint,
        region: remote.region,
    };
    remotes.stores.into_iter().map(view).collect()
}

pub async fn show(admin: &Admin, name: &str) -> Result<RemoteView, AdminError> {
    let found = list(admin).await?.into_iter().find(|remote| remote.name == name);
    found.ok_or_else(|| AdminError::NoSuchRemote(name.to_owned()))
}

/// Whether the bucket needs the remote `name`, for its objects, its events or its replication.
pub fn uses(bucket: &Bucket, name: &str) -> bool {
    RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name) || sends_to(bucket, name)
}

/// Whether the bucket uses the remote `name` for its events or its replication.
pub fn sends_to(bucket: &Bucket, name: &str) -> bool {
    target::is_used_by(bucket, name) || ReplicationLink::of(bucket).is_some_and(|link| link.other.remote == name)
}

/// Waits until every shard follows the `strict` setting of a remote. It takes the place of a change that the remote
/// already shows, because an earlier attempt may have been interrupted.
async fn confirm(admin: &Admin, name: &str) -> Result<(), AdminError> {
    for bucket in admin.select_buckets(BucketFilter::Related, BucketDetail::BARE).await? {
        if sends_to(&bucket, name) {
            admin.confirm_bucket(&bucket).await?;
        }
    }
    Ok(())
}

/// The error for using a target of notifications as a store.
pub fn not_a_store(name: &str) -> AdminError {
    AdminError::conflict(format!("remote {name:?} is a target of notifications, not an S3 store"))
}

fn new_store(admin: &Admin, name: &str, remote: &Remote, secret: &str) -> Result<RemoteStore, AdminError> {
    let common = remote_access(admin)?.common.clone();
    let secret = RemoteSecret::parse(secret).ok_or_else(|| remote_error(name, "the session token is not valid"))?;
    RemoteStore::new(name, remote, secret, common).map_err(|error| remote_error(name, error))
}

/// Creates a client for a remote. It fails if the remote is not a store.
pub async fn connect(admin: &Admin, name: &str) -> Result<RemoteStore, AdminError> {
    let mut remotes = all(admin).await?;
    let remote = remotes.stores.remove(name).ok_or_else(|| AdminError::NoSuchRemote(name.to_owned()))?;
    if !remote.is_store() {
        return Err(not_a_store(name));
    }
    let secret = remote_access(admin)?.seal.open(&Remote::context(name, &remote.endpoint), &remote.sealed);
    let secret = secret.ok().and_then(|secret| String::from_utf8(secret).ok());
    let secret = secret
        .ok_or_else(|| remote_error(name, "its secret key is missing or cannot be decrypted: add the remote again"))?;
    new_store(admin, name, &remote, &secret)
}

/// Validates a remote's settings without contacting it. Returns a client, and the record without the settings of
/// replication.
fn validate(admin: &Admin, name: &str, spec: &RemoteSpec) -> Result<(Remote, RemoteStore), AdminError> {
    identity::name(name)?;
    if name == LEAST_BUSY {
        return Err(remote_error(name, "this name is reserved for selecting the least busy cluster"));
    }
    for url in [&spec.endpoint].into_iter().chain(&spec.ops) {
        let _: Endpoint = url.parse().map_err(|error| remote_error(name, error))?;
    }
    let (id, secret) = (&spec.access_key, &spec.secret());
    if spec.secret_key.contains('\n') {
        return Err(remote_error(name, "the secret key cannot contain a line break"));
    }
    let legal = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b',' | b'=' | b'/' | b';');
    if id.is_empty() || spec.secret_key.is_empty() || !id.bytes().all(legal) {
        return Err(remote_error(
            name,
            "the access key ID and the secret are both required, and the ID cannot contain spaces or any of ,=/;",
        ));
    }
    let region = spec.region.clone().unwrap_or_else(|| CLASSIC_REGION.to_owned());
    if !is_region(&region) {
        return Err(remote_error(name, format!("{region:?} is not a valid region name")));
    }
    let ops = spec.ops.as_deref().map(|url| url.trim_end_matches('/'));
    let (access, context) = (remote_access(admin)?, Remote::context(name, &spec.endpoint));
    let remote = Remote {
        endpoint: spec.endpoint.clone(),
        region,
        access_key: id.clone(),
        sealed: access.seal.seal(&*admin.seams.random, &context, secret.as_bytes()),
        settings: [(RemoteSetting::Ca, spec.ca.as_deref()), (RemoteSetting::Ops, ops)]
            .into_iter()
            .filter_map(|(setting, value)| Some((setting, value?.to_owned())))
            .collect(),
    };
    let store = new_store(admin, name, &remote, secret)?;
    Ok((remote, store))
}

/// Adds or updates a remote, and returns whether it has changed. With `probed`, the remote must accept the credentials.
pub async fn set(admin: &Admin, name: &str, spec: &RemoteSpec, probed: bool) -> Result<bool, AdminError> {
    let (_, store) = validate(admin, name, spec)?;
    if probed {
        probe(&store).await.map_err(|error| remote_error(name, error))?;
    }
    let decide = |now: &Remotes| {
        let remote = plan(admin, name, spec, now)?;
        Ok(differs(admin, name, &remote, now)?.then_some(Some(remote)))
    };
    change(admin, name, decide).await
}

/// Validates a store without contacting it, and returns the record that replaces the one in `now`.
pub fn plan(admin: &Admin, name: &str, spec: &RemoteSpec, now: &Remotes) -> Result<Remote, AdminError> {
    let configured = destinations::configure(validate(admin, name, spec)?.0, name, spec, now.stores.get(name));
    configured.map_err(|error| AdminError::invalid(format!("remote {name:?}: {error}")))
}

/// Whether storing `remote` would change its settings or its secret.
pub fn differs(admin: &Admin, name: &str, remote: &Remote, now: &Remotes) -> Result<bool, AdminError> {
    let seal = &remote_access(admin)?.seal;
    let opened = |remote: &Remote| {
        let secret = seal.open(&Remote::context(name, &remote.endpoint), &remote.sealed).ok();
        (secret, Remote { sealed: Vec::new(), ..remote.clone() })
    };
    Ok(now.stores.get(name).is_none_or(|known| opened(known) != opened(remote)))
}

pub async fn remove(admin: &Admin, name: &str) -> Result<(), AdminError> {
    change(admin, name, |_| Ok(Some(None))).await.map(drop)
}

/// Applies the change that `decide` computes from the current remotes. Returns whether there was one.
pub async fn change(
    admin: &Admin,
    name: &str,
    decide: impl Fn(&Remotes) -> Result<Option<Option<Remote>>, AdminError>,
) -> Result<bool, AdminError> {
    for _ in 0..MAX_ATTEMPTS {
        let now = all(admin).await?;
        let Some(remote) = decide(&now)? else { return Ok(false) };
        let request = RequestId(admin.seams.random.next_u128());
        let update = RootRequest::ChangeRemote { request, expect: now.version, name: name.to_owned(), remote };
        match admin.cluster.root(update).await? {
            Response::Done => return Ok(true),
            Response::RootRefused(RootRefusal::Remote(RemoteRefusal::Moved)) => {}
            Response::RootRefused(RootRefusal::Remote(RemoteRefusal::NoSuch(name))) => {
                return Err(AdminError::NoSuchRemote(name));
            }
            Response::RootRefused(refusal) => return Err(OperationError::Refused(refusal).into()),
            _ => return Err(OperationError::UnexpectedResponse.into()),
        }
    }
    Err(AdminError::Contention)
}

/// Re-encrypts all secrets that are still encrypted with the previous cluster secret. Returns whether there were any.
pub async fn reencrypt(admin: &Admin) -> Result<bool, AdminError> {
    let Some(access) = &admin.remote_access else { return Ok(false) };
    let mut any = false;
    for name in all(admin).await?.stores.into_keys() {
        let renew = |now: &Remotes| {
            let remote = now.stores.get(&name)?;
            let context = Remote::context(&name, &remote.endpoint);
            let sealed = access.seal.renew(&*admin.seams.random, &context, &remote.sealed)?;
            Some(Some(Remote { sealed, ..remote.clone() }))
        };
        any |= change(admin, &name, |now| Ok(renew(now))).await?;
    }
    Ok(any)
}

/// Tests the credentials of a remote, and whether the attached buckets exist.
pub async fn check(admin: &Admin, name: &str) -> Result<RemoteCheckView, AdminError> {
    let store = connect(admin, name).await?;
    let said = |answer: Result<(), String>| answer.err().unwrap_or_else(|| "ok".to_owned());
    let began = Instant::now();
    let probed = probe(&store).await;
    let took_ms = began.elapsed().as_millis() as u64;
    let works = probed.is_ok();
    let mut buckets = BTreeMap::new();
    for bucket in admin.select_buckets(BucketFilter::Related, BucketDetail::BARE).await?.into_iter().filter(|_| works) {
        let Some(at) = RemoteBucket::needed_by(&bucket).filter(|at| at.remote == name) else { continue };
        let state = match has_bucket(&store, &at.bucket).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("bucket {:?} does not exist", at.bucket)),
            Err(error) => Err(error.to_string()),
        };
        buckets.insert(bucket.name.to_string(), said(state));
    }
    Ok(RemoteCheckView {
        name: name.to_owned(),
        state: said(probed.map_err(|error| error.to_string())),
        took_ms,
        buckets,
    })
}
