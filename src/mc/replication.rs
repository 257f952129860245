//! `mc replicate`. A remote target is a destination that an operator has allowed with `holdfast remote add --for`.
//!
//! Nothing here stores anything or contacts an address from a request: `set-remote-target` only looks up the ARN of such
//! a destination, and `mc` then sends `PutBucketReplication` with it. The credentials in the request are not used.

use bytes::Bytes;
use holdfast_gateway::http::MetricsVersion;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_store::S3ErrorCode;
use holdfast_gateway_store::remote::endpoint::Endpoint;
use holdfast_gateway_sync::replication::rules::{ReplicationRules, minio};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::remote::{RemoteBucket, Remotes};
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::call::{self, Call, Reply};
use super::error::McError;
use crate::admin::{Admin, AdminError};
use crate::cluster::status::replication::observe;
use crate::resource::remote::{self, request::has_bucket};

/// The part of `set-remote-target` that decides what replication means.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    /// `HOST` or `HOST:PORT`.
    endpoint: String,
    secure: bool,
    targetbucket: String,
    bandwidthlimit: i64,
    #[serde(rename = "replicationSync")]
    synchronous: bool,
}

/// The reason why a bucket cannot replicate to a target.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("Holdfast replicates asynchronously, so omit --sync. `holdfast replicate status` shows the lag")]
    Synchronous,
    #[error("Holdfast has no bandwidth limit for replication, so omit --bandwidth")]
    Bandwidth,
    #[error(
        "The address and credentials of a destination belong to its remote. Change them with `holdfast remote add`"
    )]
    Update,
    #[error(
        "Holdfast replicates only to destinations that an operator has allowed. Run `holdfast remote add NAME --endpoint \
         {endpoint} --access-key KEY --secret-key-file FILE --for {bucket}={destination}`, and repeat this command"
    )]
    NotAllowed { endpoint: String, bucket: String, destination: String },
    #[error(
        "The bucket is already replicated with {0}, and can have only one destination. Run `holdfast replicate stop` first"
    )]
    Taken(RemoteBucket),
}

pub async fn set_target(call: &mut Call<'_>) -> Reply {
    call.subject = bucket_name(call);
    let target: Target = call.decrypted().await?;
    if call.query("update") == "true" {
        return Err(TargetError::Update.into());
    }
    let (bucket, remotes) = (call.admin().bucket(&call.subject).await?, remote::all(call.admin()).await?);
    let present = ReplicationLink::of(&bucket).map(|link| link.other);
    let to = choose(bucket.name.as_str(), present, &remotes, &target)?;
    Ok(call::json(StatusCode::OK, &minio::target_arn(&to.remote, &to.bucket).into()))
}

/// Lists a bucket's destination. It is contacted, so all buckets cannot be listed at once.
pub async fn list_targets(call: &Call<'_>) -> Reply {
    let (name, admin) = (bucket_name(call), call.admin());
    if name.is_empty() {
        return Err(McError::Argument("Name a bucket, or list all with `holdfast replicate status`"));
    }
    let (bucket, remotes) = (admin.bucket(&name).await?, remote::all(admin).await?);
    let targets: Vec<_> = describe(admin, &bucket, &remotes).await.into_iter().collect();
    Ok(call::json(StatusCode::OK, &targets.into()))
}

/// `mc replicate rm --id` sends this after it has removed the rule. The remote stays, because it is the operator's.
pub async fn remove_target(call: &mut Call<'_>) -> Reply {
    call.subject = bucket_name(call);
    call.admin().bucket(&call.subject).await?;
    Ok(call::empty(StatusCode::NO_CONTENT))
}

/// The figures of `mc replicate status`. They name neither the remote nor its errors, because bucket owners see them.
pub async fn metrics(admin: &Admin, name: &str, version: MetricsVersion) -> Result<Response<Bytes>, GuardRefusal> {
    let missing =
        |code, message: &'static str| GuardRefusal::new(StatusCode::NOT_FOUND, code, message, RefusalCause::Query);
    let unknown = || GuardRefusal::slow_down(RefusalCause::Query);
    let bucket = admin.bucket(name).await.map_err(|error| match error {
        AdminError::NoSuchBucket(_) => missing("NoSuchBucket", "The specified bucket does not exist"),
        _ => unknown(),
    })?;
    let router = admin.cluster.router();
    let observed = observe(router, &*admin.seams.clock, Some(&bucket.name)).await.map_err(|_| unknown())?.pop();
    let observed = observed.filter(|observed| observed.link.role != SiteRole::Standby).ok_or_else(|| {
        missing("ReplicationConfigurationNotFoundError", "The replication configuration was not found")
    })?;
    let backlog = observed.backlog.as_ref().ok_or_else(unknown)?;
    let mut target = json!({
        "pendingReplicationCount": backlog.changes,
        "failedReplicationCount": backlog.parked,
        "failed": { "totals": { "count": backlog.parked } },
    });
    // Nothing counts the copies. Their number is known only if every object is selected and a pass has ended.
    let rules = ReplicationRules::of(&observed.bucket).map_err(|_| unknown())?;
    let is_whole = observed.link.role.is_paired() || rules.is_some_and(|rules| rules.leaves_nothing_out());
    if is_whole && observed.link.complete && observed.link.role.sends() && !backlog.gap {
        let (usage, waiting) = (router.usage(&bucket).await.map_err(|_| unknown())?, backlog.changes + backlog.parked);
        target["replicationCount"] = usage.objects.saturating_sub(waiting).into();
        if waiting == 0 {
            target["completedReplicationSize"] = usage.bytes.into();
        }
    }
    let mut current = target.clone();
    current["Stats"] = json!({ arn(&observed.bucket, &observed.link): target });
    current["queued"] = json!({ "curr": { "count": backlog.changes } });
    let uptime = observed.asked_ms.saturating_sub(observed.progress.started_ms) / 1000;
    let metrics = match version {
        MetricsVersion::First => current,
        MetricsVersion::Second => json!({ "uptime": uptime, "currStats": current }),
    };
    Ok(call::json(StatusCode::OK, &metrics))
}

