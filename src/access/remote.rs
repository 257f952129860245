//! Other S3 stores, and buckets whose objects are there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway::auth::SigningSecret;
use holdfast_gateway::ownership::Ownership;
use holdfast_gateway::remote::endpoint::Endpoint;
use holdfast_gateway::remote::request::OutgoingRequest;
use holdfast_gateway::remote::store::{RemoteRequestError, RequestPayload};
use holdfast_gateway::remote::{RemoteNets, RemoteShared, RemoteStore};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::elsewhere::{KEYS, Remote, RemoteBucket, RemoteRefusal, RemoteSetting, Remotes};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::moving::MigrationOrigin;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use holdfast_wire::seal::Seal;
use http::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::clusters::LEAST_BUSY;
use super::{ATTEMPTS, Access, AccessError, edit};
use crate::cluster::OperationError;

/// How long another store may take to answer an administrator.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The region of which S3 wants no word when a bucket is made.
const CLASSIC_REGION: &str = "us-east-1";

/// What an administrator needs to ask other stores.
#[derive(Clone)]
pub struct RemoteAccess {
    common: Arc<RemoteShared>,
    seal: Seal,
}

impl RemoteAccess {
    /// Asks as the gateways of this process do; keys are sealed under the cluster's secret.
    pub fn new(common: Arc<RemoteShared>, secret: &ClusterSecret) -> Self {
        Self { common, seal: Seal::new(secret, KEYS) }
    }

    /// How other stores are reached.
    pub(super) fn reach(&self) -> &dyn RemoteNets {
        self.common.reach()
    }
}

/// Another store, as it is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RemoteWish")]
pub struct RemoteSpec {
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub endpoint: String,
    /// The region that it wants in signatures; `us-east-1` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The public half of a key there.
    pub access_key: String,
    /// Its secret half.
    pub secret_key: String,
    /// The authorities that have signed its certificate, PEM; without them those of the system count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Where its ops port is, if it is a Holdfast: so it can tell how busy it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ops: Option<String>,
}

/// Another store, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RemoteView {
    /// Its name here.
    pub name: String,
    /// Where it is.
    pub endpoint: String,
    /// The region in signatures.
    pub region: String,
    /// The public half of our key there; `None` after a restore, until it is set again.
    pub access_key: Option<String>,
    /// Buckets that are there, by their names here.
    pub buckets: Vec<String>,
}

/// How another store answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "CheckView")]
pub struct RemoteCheckView {
    /// Its name here.
    pub name: String,
    /// `ok`, or what is wrong.
    pub state: String,
    /// How long one question took, milliseconds.
    pub took_ms: u64,
    /// Each bucket that is there, by its name here: `ok`, or what is wrong.
    pub buckets: BTreeMap<String, String>,
}

/// What went wrong over there, with the code of S3 and nothing else that a server said.
fn why(refused: RemoteRequestError) -> String {
    match refused {
        RemoteRequestError::Said(error) => format!("it answers {}", error.code().as_str()),
        RemoteRequestError::Trouble(trouble) => trouble.to_string(),
    }
}

fn wrong(name: &str, why: impl ToString) -> AccessError {
    AccessError::Remote { name: name.to_owned(), why: why.to_string() }
}

/// What a bucket can be called elsewhere, where old or other rules may hold.
fn is_bucket(name: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (1..=255).contains(&name.len()) && name.bytes().all(legal) && !matches!(name, "." | "..")
}

async fn asked(store: &RemoteStore, outgoing: &OutgoingRequest, body: Bytes) -> Result<(), RemoteRequestError> {
    store.ask(outgoing, RequestPayload::Whole(body), TIMEOUT).await.map(drop)
}

/// Whether it takes our key. Who may not list its buckets has one that works.
pub(super) async fn greet(store: &RemoteStore) -> Result<(), RemoteRequestError> {
    match asked(store, &OutgoingRequest::new(Method::GET, "", ""), Bytes::new()).await {
        Err(RemoteRequestError::Said(error)) if error.code().as_str() == "AccessDenied" => Ok(()),
        answer => answer,
    }
}

