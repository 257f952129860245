//! Starts or resumes the replication of a whole bucket.

use holdfast_gateway_sync::replication::control::{EffectKind, ForeseenEffect};
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::remote::{RemoteBucket, Remotes};
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{failure, replicator};
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::replication::NamedDifference;
use crate::resource::remote;

/// The reason why no destination can be chosen for a bucket.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum DestinationChoiceError {
    #[error("no remote offers this bucket a destination: add the bucket to the list of `holdfast remote add --for`")]
    NoOffer,
    #[error(
        "remote {0:?} offers this bucket no destination: add the bucket to the list of `holdfast remote add --for`"
    )]
    NotOffered(String),
    #[error("several remotes offer this bucket a destination: choose one of {0} with --to")]
    Several(String),
    #[error("the bucket is already replicated with {0}: run `holdfast replicate stop` first")]
    Taken(RemoteBucket),
}

/// A request to replicate a whole bucket. A bucket that already has rules keeps them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StartReplicationRequest {
    /// The remote. It is only needed if several offer the bucket a destination.
    pub to: Option<String>,
    /// Allow the bucket to overwrite and delete what `overwrites` has listed. A bucket that was suspended by a restore
    /// or salvage needs it.
    pub resume: bool,
    /// With `resume`, the highest `newest_ms` of the listed pages. Objects that the destination got later are spared.
    /// The default is the present time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub named_until_ms: Option<u64>,
}

/// A bucket's replication after a start.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartedReplication {
    /// The destination, as `REMOTE/BUCKET`.
    pub to: String,
    /// Whether the destination is a standby, with which the bucket can switch roles.
    pub standby: bool,
    /// Whether the bucket already replicated in this way.
    pub already: bool,
    /// The differences between a primary and its standby that applications may notice after a failover.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// One page of what starting or resuming would do at the destination. A key may appear more than once.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OverwriteList {
    /// The number of keys that were compared for this page.
    pub compared: u64,
    /// What is overwritten or deleted, although it may be newer or the only copy.
    pub objects: Vec<NamedDifference>,
    /// This bucket's own copies of older versions, which are overwritten or deleted too.
    #[serde(default)]
    pub superseded: Vec<NamedDifference>,
    /// What the destination lacks and gets, even if it was deleted there.
    #[serde(default)]
    pub missing: Vec<NamedDifference>,
    /// When the newest of the listed objects was written, in Unix milliseconds by the destination's clock.
    #[serde(default)]
    pub newest_ms: Option<u64>,
    /// The `after` parameter of the next page; `null` on the last page.
    pub next: Option<String>,
}

pub async fn start(
    admin: &Admin,
    name: &str,
    request: &StartReplicationRequest,
) -> Result<StartedReplication, AdminError> {
    let (bucket, remotes) = (admin.bucket(name).await?, remotes_including(admin, request.to.as_deref()).await?);
    let before = ReplicationLink::of(&bucket);
    let present = before.as_ref().map(|link| &link.other);
    let to = choose(name, present, &remotes, request.to.as_deref()).map_err(AdminError::conflict)?;
    let stored = bucket.document(Document::Replication).map(str::to_owned);
    let document = stored.unwrap_or_else(|| ReplicationRules::everything(&to.bucket));
    let started = replicator(admin)?.start(&bucket, document, Some(&to.remote), request.resume).await;
    let started = started.map_err(|error| failure(name, error))?;
    let link = ReplicationLink::of(&started).ok_or(OperationError::UnexpectedResponse)?;
    if request.resume && !link.role.is_paired() {
        let until_ms = request.named_until_ms.unwrap_or_else(|| admin.seams.clock.unix_millis());
        replicator(admin)?.allow_overwrites(&started, until_ms).await.map_err(|error| failure(name, error))?;
    }
    let already = before.is_some_and(|before| (before.role, before.round) == (link.role, link.round));
    let warnings = super::comparison::SiteWarnings::of(admin, &started).await.texts;
    Ok(StartedReplication { to: to.to_string(), standby: link.role.is_paired(), already, warnings })
}

/// The buckets that are suspended or, with `to`, may replicate to that remote.
pub async fn candidates(
    admin: &Admin,
    to: Option<&str>,
    after: Option<BucketName>,
) -> Result<BucketPage<String>, AdminError> {
    let page = admin.bucket_page(BucketFilter::All, BucketDetail::BARE, after).await?;
    let remotes = remotes_including(admin, to).await?;

    let is_candidate = |bucket: &&Bucket| match (ReplicationLink::of(bucket), to) {
        _ if bucket.configuration.relations.site.is_some() => false,
        (Some(link), Some(to)) => link.role.takes_writes() && link.other.remote == to,
        (Some(link), None) => link.role == SiteRole::Suspended,
        (None, Some(_)) => {
            RemoteBucket::needed_by(bucket).is_none() && choose(bucket.name.as_str(), None, &remotes, to).is_ok()
        }
        (None, None) => false,
    };
    let names = page.buckets.iter().filter(is_candidate).map(|bucket| bucket.name.to_string()).collect();
    Ok(page.with(names))
}

