//! Live migration of a bucket from a remote. Requests only change the record in the root group; gateways do the work.

mod all;
pub mod command;
mod report;
pub mod routes;
mod settings;

use std::collections::BTreeMap;

use holdfast_gateway_store::KmsKeyMap;
use holdfast_gateway_sync::migration::settings::{WITH_SETTINGS, WITHOUT_LAST_SETTINGS};
use holdfast_gateway_sync::migration::source::CopyTime;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::migration::{Migration, MigrationChange, MigrationFindings, MigrationStage};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError, InvalidInput, MAX_ATTEMPTS};
use crate::cluster::OperationError;
use crate::resource::remote;

/// The state of a bucket does not allow the request. Each message follows the bucket's name.
#[derive(Debug, thiserror::Error)]
pub enum MigrationStateError {
    #[error("is already stored in this cluster")]
    Here,
    #[error("is not being migrated: start with `holdfast migrate BUCKET`")]
    Never,
    #[error("is in the migration stage \"{}\", which does not allow this operation", .0.as_str())]
    Stage(MigrationStage),
    #[error("has not been copied and compared yet: run `holdfast migrate BUCKET` to wait for that")]
    NotCompared,
    /// Writes through the other bucket would continue to go to the source.
    #[error("uses the same remote bucket as bucket {0:?}: release that one first")]
    Shared(String),
}

/// A request to start a migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StartMigrationRequest {
    /// The source remote, if the bucket is not attached yet.
    pub from: Option<String>,
    /// With `from`: the source bucket name, if different.
    pub existing: Option<String>,
    /// With `from`: the owner in this cluster. The default is the root key.
    pub owner: Option<String>,
    /// With `from`: also copy the policy, tags and CORS rules, and at the finish the lifecycle rules and the quota.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub settings: bool,
    /// Replaces SSE-KMS keys of the source, as `OLD=NEW` separated by commas. `OLD` may be `*`, and `NEW` may be
    /// `aws:kms` for the default key or `AES256` for SSE-S3. A running migration keeps its map if this is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms_keys: Option<String>,
}

/// A request to complete a migration.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FinishMigrationRequest {
    /// Keys that may be missing or different. An entry that ends in `*` is a prefix, and `*` alone completes the
    /// migration without contacting the source.
    pub accept: Vec<String>,
}

/// A request to abort a migration.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AbortMigrationRequest {
    /// Discard the changes that clients have made in this cluster.
    pub accept: bool,
}

/// The progress and report of a migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MigrationView {
    pub bucket: String,
    /// The source, as `REMOTE/BUCKET`.
    pub from: String,
    /// `announced`, `draining`, `opening`, `copying`, `comparing`, `compared`, `finishing` or `finished`. An abort goes
    /// through `reviewing`, `frozen`, `closing` and `aborted`.
    pub stage: String,
    /// Whether gateways still have work to do in this stage.
    pub working: bool,
    /// The number of source keys that the current pass has processed.
    pub keys: u64,
    /// The number of versions and delete markers of those keys.
    pub versions: u64,
    pub bytes: u64,
    /// Keys that are missing or different.
    pub differences: KeysView,
    /// The number of further differences, which were accepted.
    pub accepted: u64,
    /// The keys that clients had changed in this cluster at the last attempt to abort.
    pub changes: KeysView,
    /// The reason why the start or the abort was rejected.
    pub refusal: Option<String>,
    /// What the migration is waiting for.
    pub waiting: Option<String>,
    /// Follow-up tasks for the operator.
    pub notes: Vec<String>,
}

impl MigrationView {
    /// Whether everything is copied, and the migration only needs to be finished.
    fn is_complete(&self) -> bool {
        self.stage == MigrationStage::Compared.as_str() && self.differences.count == 0
    }
}

impl From<Migration> for MigrationView {
    fn from(record: Migration) -> Self {
        let keys = |found: MigrationFindings| KeysView { count: found.count, named: found.named.into_iter().collect() };
        Self {
            bucket: record.name.to_string(),
            from: record.origin.at.to_string(),
            stage: record.origin.stage.as_str().to_owned(),
            working: !record.rests(),
            keys: record.seen.keys,
            versions: record.seen.versions,
            bytes: record.seen.bytes,
            differences: keys(record.differences),
            accepted: record.seen.accepted,
            changes: keys(record.changes),
            refusal: record.refusal,
            waiting: record.waiting,
            notes: record.notes,
        }
    }
}