/// Whether a bucket is there.
async fn has(store: &RemoteStore, bucket: &str) -> Result<bool, RemoteRequestError> {
    let versioning = OutgoingRequest::new(Method::GET, bucket, "").with("versioning", "");
    match asked(store, &versioning, Bytes::new()).await {
        Ok(()) => Ok(true),
        Err(RemoteRequestError::Said(error)) if error.code().as_str() == "NoSuchBucket" => Ok(false),
        Err(refused) => Err(refused),
    }
}

impl Access {
    pub(super) fn outside(&self) -> Result<&RemoteAccess, AccessError> {
        self.outside.as_ref().ok_or_else(|| wrong("", "this process cannot reach other stores"))
    }

    /// The other stores that the cluster knows now.
    pub async fn remotes(&self) -> Result<Remotes, AccessError> {
        match self.cluster.root(RootRequest::Remotes { known: 0 }).await? {
            Response::Remotes(remotes) => Ok(remotes.map(|remotes| *remotes).unwrap_or_default()),
            _ => Err(OperationError::OtherAnswer.into()),
        }
    }

    /// The same, as they are shown.
    pub async fn show_remotes(&self) -> Result<Vec<RemoteView>, AccessError> {
        let (remotes, buckets) = (self.remotes().await?, self.buckets().await?);
        let there = |name: &str| {
            let is_there = |bucket: &&Bucket| RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name);
            buckets.iter().filter(is_there).map(|bucket| bucket.name.to_string()).collect()
        };
        let view = |(name, remote): (String, Remote)| RemoteView {
            buckets: there(&name),
            name,
            endpoint: remote.endpoint,
            region: remote.region,
            access_key: (!remote.sealed.is_empty()).then_some(remote.access_key),
        };
        Ok(remotes.stores.into_iter().map(view).collect())
    }

    fn store(&self, name: &str, remote: &Remote, secret: &str) -> Result<RemoteStore, AccessError> {
        let common = self.outside()?.common.clone();
        RemoteStore::new(name, remote, SigningSecret::new(secret), common).map_err(|trouble| wrong(name, trouble))
    }

    /// One that the cluster knows, to be asked.
    pub(super) async fn known_store(&self, name: &str) -> Result<RemoteStore, AccessError> {
        let mut remotes = self.remotes().await?;
        let remote = remotes.stores.remove(name).ok_or_else(|| AccessError::NoSuchRemote(name.to_owned()))?;
        let secret = self.outside()?.seal.open(&Remote::context(name, &remote.endpoint), &remote.sealed);
        let secret = secret.ok().and_then(|secret| String::from_utf8(secret).ok());
        let secret = secret.ok_or_else(|| wrong(name, "it has no key that opens here: add it again"))?;
        self.store(name, &remote, &secret)
    }

    /// What would be kept of another store, and the way to it. Asks nobody.
    pub(super) fn wished_remote(&self, name: &str, wish: &RemoteSpec) -> Result<(Remote, RemoteStore), AccessError> {
        edit::name(name)?;
        if name == LEAST_BUSY {
            return Err(wrong(name, "this name stands for the least busy of all"));
        }
        for url in [&wish.endpoint].into_iter().chain(&wish.ops) {
            let _: Endpoint = url.parse().map_err(|error| wrong(name, error))?;
        }
        let (access, secret) = (&wish.access_key, &wish.secret_key);
        let legal = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b',' | b'=' | b'/' | b';');
        if access.is_empty() || secret.is_empty() || !access.bytes().all(legal) {
            return Err(wrong(name, "a key has two halves, and the public one no blanks and none of ,=/;"));
        }
        let region = wish.region.clone().unwrap_or_else(|| CLASSIC_REGION.to_owned());
        let region_is_one = |region: &str| {
            !region.is_empty() && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
        };
        if !region_is_one(&region) {
            return Err(wrong(name, format!("{region:?} is no region's name")));
        }
        let ops = wish.ops.as_deref().map(|url| url.trim_end_matches('/'));
        let (outside, context) = (self.outside()?, Remote::context(name, &wish.endpoint));
        let remote = Remote {
            endpoint: wish.endpoint.clone(),
            region,
            access_key: access.clone(),
            sealed: outside.seal.seal(&*self.seams.random, &context, secret.as_bytes()),
            settings: [(RemoteSetting::Ca, wish.ca.as_deref()), (RemoteSetting::Ops, ops)]
                .into_iter()
                .filter_map(|(setting, value)| Some((setting, value?.to_owned())))
                .collect(),
        };
        let store = self.store(name, &remote, secret)?;
        Ok((remote, store))
    }

    /// Names another store, or gives it a new key; says whether anything is other than before. `greeted`: only if it takes the key.
    pub async fn set_remote(&self, name: &str, wish: &RemoteSpec, greeted: bool) -> Result<bool, AccessError> {
        let (remote, store) = self.wished_remote(name, wish)?;
        let (outside, context, secret) = (self.outside()?, Remote::context(name, &wish.endpoint), &wish.secret_key);
        if greeted {
            greet(&store).await.map_err(|refused| wrong(name, why(refused)))?;
        }
        self.change_remotes(name, |now| {
            let same = now.stores.get(name).is_some_and(|known| {
                let opened = outside.seal.open(&context, &known.sealed).ok();
                opened.as_deref() == Some(secret.as_bytes())
                    && Remote { sealed: remote.sealed.clone(), ..known.clone() } == remote
            });
            (!same).then(|| Some(remote.clone()))
        })
        .await
    }

    /// Forgets another store.
    pub async fn remove_remote(&self, name: &str) -> Result<(), AccessError> {
        self.change_remotes(name, |_| Some(None)).await.map(drop)
    }

    /// Makes the change that `decide` wants, given the stores; says whether there was any.
    async fn change_remotes(
        &self,
        name: &str,
        decide: impl Fn(&Remotes) -> Option<Option<Remote>>,
    ) -> Result<bool, AccessError> {
        for _ in 0..ATTEMPTS {
            let now = self.remotes().await?;
            let Some(remote) = decide(&now) else { return Ok(false) };
            let request = RequestId(self.seams.random.next_u128());
            let change = RootRequest::ChangeRemote { request, expect: now.version, name: name.to_owned(), remote };
            match self.cluster.root(change).await? {
                Response::Done => return Ok(true),
                Response::RootRefused(RootRefusal::Remote(RemoteRefusal::Moved)) => {}
                Response::RootRefused(RootRefusal::Remote(RemoteRefusal::NoSuch(name))) => {
                    return Err(AccessError::NoSuchRemote(name));
                }
                Response::RootRefused(refusal) => return Err(OperationError::Refused(refusal).into()),
                _ => return Err(OperationError::OtherAnswer.into()),
            }
        }
        Err(AccessError::Contention)
    }

    /// Seals the keys of other stores under the cluster's secret that are sealed under the one before; says whether there were any.
    pub async fn renew_remotes(&self) -> Result<bool, AccessError> {
        let Some(outside) = &self.outside else { return Ok(false) };
        let mut any = false;
        for name in self.remotes().await?.stores.into_keys() {
            let renew = |now: &Remotes| {
                let remote = now.stores.get(&name)?;
                let context = Remote::context(&name, &remote.endpoint);
                let sealed = outside.seal.renew(&*self.seams.random, &context, &remote.sealed)?;
                Some(Some(Remote { sealed, ..remote.clone() }))
            };
            any |= self.change_remotes(&name, renew).await?;
        }
        Ok(any)
    }

    /// Asks another store how it is, and whether our buckets are there.
    pub async fn check_remote(&self, name: &str) -> Result<RemoteCheckView, AccessError> {
        let store = self.known_store(name).await?;
        let said = |answer: Result<(), String>| answer.err().unwrap_or_else(|| "ok".to_owned());
        let began = Instant::now();
        let greeted = greet(&store).await;
        let took_ms = began.elapsed().as_millis() as u64;
        let works = greeted.is_ok();
        let mut buckets = BTreeMap::new();
        for bucket in self.buckets().await?.into_iter().filter(|_| works) {
            let Some(at) = RemoteBucket::needed_by(&bucket).filter(|at| at.remote == name) else { continue };
            let state = match has(&store, &at.bucket).await {
                Ok(true) => Ok(()),
                Ok(false) => Err(format!("there is no bucket {:?}", at.bucket)),
                Err(refused) => Err(why(refused)),
            };
            buckets.insert(bucket.name.to_string(), said(state));
        }
        Ok(RemoteCheckView { name: name.to_owned(), state: said(greeted.map_err(why)), took_ms, buckets })
    }

    /// Makes a bucket whose objects are in another store; `existing`: it is there already, under this name.
    pub async fn create_bucket_on(
        &self,
        name: &str,
        owner: &str,
        remote: &str,
        existing: Option<&str>,
    ) -> Result<Bucket, AccessError> {
        let parsed: BucketName = name.parse().map_err(|_| AccessError::BucketName(name.to_owned()))?;
        let at = RemoteBucket { remote: remote.to_owned(), bucket: existing.unwrap_or(name).to_owned() };
        if !is_bucket(&at.bucket) {
            return Err(AccessError::BucketName(at.bucket));
        }
        match self.bucket(name).await {
            Ok(bucket) if RemoteBucket::of(&bucket).as_ref() == Some(&at) => return Ok(bucket),
            // A provision file may still say where it came from.
            Ok(bucket) if MigrationOrigin::of(&bucket).is_some_and(|origin| origin.at == at) => return Ok(bucket),
            Ok(_) => return Err(wrong(remote, format!("there is another bucket {name:?} here already"))),
            Err(AccessError::NoSuchBucket(_)) => {}
            Err(error) => return Err(error),
        }
        let store = self.known_store(remote).await?;
        let there = has(&store, &at.bucket).await.map_err(|refused| wrong(remote, why(refused)))?;
        match (there, existing) {
            (true, Some(_)) => {}
            (false, Some(theirs)) => return Err(wrong(remote, format!("there is no bucket {theirs:?}"))),
            (true, None) => {
                return Err(wrong(remote, format!("there is a bucket {name:?} already: --existing {name} takes it")));
            }
            (false, None) => self.make_there(&store, remote, &at.bucket).await?,
        }
        let request = RequestId(self.seams.random.next_u128());
        let create = RootRequest::CreateBucket {
            request,
            name: parsed,
            owner: self.owner_id(owner).await?,
            placement: Placement::default(),
            tags: Vec::new(),
            lock: false,
            documents: vec![
                (Document::OwnershipControls, Ownership::Enforced.as_str().to_owned()),
                (Document::Elsewhere, at.to_string()),
            ],
        };
        let made = self.bucket_answer(name, create).await;
        made.map_err(|error| match existing {
            Some(_) => error,
            None => wrong(remote, format!("{error}; the bucket is there now: repeat this with --existing {name}")),
        })
    }

    async fn make_there(&self, store: &RemoteStore, remote: &str, bucket: &str) -> Result<(), AccessError> {
        let region = self.remotes().await?.stores.remove(remote).map(|remote| remote.region);
        let place = region.filter(|region| region != CLASSIC_REGION).map(|region| {
            format!(
                "<CreateBucketConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
                 <LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
            )
        });
        let create = OutgoingRequest::new(Method::PUT, bucket, "");
        let made = asked(store, &create, place.unwrap_or_default().into()).await;
        made.map_err(|refused| wrong(remote, why(refused)))
    }

    /// Removes an empty bucket in another store; one that is not there any more is removed.
    pub(super) async fn delete_there(&self, at: &RemoteBucket) -> Result<(), AccessError> {
        let store = self.known_store(&at.remote).await?;
        match asked(&store, &OutgoingRequest::new(Method::DELETE, &at.bucket, ""), Bytes::new()).await {
            Err(RemoteRequestError::Said(error)) if error.code().as_str() == "NoSuchBucket" => Ok(()),
            answer => answer.map_err(|refused| wrong(&at.remote, why(refused))),
        }
    }
}
