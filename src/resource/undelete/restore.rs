//! Checks and restores single keys.

use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::condition::{ETags, WriteCondition};
use holdfast_wire::deleted::Undelete;
use holdfast_wire::history::{HistoryQuery, HistoryResponse};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Attributes, Object};
use holdfast_wire::recovery::UndeleteSource;
use holdfast_wire::request::{CopyObject, Refusal, Write, WriteOutcome};
use tokio::time::{Instant, sleep};

use super::{CONCURRENCY, Undeleted, invalid};
use crate::admin::AdminError;
use crate::cluster::OperationError;
use crate::resource::history::ask_shard;
use crate::resource::history::check::{RestoreCheck, UNREADABLE};

const OLD_MARKER: &str = "its delete marker is not within a history: name the key to restore it";
const IN_THE_WAY: &str = "the key has a current object or a newer version: use --replace to overwrite it";
const BEING_READ: &str = "its data is still being verified: repeat the command for this key in a minute";

/// How long a request waits for the verification of data. It is well below the timeout of a client.
pub const READ_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Which object of a key is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    Newest,
    Retained(Seq),
    /// The newest, if the key has any, because a listing has shown a delete marker. A marker that no history covers may
    /// be years old, so a prefix does not undo it.
    BehindMarker {
        is_in_history: bool,
    },
}

pub struct Restorer<'a> {
    pub check: RestoreCheck<'a>,
    pub replace: bool,
    /// When the restore that this request continues began, in Unix milliseconds.
    pub started_ms: Option<u64>,
    /// Without this, the large blobs of a key without an object are verified only for a limited time.
    pub repeats_pending: bool,
    /// After this, a key whose data is still being read is reported as pending.
    pub wait_until: Instant,
}

/// The text of a result: `Ok` if the key is back.
type Outcome = Result<String, String>;
/// `None` if a key behind a delete marker has no object.
type Attempt = Result<Option<Undeleted>, AdminError>;