/// A set of keys in a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeysView {
    pub count: u64,
    /// The first 100 keys, each with its finding.
    pub named: BTreeMap<String, String>,
}

/// The latest migration of a bucket.
pub async fn show(admin: &Admin, name: &str) -> Result<MigrationView, AdminError> {
    update(admin, name, |_, last| last.ok_or(MigrationStateError::Never)).await
}

/// Starts a migration unless one is running. If the last comparison found differences, it is repeated.
pub async fn start(admin: &Admin, name: &str, spec: &StartMigrationRequest) -> Result<MigrationView, AdminError> {
    let kms_keys = spec.kms_keys.as_deref().map(str::parse::<KmsKeyMap>).transpose();
    let kms_keys = kms_keys.map_err(|error| InvalidInput::Body(error.to_string()))?;
    if let Some(remote) = &spec.from {
        let owner = spec.owner.as_deref().or(admin.root()).ok_or_else(|| InvalidInput::NoOwner(name.to_owned()))?;
        let at = RemoteBucket { remote: remote.clone(), bucket: spec.existing.as_deref().unwrap_or(name).to_owned() };
        check_unshared(&admin.buckets().await?, name, &at).map_err(|why| conflict(name, why))?;
        let settings = if spec.settings { Some(settings::read(admin, &at, name).await?) } else { None };
        let bucket = remote::bucket::create(admin, name, owner, remote, Some(&at.bucket)).await?;
        crate::resource::bucket::owner::require(admin, &bucket, spec.owner.as_deref()).await?;
        // A repeated request must not restore settings that were removed after the migration began.
        if let Some(settings) = settings
            && last(admin, &bucket).await?.is_none_or(|last| last.origin.stage == MigrationStage::Aborted)
        {
            for change in settings.due(&bucket, CopyTime::Start) {
                admin.change_bucket(name, change).await?;
            }
        }
    } else if spec.existing.is_some() || spec.owner.is_some() || spec.settings {
        return Err(InvalidInput::Body("`existing`, `owner` and `settings` need `from`".to_owned()).into());
    }
    set_key_map(admin, name, kms_keys).await?;
    let (id, all) = (admin.seams.random.next_u64(), admin.buckets().await?);
    let begin = |bucket: &Bucket, last: Option<Migration>| match last
        .filter(|last| last.origin.stage != MigrationStage::Aborted)
    {
        Some(mut last) => {
            if last.origin.stage == MigrationStage::Compared && last.differences.count > 0 {
                last.begin_pass(MigrationStage::Comparing);
            }
            Ok(last)
        }
        None => {
            let at = RemoteBucket::of(bucket).ok_or(MigrationStateError::Here)?;
            check_unshared(&all, name, &at)?;
            let notes = Vec::from_iter(spec.settings.then(|| WITH_SETTINGS.to_owned()));
            Ok(Migration { notes, ..Migration::new(bucket, at, id) })
        }
    };
    update(admin, name, begin).await
}

/// Stores the map with the bucket, where every gateway that ingests a version finds it. A new migration does not
/// inherit the map of an aborted one.
async fn set_key_map(admin: &Admin, name: &str, map: Option<KmsKeyMap>) -> Result<(), AdminError> {
    let (bucket, text) = (admin.bucket(name).await?, map.map(|map| map.to_string()));
    let applies = match MigrationStage::of(&bucket) {
        None => RemoteBucket::of(&bucket).is_some(),
        Some(stage) => text.is_some() && !stage.has_ended(),
    };
    if applies && bucket.document(Document::KeyMap) != text.as_deref() {
        admin.change_bucket(name, BucketChange::Document(Document::KeyMap, text)).await?;
    }
    Ok(())
}

fn check_unshared(all: &[Bucket], name: &str, at: &RemoteBucket) -> Result<(), MigrationStateError> {
    match all.iter().find(|other| other.name.as_str() != name && RemoteBucket::needed_by(other).as_ref() == Some(at)) {
        Some(other) => Err(MigrationStateError::Shared(other.name.to_string())),
        None => Ok(()),
    }
}