pub async fn overwrites(
    admin: &Admin,
    name: &str,
    to: Option<&str>,
    after: Option<String>,
) -> Result<OverwriteList, AdminError> {
    let (bucket, remotes) = (admin.bucket(name).await?, remotes_including(admin, to).await?);
    let present = ReplicationLink::of(&bucket).map(|link| link.other);
    let to = choose(name, present.as_ref(), &remotes, to).map_err(AdminError::conflict)?;
    let page = replicator(admin)?.overwrites(&bucket, &to, after).await.map_err(|error| failure(name, error))?;
    let named = |kind| {
        let name = |it: &ForeseenEffect| NamedDifference { key: it.key.to_string(), what: it.what.clone() };
        page.effects.iter().filter(|effect| effect.kind == kind).map(name).collect()
    };
    Ok(OverwriteList {
        compared: page.compared,
        objects: named(EffectKind::Destroys),
        superseded: named(EffectKind::Supersedes),
        missing: named(EffectKind::Creates),
        newest_ms: Some(page.effects.iter().map(|effect| effect.modified_ms).max().unwrap_or(0)),
        next: page.next,
    })
}

async fn remotes_including(admin: &Admin, name: Option<&str>) -> Result<Remotes, AdminError> {
    let remotes = remote::all(admin).await?;
    match name.map(|name| (name, remotes.stores.get(name))) {
        Some((name, None)) => Err(AdminError::NoSuchRemote(name.to_owned())),
        Some((name, Some(found))) if !found.is_store() => Err(remote::not_a_store(name)),
        _ => Ok(remotes),
    }
}

/// Chooses the destination. A replicated bucket keeps its own, because another would silently replace its rules.
fn choose(
    bucket: &str,
    present: Option<&RemoteBucket>,
    remotes: &Remotes,
    to: Option<&str>,
) -> Result<RemoteBucket, DestinationChoiceError> {
    let is_chosen = |remote: &str| to.is_none_or(|to| to == remote);
    match present {
        Some(present) if is_chosen(&present.remote) => return Ok(present.clone()),
        Some(present) => return Err(DestinationChoiceError::Taken(present.clone())),
        None => {}
    }
    let offers = remotes.stores.iter().filter(|(name, _)| is_chosen(name)).filter_map(|(name, remote)| {
        Some(RemoteBucket { remote: name.clone(), bucket: remote.destination_of(bucket)?.to_owned() })
    });
    match (&offers.collect::<Vec<_>>()[..], to) {
        ([only], _) => Ok(only.clone()),
        ([], None) => Err(DestinationChoiceError::NoOffer),
        ([], Some(to)) => Err(DestinationChoiceError::NotOffered(to.to_owned())),
        (several, _) => {
            let names: Vec<_> = several.iter().map(|offer| offer.remote.as_str()).collect();
            Err(DestinationChoiceError::Several(names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::remote::{Remote, RemoteSetting};

    use super::*;

    #[test]
    fn the_destination_is_the_present_one_or_the_only_offer() {
        let store = |buckets: &str| Remote {
            endpoint: "http://store".to_owned(),
            region: String::new(),
            access_key: String::new(),
            sealed: Default::default(),
            settings: [(RemoteSetting::Buckets, buckets.to_owned())].into(),
        };
        let stores = [("north".to_owned(), store("logs")), ("west".to_owned(), store("photos=photos-dr,logs"))];
        let remotes = Remotes { version: 1, stores: stores.into() };
        let chosen = |bucket, present, to| choose(bucket, present, &remotes, to).map(|at| at.to_string());
        assert_eq!(chosen("photos", None, None).as_deref(), Ok("west/photos-dr"));
        assert_eq!(chosen("photos", None, Some("north")), Err(DestinationChoiceError::NotOffered("north".to_owned())));
        assert_eq!(chosen("other", None, None), Err(DestinationChoiceError::NoOffer));
        assert_eq!(chosen("logs", None, None), Err(DestinationChoiceError::Several("north, west".to_owned())));
        assert_eq!(chosen("logs", None, Some("west")).as_deref(), Ok("west/logs"));
        let north = RemoteBucket { remote: "north".to_owned(), bucket: "logs".to_owned() };
        assert_eq!(chosen("logs", Some(&north), None).as_deref(), Ok("north/logs"));
        assert_eq!(chosen("logs", Some(&north), Some("west")), Err(DestinationChoiceError::Taken(north.clone())));
    }
}
