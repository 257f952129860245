//! PutBucketReplication, GetBucketReplication and DeleteBucketReplication, and what replication means for requests
//! to objects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::error::{custom, not_implemented, of_replication, of_route};
use holdfast_gateway_protocol::xml::{delete_replication, stored, writing};
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::replication::rules::{ReplicationRules, minio};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::MigrationStage;
use holdfast_wire::object::Object;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{DeliveryState, ReplicationLink, ReplicationRefusal, SiteRole, VersionDelivery};
use holdfast_wire::request::Refusal;
use http::{StatusCode, header};
use quick_cache::sync::Cache;
use s3s::dto::{
    DeleteBucketReplicationInput, DeleteBucketReplicationOutput, GetBucketReplicationInput, GetBucketReplicationOutput,
    PutBucketReplicationInput, PutBucketReplicationOutput, ReplicationStatus,
};
use s3s::{S3Request, S3Response, S3Result};
use tokio::time::{Instant, timeout};

use super::unconfigured::MissingConfiguration;
use super::{ResponseDocument, ResponseStatus, S3Service};

/// How long a request to an object waits for the current record of its bucket.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(250);

/// The number of parsed configurations that a gateway keeps.
const CACHED_RULES_MAX: usize = 1024;

/// Parsed configurations, by bucket and revision.
pub(super) struct ReplicationRulesCache(Cache<(BucketId, u64), Arc<ReplicationRules>>);

impl ReplicationRulesCache {
    pub fn new() -> Self {
        Self(Cache::new(CACHED_RULES_MAX))
    }

    fn of(&self, bucket: &Bucket) -> Option<Arc<ReplicationRules>> {
        let key = (bucket.id, bucket.revision);
        self.0.get(&key).or_else(|| {
            let rules = Arc::new(ReplicationRules::of(bucket).ok()??);
            self.0.insert(key, rules.clone());
            Some(rules)
        })
    }
}

/// The primaries for which this process has checked whether they were superseded while it was down.
pub(super) struct CheckedPrimaries {
    started: Instant,
    buckets: parking_lot::RwLock<BTreeSet<BucketId>>,
}

impl CheckedPrimaries {
    pub fn new() -> Self {
        Self { started: Instant::now(), buckets: Default::default() }
    }
}

pub async fn get(
    s3: &S3Service,
    req: S3Request<GetBucketReplicationInput>,
) -> S3Result<S3Response<GetBucketReplicationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let mut configuration = match (bucket.document(Document::Replication), ReplicationLink::of(&bucket)) {
        (Some(document), _) => stored::read(document)?,
        // A promoted standby sends everything without having been configured.
        (None, Some(link)) if link.role.sends() => stored::read(&ReplicationRules::everything(&link.other.bucket))?,
        (None, _) => return Err(MissingConfiguration::Replication.error()),
    };
    minio::restore(&mut configuration);
    let extended = delete_replication::unfold(&stored::write(&configuration)?);
    let mut response = S3Response::new(GetBucketReplicationOutput { replication_configuration: Some(configuration) });
    if let Some(document) = extended {
        let document = format!(r#"<?xml version="1.0" encoding="UTF-8"?>{document}"#);
        response.extensions.insert(ResponseDocument(writing::finished(document.as_bytes())));
    }
    Ok(response)
}

pub async fn put(
    s3: &S3Service,
    req: S3Request<PutBucketReplicationInput>,
) -> S3Result<S3Response<PutBucketReplicationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    if MigrationStage::of(&bucket).is_some() {
        return Err(of_replication(&ReplicationRefusal::Migrating));
    }
    if RemoteBucket::of(&bucket).is_some() {
        return Err(of_replication(&ReplicationRefusal::Remote));
    }
    let mut configuration = req.input.replication_configuration;
    // The generated IDs are stable, so that putting the same configuration again begins no pass.
    for (number, rule) in (1_u32..).zip(&mut configuration.rules) {
        rule.id = rule.id.take().filter(|id| !id.is_empty()).or_else(|| Some(format!("holdfast-rule-{number}")));
    }
    let target = minio::translate(&mut configuration);
    let document = stored::write(&configuration)?;
    let rules = ReplicationRules::parse(&document)?;
    let remote = match target {
        Some(arn) => Some(remote_of(s3, &arn, rules.destination()).await?),
        None => None,
    };
    Box::pin(replicator(s3)?.start(&bucket, document, remote.as_deref(), false)).await?;
    Ok(S3Response::new(PutBucketReplicationOutput {}))
}