fn conflict(name: &str, why: MigrationStateError) -> AdminError {
    AdminError::conflict(format!("bucket {name:?} {why}"))
}

/// Requests the final comparison, after which the migration completes if nothing is missing.
pub async fn finish(admin: &Admin, name: &str, spec: &FinishMigrationRequest) -> Result<MigrationView, AdminError> {
    let finish = |_: &Bucket, last: Option<Migration>| {
        let mut record = last.ok_or(MigrationStateError::Never)?;
        match record.origin.stage {
            // It waits for the last settings of a source that is lost.
            MigrationStage::Finished if record.waiting.is_some() && spec.accept == ["*"] => {
                record.notes.push(WITHOUT_LAST_SETTINGS.to_owned());
                return Ok(record);
            }
            MigrationStage::Finished => return Ok(record),
            MigrationStage::Finishing if record.accepted == spec.accept => return Ok(record),
            MigrationStage::Compared | MigrationStage::Finishing => {}
            MigrationStage::Copying | MigrationStage::Comparing if spec.accept == ["*"] => {}
            MigrationStage::Announced
            | MigrationStage::Draining
            | MigrationStage::Opening
            | MigrationStage::Copying
            | MigrationStage::Comparing => {
                return Err(MigrationStateError::NotCompared);
            }
            stage => return Err(MigrationStateError::Stage(stage)),
        }
        record.begin_pass(MigrationStage::Finishing);
        Ok(Migration { accepted: spec.accept.clone(), ..record })
    };
    update(admin, name, finish).await
}

/// Requests that the bucket become a remote bucket again, provided that no changes are lost or the loss is accepted.
pub async fn abort(admin: &Admin, name: &str, spec: &AbortMigrationRequest) -> Result<MigrationView, AdminError> {
    let abort = |_: &Bucket, last: Option<Migration>| {
        let mut record = last.ok_or(MigrationStateError::Never)?;
        match record.origin.stage {
            MigrationStage::Announced | MigrationStage::Draining | MigrationStage::Opening => {
                record.origin.stage = MigrationStage::Closing
            }
            stage @ (MigrationStage::Copying
            | MigrationStage::Comparing
            | MigrationStage::Compared
            | MigrationStage::Finishing) => {
                (record.origin.stage, record.resume, record.discard) = (MigrationStage::Reviewing, stage, spec.accept);
            }
            MigrationStage::Reviewing | MigrationStage::Frozen => record.discard = spec.accept,
            MigrationStage::Closing | MigrationStage::Aborted => {}
            MigrationStage::Finished => return Err(MigrationStateError::Here),
        }
        Ok(record)
    };
    update(admin, name, abort).await
}

async fn last(admin: &Admin, bucket: &Bucket) -> Result<Option<Migration>, AdminError> {
    match admin.cluster.root(RootRequest::Migrations(Some(bucket.id))).await? {
        Response::Migrations(mut moves) => Ok(moves.pop()),
        _ => Err(OperationError::UnexpectedResponse.into()),
    }
}

/// Stores the migration record that `decide` returns, if it has changed. A gateway then picks it up.
async fn update(
    admin: &Admin,
    name: &str,
    decide: impl Fn(&Bucket, Option<Migration>) -> Result<Migration, MigrationStateError>,
) -> Result<MigrationView, AdminError> {
    for _ in 0..MAX_ATTEMPTS {
        let bucket = admin.bucket(name).await?;
        let last = last(admin, &bucket).await?;
        let next = decide(&bucket, last.clone()).map_err(|why| conflict(name, why))?;
        if last.as_ref() == Some(&next) {
            return Ok(next.into());
        }
        let revision = last.map_or(0, |last| last.revision) + 1;
        let next = Migration {
            revision,
            worker: None,
            refusal: None,
            waiting: None,
            changes: MigrationFindings::default(),
            ..next
        };
        match admin
            .bucket_request(name, RootRequest::ChangeMigration(MigrationChange::Save(Box::new(next.clone()))))
            .await
        {
            Err(AdminError::Operation(OperationError::Refused(RootRefusal::Changed))) => {}
            saved => return saved.map(|_| next.into()),
        }
    }
    Err(OperationError::Refused(RootRefusal::Changed).into())
}
