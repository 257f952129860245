//! This cluster beside the other stores that it knows, and the least busy of them.

use std::time::Duration;

use futures::future::join_all;
use holdfast_gateway::fetch;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::{Remote, RemoteBucket, RemoteSetting};
use tokio::time::{Instant, timeout};

use super::remote::greet;
use super::{Access, AccessError};
use crate::status::clusters::{ClusterUse, Utilization, least_busy};

/// The name that stands for whichever cluster has the most to spare. No remote can have it.
pub const LEAST_BUSY: &str = "least-busy";
/// Buckets are new for so long.
const NEW_MS: u64 = 10 * 60 * 1000;
/// How long another store may take to show how it is.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Questions of which the median counts.
const PROBES: usize = 3;

impl Access {
    /// This cluster first, then the others by name, as they are at this moment.
    pub async fn clusters(&self) -> Result<Vec<ClusterUse>, AccessError> {
        let began = Instant::now();
        let remotes = self.remotes().await?;
        let answers_ms = Some(began.elapsed().as_secs_f64() * 1e3);
        let (buckets, now_ms) = (self.buckets().await?, self.seams.clock.unix_millis());
        let new = |remote: Option<&str>| {
            let is_new = |bucket: &&Bucket| now_ms.saturating_sub(bucket.created_ms) < NEW_MS;
            let place = |bucket: &Bucket| RemoteBucket::of(bucket).map(|at| at.remote);
            buckets.iter().filter(is_new).filter(|bucket| place(bucket).as_deref() == remote).count() as u32
        };
        let others = remotes.stores.iter().map(async |(name, remote)| {
            let (used, answers_ms) = tokio::join!(self.used_there(remote), self.answers_in(name));
            ClusterUse { remote: Some(name.clone()), used, answers_ms, new_buckets: new(Some(name)) }
        });
        let used = self.cluster.used().await.unwrap_or_default();
        let here = ClusterUse { remote: None, used, answers_ms, new_buckets: new(None) };
        Ok([here].into_iter().chain(join_all(others).await).collect())
    }

    /// Makes a bucket here, in another store, or in the least busy of all; `existing`: it is there already, under this name.
    pub async fn make_bucket(
        &self,
        name: &str,
        owner: &str,
        on: Option<&str>,
        existing: Option<&str>,
    ) -> Result<Bucket, AccessError> {
        if on != Some(LEAST_BUSY) {
            return match on {
                Some(remote) => self.create_bucket_on(name, owner, remote, existing).await,
                None => self.create_bucket(name, owner).await,
            };
        }
        if existing.is_some() {
            return Err(AccessError::NoPlace("a bucket that exists is in one store: name that".to_owned()));
        }
        match self.bucket(name).await {
            Err(AccessError::NoSuchBucket(_)) => {}
            there => return there,
        }
        let clusters = self.clusters().await?;
        let chosen = least_busy(&clusters);
        let chosen = chosen.ok_or_else(|| AccessError::NoPlace("every cluster is silent or nearly full".to_owned()))?;
        match &chosen.remote {
            Some(remote) => self.create_bucket_on(name, owner, remote, None).await,
            None => self.create_bucket(name, owner).await,
        }
    }

    /// What another Holdfast tells of itself. Other stores tell nothing.
    async fn used_there(&self, remote: &Remote) -> Utilization {
        let (Some(ops), Ok(outside)) = (remote.settings.get(&RemoteSetting::Ops), self.outside()) else {
            return Utilization::default();
        };
        let (url, ca) = (format!("{ops}/load"), remote.settings.get(&RemoteSetting::Ca).map(String::as_str));
        let reach = outside.reach();
        let net = |secure| if secure { reach.secure(ca) } else { Ok(reach.plain()) };
        match timeout(TIMEOUT, fetch::get(&url, net)).await {
            Ok(Ok(document)) => serde_json::from_slice(&document).unwrap_or_default(),
            Ok(Err(_)) | Err(_) => Utilization::default(),
        }
    }

    /// What a question takes there, milliseconds.
    async fn answers_in(&self, name: &str) -> Option<f64> {
        let store = self.known_store(name).await.ok()?;
        let asking = async {
            let mut took = Vec::new();
            for _ in 0..PROBES {
                let began = Instant::now();
                greet(&store).await.ok()?;
                took.push(began.elapsed().as_secs_f64() * 1e3);
            }
            took.sort_by(f64::total_cmp);
            took.get(PROBES / 2).copied()
        };
        timeout(TIMEOUT, asking).await.ok().flatten()
    }
}