/// The remote that a target ARN of `mc replicate` stands for. An unknown one gets the error of one that is not allowed.
async fn remote_of(s3: &S3Service, arn: &str, destination: &str) -> S3Result<String> {
    let remotes = s3.router.remotes(0).await.map_err(of_route)?.unwrap_or_default();
    let found = remotes.stores.into_keys().find(|remote| minio::target_arn(remote, destination) == arn);
    found.ok_or_else(|| of_replication(&ReplicationRefusal::NoDestination(destination.to_owned())))
}

pub async fn delete(
    s3: &S3Service,
    req: S3Request<DeleteBucketReplicationInput>,
) -> S3Result<S3Response<DeleteBucketReplicationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    match SiteRole::of(&bucket) {
        None => s3.router.ensure_bucket(&bucket.name, None).await.map_err(of_route)?,
        Some(SiteRole::Source) => Box::pin(replicator(s3)?.stop(&bucket, false)).await?,
        // An operator has made the pairing, and deleting a suspended link would let a new one overwrite newer objects.
        Some(role) => {
            let message = format!(
                "The bucket's replication role is {role}, so only an operator can end its replication, with `holdfast \
                 replicate stop`."
            );
            return Err(custom("InvalidBucketState", StatusCode::CONFLICT, message));
        }
    }
    let mut response = S3Response::new(DeleteBucketReplicationOutput {});
    // MinIO answers 200, and `mc replicate rm` reports S3's 204 as a failure.
    let agent = req.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    if s3.config.minio.is_some() || agent.is_some_and(|agent| agent.contains(" minio-go/")) {
        response.extensions.insert(ResponseStatus(StatusCode::OK));
    }
    Ok(response)
}

fn replicator(s3: &S3Service) -> S3Result<Replicator> {
    s3.replicator().ok_or_else(|| not_implemented("Replication on a gateway without remotes"))
}

impl S3Service {
    /// Holds back the first writes to a primary until the other site has had the chance to fence it.
    pub(super) async fn check_superseded(&self, bucket: &Bucket) -> S3Result<()> {
        let CheckedPrimaries { started, buckets } = &*self.checked_primaries;
        if SiteRole::of(bucket) != Some(SiteRole::Primary) || buckets.read().contains(&bucket.id) {
            return Ok(());
        }
        Box::pin(async {
            if let Some(replicator) = self.replicator() {
                replicator.fence_if_superseded(bucket, started.elapsed()).await?;
            }
            buckets.write().insert(bucket.id);
            Ok(())
        })
        .await
    }

    /// Rejects a write to a standby or a fenced bucket before its body is uploaded. The cached record may predate a
    /// promotion, so the shard decides unless the root group confirms the role.
    pub(super) async fn check_site_role(&self, bucket: &Bucket) -> S3Result<()> {
        let refusal = |bucket: &Bucket| match SiteRole::of(bucket)? {
            SiteRole::Standby => Some(Refusal::Standby),
            SiteRole::Fenced => Some(Refusal::Fenced),
            SiteRole::Source | SiteRole::Suspended | SiteRole::Primary | SiteRole::Demoting => None,
        };
        if refusal(bucket).is_some()
            && let Some(confirmed) = self.refreshed(bucket).await.as_deref().and_then(refusal)
        {
            return Err(of_route(RouteError::Refused(confirmed)));
        }
        Ok(())
    }