impl Restorer<'_> {
    pub async fn restore_all(&self, wanted: Vec<(String, Choice)>) -> Result<Vec<Undeleted>, AdminError> {
        self.attempt_all(wanted).await?.into_iter().filter_map(Result::transpose).collect()
    }

    /// An error is the result of its key, so that it hides no restored key. Fails only if every key has an error.
    pub async fn restore_named(&self, keys: &[String], choice: Choice) -> Result<Vec<Undeleted>, AdminError> {
        let attempts = self.attempt_all(keys.iter().map(|key| (key.clone(), choice)).collect()).await?;
        if attempts.iter().all(Result::is_err) {
            return attempts.into_iter().filter_map(Result::transpose).collect();
        }

        let results = attempts.into_iter().zip(keys).filter_map(|(attempt, key)| {
            attempt.unwrap_or_else(|error| {
                let outcome = format!("it is unknown whether it was restored: {error}");
                Some(Undeleted { key: key.clone(), outcome, ..Default::default() })
            })
        });
        Ok(results.collect())
    }

    /// Attempts nothing if a key is invalid.
    async fn attempt_all(&self, wanted: Vec<(String, Choice)>) -> Result<Vec<Attempt>, AdminError> {
        let mut work = Vec::new();
        for (name, choice) in wanted {
            let key = name.clone().try_into().map_err(|_| invalid("key", &name, "1 to 1024 bytes"))?;
            work.push(self.result_of(name, key, choice));
        }
        Ok(stream::iter(work).buffered(CONCURRENCY).collect().await)
    }

    async fn result_of(&self, name: String, key: ObjectKey, choice: Choice) -> Attempt {
        let seq = if let Choice::Retained(seq) = choice { Some(seq) } else { None };
        let RestoreCheck { admin, bucket, .. } = self.check;

        let query = HistoryQuery::Source { bucket: bucket.id, key: key.clone(), seq };
        let mut chosen = None;
        let outcome = match ask_shard(admin, bucket, self.check.point_of(&key), query).await? {
            Some((HistoryResponse::Source(source), _)) => {
                if source.object.is_none() && matches!(choice, Choice::BehindMarker { .. }) {
                    return Ok(None);
                }
                if self.replace && !source.is_behind_marker {
                    chosen = source.object.as_ref().map(|object| object.summary.seq);
                }
                self.restore(&key, choice, *source).await?
            }
            Some(_) => return Err(OperationError::UnexpectedResponse.into()),
            None if self.started_ms.is_some() => {
                holdfast_wire::needed_for_protocol!(5);
                Err("the leader of its shard is too old to continue a restore".to_owned())
            }
            None => self.write(&key, self.undelete(&key, seq)).await?,
        };

        let back = outcome.is_ok();
        let outcome = outcome.unwrap_or_else(|reason| reason);
        let pending = outcome == BEING_READ;
        let version = chosen.filter(|_| pending).map(|seq| seq.to_string());
        Ok(Some(Undeleted { key: name, back, pending, version, outcome, ..Default::default() }))
    }

    async fn restore(&self, key: &ObjectKey, choice: Choice, source: UndeleteSource) -> Result<Outcome, AdminError> {
        if self.started_ms.is_some() && source.current_ms >= self.started_ms {
            return Ok(if source.is_restored {
                Ok("already restored".to_owned())
            } else {
                Err("a client may have written the key since the restore began: choose a version with --list"
                    .to_owned())
            });
        }
        let Some(object) = source.object else { return Ok(Err(Refusal::NotKept.to_string())) };
        if source.is_behind_marker && choice == (Choice::BehindMarker { is_in_history: false }) {
            return Ok(Err(OLD_MARKER.to_owned()));
        }

        if let Some(reason) = self.check.expiry(key, object.summary.size, &object.detail.tags) {
            return Ok(Err(reason));
        }
        if source.current_ms.is_some() && !self.replace {
            return Ok(Err(IN_THE_WAY.to_owned()));
        }
        let must_read = self.repeats_pending || source.current_ms.is_some();
        if let Some(reason) = self.data_obstacle(key, &object, must_read).await? {
            return Ok(Err(reason.to_owned()));
        }

        let write = if source.is_behind_marker {
            copy_over_marker(self.check.bucket.id, key, object)
        } else {
            self.undelete(key, Some(object.summary.seq))
        };
        self.write(key, write).await
    }

    /// Why the object's data is not known to be readable.
    async fn data_obstacle(
        &self,
        key: &ObjectKey,
        object: &Object,
        must_read: bool,
    ) -> Result<Option<&'static str>, AdminError> {
        let point = self.check.point_of(key);
        let blobs: Vec<_> = object.blobs().into_iter().map(|blob| (point, blob)).collect();

        loop {
            if let Some(unreadable) = self.check.unreadable(blobs.clone(), must_read).await? {
                return Ok((!unreadable.is_empty()).then_some(UNREADABLE));
            }
            if Instant::now() >= self.wait_until {
                return Ok(Some(BEING_READ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn undelete(&self, key: &ObjectKey, seq: Option<Seq>) -> Write {
        Write::Undelete(Undelete { bucket: self.check.bucket.id, key: key.clone(), seq, replace: self.replace })
    }

    async fn write(&self, key: &ObjectKey, write: Write) -> Result<Outcome, AdminError> {
        match self.check.admin.cluster.write(self.check.bucket, key, &write).await {
            Ok(WriteOutcome::Stored { seq, .. }) => Ok(Ok(seq.to_string())),
            Ok(_) => Err(OperationError::UnexpectedResponse.into()),
            Err(OperationError::Write(Refusal::InTheWay | Refusal::Condition(_))) => Ok(Err(IN_THE_WAY.to_owned())),
            Err(OperationError::Write(refusal)) => Ok(Err(refusal.to_string())),
            Err(error) => Err(error.into()),
        }
    }
}

/// Unlike the removal of the marker, a copy has a new age, so the rule that may have expired the object spares it.
fn copy_over_marker(bucket: BucketId, key: &ObjectKey, Object { summary, detail }: Object) -> Write {
    Write::Copy(CopyObject {
        bucket,
        key: key.clone(),
        condition: WriteCondition { if_none_match: Some(ETags::Any), ..WriteCondition::default() },
        from_bucket: bucket,
        from_key: key.clone(),
        from_version: Some(summary.version()),
        from_seq: summary.seq,
        owner: summary.owner,
        attributes: Attributes {
            headers: detail.headers,
            metadata: detail.metadata,
            tags: detail.tags,
            storage_class: summary.storage_class,
            lock: ObjectLock::default(),
            seal: detail.seal,
            acl: detail.acl,
        },
    })
}
