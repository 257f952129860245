//! Creates standby buckets, which take the versions of a primary in another cluster.

use holdfast_gateway_sync::replication::control::SiteMismatch;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::identity::EntityKind;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{ReplicationLink, SiteRole};

use super::placement::BucketPlacement;
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::explain::{self, ExplainRequest};
use crate::resource::remote::{self, destinations};

/// The permission that the primary's access key needs on the standby's objects.
const ACTION: &str = "s3:ReplicateObject";

/// The link of a new standby. `primary` is `REMOTE/BUCKET`, and `key` is the access key with which it calls.
pub fn link(primary: &str, key: &str) -> Result<ReplicationLink, AdminError> {
    let parts = primary.rsplit_once('/');
    let parts = parts.filter(|(remote, bucket)| !remote.is_empty() && bucket.parse::<BucketName>().is_ok());
    let (remote, bucket) = parts.ok_or_else(|| InvalidInput::Value {
        what: "the primary of a standby".to_owned(),
        value: primary.to_owned(),
        expected: "REMOTE/BUCKET, such as east/photos",
    })?;
    destinations::check_name(remote).map_err(AdminError::invalid)?;
    let other = RemoteBucket { remote: remote.to_owned(), bucket: bucket.to_owned() };
    Ok(ReplicationLink { key: key.to_owned(), ..ReplicationLink::new(SiteRole::Standby, other, 0) })
}

/// Creates a standby, or returns it if it exists with the same primary and key. The primary is not contacted.
pub async fn create(
    admin: &Admin,
    name: &str,
    owner: &str,
    link: &ReplicationLink,
    placement: BucketPlacement,
) -> Result<Bucket, AdminError> {
    let site = &link.other.remote;
    let stored = remote::all(admin).await?.stores.remove(site);
    if !stored.ok_or_else(|| AdminError::NoSuchRemote(site.clone()))?.is_store() {
        return Err(remote::not_a_store(site));
    }
    require_key(admin, &link.key).await?;
    let bucket = super::create_with(admin, name, owner, placement, Some((Document::Link, link.to_string()))).await?;
    match ReplicationLink::of(&bucket) {
        Some(has) if (has.role, &has.other, &has.key) == (link.role, &link.other, &link.key) => Ok(bucket),
        _ => Err(AdminError::conflict(format!(
            "bucket {name:?} already exists, and is not a standby of {} with this key",
            link.other
        ))),
    }
}

/// What would keep the primary or applications from using a new standby. The primary is not contacted.
pub async fn warning(
    admin: &Admin,
    name: &str,
    owner: &str,
    link: &ReplicationLink,
) -> Result<Option<String>, AdminError> {
    let mut texts = Vec::from_iter(missing_permission(admin, name, &link.key).await?);
    texts.extend(SiteMismatch::of_names(name, &link.other.bucket).map(|names| names.to_string()));
    if !super::owner::exists(admin, owner).await? {
        texts.push(format!(
            "the owner {owner} is not a user of this site, and a pair of buckets replicates no users or keys"
        ));
    }
    Ok((!texts.is_empty()).then(|| texts.join("; ")))
}

/// Fails unless this cluster has the access key.
pub async fn require_key(admin: &Admin, key: &str) -> Result<(), AdminError> {
    match admin.root() == Some(key) || admin.identities().await?.keys.contains_key(key) {
        true => Ok(()),
        false => Err(AdminError::NoSuch { kind: EntityKind::Key, name: key.to_owned() }),
    }
}

/// Explains why `key` may not replicate to the bucket; `None` if it may. That is no error, because a bucket policy can
/// grant the permission only after the bucket was created.
pub async fn missing_permission(admin: &Admin, name: &str, key: &str) -> Result<Option<String>, AdminError> {
    let (action, resource) = (ACTION.to_owned(), format!("arn:aws:s3:::{name}/*"));
    let request = ExplainRequest { key: Some(key.to_owned()), action, resource, ..ExplainRequest::default() };
    let explanation = explain::explain(admin, &request).await?;
    Ok((explanation.decision != "allowed").then(|| {
        let (resource, why) = (&request.resource, &explanation.why);
        format!("replication is refused until key {key} has {ACTION} on {resource}: {why}")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_is_a_remote_and_a_bucket() {
        assert_eq!(link("east/photos", "AKIA1").unwrap().other.to_string(), "east/photos");
        for primary in ["", "east", "east/", "/photos", "east/Photos", "far east/photos", "a/b/photos"] {
            assert_eq!(link(primary, "AKIA1").unwrap_err().status(), 400, "{primary}");
        }
    }
}