    /// The value of `x-amz-replication-status`; `None` for an object that is not replicated.
    pub(super) async fn replication_status(
        &self,
        bucket: &Bucket,
        key: &str,
        object: &Object,
        delivery: Option<VersionDelivery>,
    ) -> Option<ReplicationStatus> {
        let delivery = delivery?;
        let is_outdated = delivery.state != DeliveryState::Replica && bucket.revision < delivery.revision;
        let fresh = if is_outdated { self.refreshed(bucket).await } else { None };
        let bucket = fresh.as_deref().unwrap_or(bucket);
        let is_selected = || {
            ReplicationLink::of(bucket).is_some_and(|link| {
                link.role.is_paired()
                    || self.replication_rules.of(bucket).is_some_and(|rules| selects(&rules, &link, key, object))
            })
        };
        // The feed passes over such an object, so its shard reports it as delivered.
        let is_skipped = || {
            let rules = self.replication_rules.of(bucket);
            ReplicationLink::of(bucket).is_some_and(|link| !link.role.is_paired())
                && rules
                    .is_some_and(|all| all.rule_for(key, &object.detail.tags).is_some_and(|rule| rule.skips(object)))
        };
        let is_failed = delivery.state != DeliveryState::Replica && is_skipped();
        let delivery = if is_failed { VersionDelivery { state: DeliveryState::Failed, ..delivery } } else { delivery };
        status(delivery, bucket.revision, is_selected).map(ReplicationStatus::from_static)
    }

    /// Reads a bucket again from the root group; `None` if that fails or takes long.
    async fn refreshed(&self, bucket: &Bucket) -> Option<Arc<Bucket>> {
        let fresh = timeout(REFRESH_TIMEOUT, Box::pin(self.router.bucket_now(&bucket.name))).await;
        fresh.ok()?.ok().filter(|fresh| fresh.id == bucket.id)
    }
}

/// Whether a version is sent to an ordinary bucket. Of the existing versions, only current ones are.
fn selects(rules: &ReplicationRules, link: &ReplicationLink, key: &str, object: &Object) -> bool {
    let (modified_ms, is_current) = (object.summary.modified_ms, object.detail.noncurrent_ms.is_none());
    rules.rule_for(key, &object.detail.tags).is_some_and(|rule| rule.reaches_back_to(modified_ms, link))
        && (is_current || modified_ms >= link.since_ms)
}

/// Combines a shard's report with the rules of the bucket's `revision`. A report about other rules proves nothing.
fn status(delivery: VersionDelivery, revision: u64, is_selected: impl Fn() -> bool) -> Option<&'static str> {
    match delivery.state {
        DeliveryState::Replica => Some(ReplicationStatus::REPLICA),
        _ if revision < delivery.revision => Some(ReplicationStatus::PENDING),
        _ if !is_selected() => None,
        DeliveryState::Failed => Some(ReplicationStatus::FAILED),
        DeliveryState::Completed if revision == delivery.revision => Some(ReplicationStatus::COMPLETED),
        DeliveryState::Completed | DeliveryState::Pending => Some(ReplicationStatus::PENDING),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::replication::{configuration, link, rule};

    use super::*;

    fn parsed(rules: &str) -> ReplicationRules {
        ReplicationRules::parse(&configuration(rules)).unwrap()
    }

    #[test]
    fn completed_requires_the_rules_that_the_shard_has() {
        for (state, revision, is_selected, expected) in [
            (DeliveryState::Completed, 5, true, Some("COMPLETED")),
            (DeliveryState::Completed, 5, false, None),
            (DeliveryState::Completed, 4, false, Some("PENDING")),
            (DeliveryState::Completed, 6, true, Some("PENDING")),
            (DeliveryState::Pending, 5, true, Some("PENDING")),
            (DeliveryState::Failed, 5, true, Some("FAILED")),
            (DeliveryState::Replica, 4, false, Some("REPLICA")),
        ] {
            let delivery = VersionDelivery { state, revision: 5 };
            assert_eq!(status(delivery, revision, || is_selected), expected, "{state:?} at revision {revision}");
        }
    }

    #[test]
    fn an_existing_version_that_is_not_current_has_no_status() {
        let selected = |(modified_ms, noncurrent_ms)| {
            let mut object = Object::default();
            (object.summary.modified_ms, object.detail.noncurrent_ms) = (modified_ms, noncurrent_ms);
            selects(&parsed(&rule(1, "", "Enabled", "")), &link(), "k", &object)
        };
        assert_eq!([(99, None), (99, Some(99)), (100, Some(101))].map(selected), [true, false, true]);
    }
}