/// `mc` passes on whatever follows the bucket's name on its command line.
fn bucket_name(call: &Call<'_>) -> String {
    call.query("bucket").split('/').next().unwrap_or_default().to_owned()
}

/// Finds the allowed destination that a target describes. A replicated bucket keeps its own.
fn choose(
    bucket: &str,
    present: Option<RemoteBucket>,
    remotes: &Remotes,
    target: &Target,
) -> Result<RemoteBucket, TargetError> {
    if target.synchronous {
        return Err(TargetError::Synchronous);
    }
    if target.bandwidthlimit != 0 {
        return Err(TargetError::Bandwidth);
    }
    let endpoint = format!("{}://{}", if target.secure { "https" } else { "http" }, target.endpoint);
    let address = |url: &str| url.parse::<Endpoint>().ok().map(|it| (it.secure, it.address.to_ascii_lowercase()));
    let wanted = address(&endpoint);
    let is_there =
        |name: &str| wanted.is_some() && remotes.stores.get(name).is_some_and(|it| address(&it.endpoint) == wanted);
    let destination = target.targetbucket.as_str();
    match present {
        Some(present) if present.bucket == destination && is_there(&present.remote) => return Ok(present),
        Some(present) => return Err(TargetError::Taken(present)),
        None => {}
    }
    let mut offers = remotes.stores.iter().filter(|(_, remote)| remote.destination_of(bucket) == Some(destination));
    match offers.find(|(name, _)| is_there(name)) {
        Some((name, _)) => Ok(RemoteBucket { remote: name.clone(), bucket: destination.to_owned() }),
        None => {
            Err(TargetError::NotAllowed { endpoint, bucket: bucket.to_owned(), destination: destination.to_owned() })
        }
    }
}

/// Describes a bucket's destination. It is online if it answers a request now.
async fn describe(admin: &Admin, bucket: &Bucket, remotes: &Remotes) -> Option<Value> {
    let link = ReplicationLink::of(bucket).filter(|link| link.role != SiteRole::Standby)?;
    let stored = remotes.stores.get(&link.other.remote)?;
    let endpoint: Endpoint = stored.endpoint.parse().ok()?;
    let mut target = json!({
        "sourcebucket": bucket.name.as_str(),
        "targetbucket": link.other.bucket,
        "endpoint": endpoint.host.as_str(),
        "secure": endpoint.secure,
        "region": stored.region,
        "credentials": { "accessKey": stored.access_key },
        "arn": arn(bucket, &link),
        "type": "replication",
        "api": "s3v4",
        "disableProxy": true,
        "isOnline": false,
    });
    if let Ok(store) = remote::connect(admin, &link.other.remote).await {
        let began = Instant::now();
        // A key that may only replicate is denied this request, which also shows that the store is up.
        let answer = has_bucket(&store, &link.other.bucket).await;
        if answer.unwrap_or_else(|error| error.has_code(&S3ErrorCode::AccessDenied)) {
            let nanoseconds = began.elapsed().as_nanos() as u64;
            target["isOnline"] = true.into();
            target["latency"] = json!({ "curr": nanoseconds, "avg": nanoseconds, "max": nanoseconds });
        }
    }
    Some(target)
}

/// The destination as the bucket's rules name it, by which `mc` matches rules, targets and figures.
fn arn(bucket: &Bucket, link: &ReplicationLink) -> String {
    minio::shown_arn(bucket.document(Document::Replication), &link.other.bucket)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::remote::{Remote, RemoteSetting};

    use super::*;

    #[test]
    fn a_target_must_be_a_destination_that_an_operator_has_allowed() {
        let store = |endpoint: &str| Remote {
            endpoint: endpoint.to_owned(),
            region: String::new(),
            access_key: String::new(),
            sealed: Default::default(),
            settings: [(RemoteSetting::Buckets, "photos=copy".to_owned())].into(),
        };
        let stores = [("north".to_owned(), store("http://north:9000")), ("west".to_owned(), store("https://West"))];
        let remotes = Remotes { version: 1, stores: stores.into() };
        let chosen = |bucket: &str, present: Option<&RemoteBucket>, endpoint: &str, secure, destination: &str| {
            let (endpoint, targetbucket) = (endpoint.to_owned(), destination.to_owned());
            choose(bucket, present.cloned(), &remotes, &Target { endpoint, secure, targetbucket, ..Target::default() })
        };
        let west = chosen("photos", None, "west:443", true, "copy").unwrap();
        assert_eq!(west.to_string(), "west/copy");
        assert_eq!(chosen("photos", Some(&west), "west", true, "copy").as_ref(), Ok(&west));
        assert_eq!(chosen("photos", Some(&west), "north:9000", false, "copy"), Err(TargetError::Taken(west.clone())));
        for (bucket, endpoint, secure, destination) in [
            ("logs", "west", true, "copy"),
            ("photos", "west", true, "photos"),
            ("photos", "west:443", false, "copy"),
            ("photos", "north:9001", false, "copy"),
            ("photos", "west@elsewhere", true, "copy"),
            ("photos", "", false, "copy"),
        ] {
            let refusal = chosen(bucket, None, endpoint, secure, destination);
            assert!(matches!(refusal, Err(TargetError::NotAllowed { .. })), "{endpoint}: {refusal:?}");
        }
    }
}
