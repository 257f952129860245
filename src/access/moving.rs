//! Moves of buckets, as an operator orders and sees them. An order only changes root's record: gateways do the work.

use std::collections::BTreeMap;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::moving::{Migration, MigrationChange, MigrationFindings, MigrationStage};
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::provision::ProvisionFileError;
use super::{ATTEMPTS, Access, AccessError};
use crate::cluster::OperationError;

/// Why a move cannot do something now; each follows the bucket's name.
#[derive(Debug, thiserror::Error)]
pub enum MigrationStateError {
    /// Nothing to move.
    #[error("is here already")]
    Here,
    /// No move was asked for.
    #[error("is not moving: `holdfast migrate BUCKET` begins that")]
    Never,
    /// In this stage.
    #[error("is at the stage \"{}\" of its move, in which that cannot be done", .0.as_str())]
    Stage(MigrationStage),
    /// Too early to finish.
    #[error("is not copied and compared yet: `holdfast migrate BUCKET` waits for that")]
    NotCompared,
    /// Writes under the other name would go on over there.
    #[error("has its objects where bucket {0:?} has them: release that one first")]
    Shared(String),
}

/// A move that is to begin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "MoveWish")]
pub struct StartMigrationRequest {
    /// The remote that has the bucket, if it is not known here yet.
    pub from: Option<String>,
    /// With `from`: its name there, if that is another.
    pub existing: Option<String>,
    /// With `from`: who owns it here; the root key by default.
    pub owner: Option<String>,
}

/// A move that is to be finished.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "FinishWish")]
pub struct FinishMigrationRequest {
    /// Keys that may be missing or differ; one that ends in `*` is a prefix. `*` alone finishes without asking the other store.
    pub accept: Vec<String>,
}

/// A move that is to be aborted.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "AbortWish")]
pub struct AbortMigrationRequest {
    /// Whether to give up what clients have changed here.
    pub accept: bool,
}

/// How far a move is, and its report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MoveView")]
pub struct MigrationView {
    /// The bucket.
    pub bucket: String,
    /// `REMOTE/BUCKET`.
    pub from: String,
    /// `announced`, `draining`, `opening`, `copying`, `comparing`, `compared`, `finishing`, `finished`; of an abort `reviewing`, `frozen`,
    /// `closing`, `aborted`.
    pub stage: String,
    /// Whether gateways have work to do on it.
    pub working: bool,
    /// Keys of the other store that this pass has dealt with.
    pub keys: u64,
    /// Their versions and delete markers.
    pub versions: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Keys that are missing or differ.
    pub differences: KeysView,
    /// How many more do, and were accepted.
    pub accepted: u64,
    /// Keys that clients had changed here when an abort looked last.
    pub changes: KeysView,
    /// Why the move did not begin, or was not aborted.
    pub refusal: Option<String>,
    /// What it waits for.
    pub waiting: Option<String>,
    /// What is left to the operator.
    pub notes: Vec<String>,
}

/// Keys that a report is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeysView {
    /// How many.
    pub count: u64,
    /// The first hundred, each with what was found.
    pub named: BTreeMap<String, String>,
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

impl Access {
    /// The last move of a bucket.
    pub async fn show_move(&self, name: &str) -> Result<MigrationView, AccessError> {
        self.change_move(name, |_, last| last.ok_or(MigrationStateError::Never)).await
    }

    /// Begins a move, unless it is under way. One whose report has differences compares again.
    pub async fn begin_move(&self, name: &str, wish: &StartMigrationRequest) -> Result<MigrationView, AccessError> {
        if let Some(remote) = &wish.from {
            let owner =
                wish.owner.as_deref().or(self.root()).ok_or_else(|| ProvisionFileError::NoOwner(name.to_owned()))?;
            self.create_bucket_on(name, owner, remote, Some(wish.existing.as_deref().unwrap_or(name))).await?;
        } else if *wish != StartMigrationRequest::default() {
            return Err(ProvisionFileError::Body("`existing` and `owner` need `from`".to_owned()).into());
        }
        let (id, all) = (self.seams.random.next_u64(), self.buckets().await?);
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
                match all
                    .iter()
                    .find(|other| other.id != bucket.id && RemoteBucket::needed_by(other).as_ref() == Some(&at))
                {
                    Some(other) => Err(MigrationStateError::Shared(other.name.to_string())),
                    None => Ok(Migration::new(bucket, at, id)),
                }
            }
        };
        self.change_move(name, begin).await
    }

    /// Has both sides compared for the last time, and the move finished if nothing is missing.
    pub async fn finish_move(&self, name: &str, wish: &FinishMigrationRequest) -> Result<MigrationView, AccessError> {
        let finish = |_: &Bucket, last: Option<Migration>| {
            let mut record = last.ok_or(MigrationStateError::Never)?;
            match record.origin.stage {
                MigrationStage::Finished => return Ok(record),
                MigrationStage::Finishing if record.accepted == wish.accept => return Ok(record),
                MigrationStage::Compared | MigrationStage::Finishing => {}
                MigrationStage::Copying | MigrationStage::Comparing if wish.accept == ["*"] => {}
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
            Ok(Migration { accepted: wish.accept.clone(), ..record })
        };
        self.change_move(name, finish).await
    }

    /// Has the bucket become one elsewhere again, if that loses nothing or the loss is accepted.
    pub async fn abort_move(&self, name: &str, wish: &AbortMigrationRequest) -> Result<MigrationView, AccessError> {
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
                    (record.origin.stage, record.resume, record.discard) =
                        (MigrationStage::Reviewing, stage, wish.accept);
                }
                MigrationStage::Reviewing | MigrationStage::Frozen => record.discard = wish.accept,
                MigrationStage::Closing | MigrationStage::Aborted => {}
                MigrationStage::Finished => return Err(MigrationStateError::Here),
            }
            Ok(record)
        };
        self.change_move(name, abort).await
    }

    /// Saves what `decide` makes of the bucket's last move, if that is something else, for the next gateway to take up.
    async fn change_move(
        &self,
        name: &str,
        decide: impl Fn(&Bucket, Option<Migration>) -> Result<Migration, MigrationStateError>,
    ) -> Result<MigrationView, AccessError> {
        for _ in 0..ATTEMPTS {
            let bucket = self.bucket(name).await?;
            let Response::Moves(mut moves) = self.cluster.root(RootRequest::Moves(Some(bucket.id))).await? else {
                return Err(OperationError::OtherAnswer.into());
            };
            let last = moves.pop();
            let next = decide(&bucket, last.clone()).map_err(|why| AccessError::Move(name.to_owned(), why))?;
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
            match self.bucket_answer(name, RootRequest::ChangeMove(MigrationChange::Save(Box::new(next.clone())))).await
            {
                Err(AccessError::Operation(OperationError::Refused(RootRefusal::Changed))) => {}
                saved => return saved.map(|_| next.into()),
            }
        }
        Err(OperationError::Refused(RootRefusal::Changed).into())
    }
}
