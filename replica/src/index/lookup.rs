//! Predicts the scattered rows that applying a command will read, so that they can be [read
//! ahead](crate::raft::read_ahead). A wrong prediction costs only time.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, VersionId};
use holdfast_wire::object::Object;
use holdfast_wire::request::Write;

use super::apply::BATCH_SIZE;
use super::command::Command;
use super::key::{self, ExpiryKey, ExpiryKind, Table};
use super::rows::{GroupRow, GroupRows};
use super::{Index, IndexError, versions};

/// The rows of one key.
#[derive(Clone, Debug)]
pub struct Lookup {
    bucket: BucketId,
    key: ObjectKey,
    subject: Subject,
}

/// What the command changes under the key.
#[derive(Clone, Copy, Debug)]
enum Subject {
    Current,
    Version(VersionId),
    /// A current or noncurrent version that a lifecycle rule examines.
    Expiring(Seq),
    Retained(Seq),
    LastChange,
}

impl Lookup {
    pub fn of_write(write: &Write) -> Vec<Self> {
        let lookup = |key: &ObjectKey, subject| Self { bucket: write.bucket(), key: key.clone(), subject };
        match write {
            Write::Delete { keys, .. } => {
                let deletes = keys.iter().filter(|delete| !delete.is_placeholder());
                deletes.map(|it| lookup(&it.key, it.version.map_or(Subject::Current, Subject::Version))).collect()
            }
            Write::Rewind(rewind) | Write::RestrictedRewind(rewind, _) => {
                let current = rewind.steps.iter().map(|step| lookup(&step.key, Subject::Current));
                let earlier = rewind.steps.iter().filter_map(|it| Some(lookup(&it.key, Subject::Retained(it.target?))));
                current.chain(earlier).collect()
            }
            _ => Vec::from_iter(write.stored_key().map(|key| lookup(key, Subject::Current))),
        }
    }

    /// The versions that rows of [`Table::Expiry`] or [`Table::DeletedAt`] name.
    fn of_queue(rows: impl Iterator<Item = GroupRow>, subject: fn(Seq) -> Subject) -> Vec<Self> {
        let lookups = rows.map_while(Result::ok).filter_map(|(suffix, _)| {
            let ExpiryKey { bucket, what, .. } = key::read_expiry(&suffix)?;
            let ExpiryKind::Version(name, seq) = what else { return None };
            Some(Self { bucket, key: String::from_utf8(name).ok()?.try_into().ok()?, subject: subject(seq) })
        });
        lookups.collect()
    }
}

impl Command {
    /// Whether it is an expiry or a purge.
    pub fn is_cleanup(&self) -> bool {
        matches!(self, Self::Expire { .. } | Self::ExpireRuns(_) | Self::Forget { .. } | Self::TrimHistory { .. })
    }
}

impl Index {
    /// Whether rows come from this node's disk, so that a read makes the next one faster.
    pub fn is_on_disk(&self) -> bool {
        self.0.engine.opens_files()
    }

    /// The lookups of a command that is applied at `now_ms`. For an expiry or a purge, this reads the head of its queue.
    pub fn lookups(&self, command: &Command, now_ms: u64) -> Vec<Lookup> {
        if let Some(write) = command.write() {
            return Lookup::of_write(write);
        }

        let reader = self.reader();
        let rows = reader.rows();
        match command {
            Command::Expire { limit } => {
                let due = rows.older_than(Table::Expiry, now_ms.saturating_add(1));
                Lookup::of_queue(due.take(*limit as usize), Subject::Expiring)
            }
            Command::ExpireRuns(runs) => {
                let due = runs
                    .iter()
                    .flat_map(|run| rows.under(&key::expiry_run(run.due_ms, run.bucket)).take(run.limit as usize));
                Lookup::of_queue(due, Subject::Expiring)
            }
            Command::Forget { before_ms } => {
                let due = rows.older_than(Table::DeletedAt, *before_ms);
                Lookup::of_queue(due.take(BATCH_SIZE), Subject::Retained)
            }
            Command::TrimHistory { bucket } => self.trim_lookups(rows, *bucket, now_ms),
            _ => Vec::new(),
        }
    }

    fn trim_lookups(&self, rows: GroupRows<'_>, bucket: BucketId, now_ms: u64) -> Vec<Lookup> {
        let cutoff_ms = self.0.state.read().resident.histories.get(&bucket).map_or(0, |it| it.cutoff_ms(now_ms));
        let oldest = rows.under(&key::bucket(Table::History, bucket)).take(BATCH_SIZE);
        let due = oldest.map_while(|row| key::history::read(&row.ok()?.0).filter(|row| row.time_ms <= cutoff_ms));

        due.map(|row| Lookup {
            bucket,
            key: row.key,
            subject: row.retained.map_or(Subject::LastChange, Subject::Retained),
        })
        .collect()
    }

    /// Reads the rows of a lookup, and discards them. It holds no lock while it waits for the disk.
    pub fn load(&self, lookup: &Lookup) -> Result<(), IndexError> {
        let reader = self.reader();
        let rows = reader.rows();
        match lookup.subject {
            Subject::Retained(seq) => {
                let suffix = key::deleted(lookup.bucket, lookup.key.as_str().as_bytes(), seq);
                let Some(object) = rows.retained_at(&suffix)? else { return Ok(()) };
                load_blobs(rows, &object)
            }
            Subject::LastChange => rows.get(&key::history::last_change(lookup.bucket, &lookup.key)).map(drop),
            Subject::Current | Subject::Version(_) | Subject::Expiring(_) => self.load_versions(rows, lookup),
        }
    }

    fn load_versions(&self, rows: GroupRows<'_>, lookup: &Lookup) -> Result<(), IndexError> {
        let Some(bucket) = self.stored_bucket(lookup.bucket) else { return Ok(()) };
        let name = lookup.key.as_str().as_bytes();
        let has_history = HistoryWindow::of(&bucket).is_some();
        if has_history {
            rows.get(&key::history::last_change(bucket.id, &lookup.key))?;
        }

        let current = rows.object_at(&key::object(bucket.id, name))?.map(|object| object.summary);
        let null = || match &current {
            Some(summary) if !summary.versioned => Ok(Some(summary.seq)),
            _ => rows.record::<Seq>(&key::null(bucket.id, name)),
        };
        let removed = match lookup.subject {
            Subject::Version(VersionId::Of(seq)) => Some(seq),
            Subject::Version(VersionId::Null) => null()?,
            Subject::Expiring(seq) if current.as_ref().is_none_or(|summary| summary.seq != seq) => Some(seq),
            _ if bucket.versioning() == Versioning::Suspended => null()?,
            _ => None,
        };

        let mut rules = bucket.configuration.lifecycle.iter().flat_map(|lifecycle| &lifecycle.rules);
        let needs_others = current.is_none() || rules.any(|rule| rule.noncurrent.is_some_and(|it| it.newer > 0));
        if removed.is_some() || needs_others && bucket.versioning() != Versioning::Off {
            // The second takes the place of the first if that is removed.
            let count = if removed.is_some() { 2 } else { 1 };
            rows.under(&key::versions_of(bucket.id, name)).take(count).try_for_each(|row| row.map(drop))?;
        }
        if let Some(seq) = removed
            && let Some(object) = versions::by_seq(rows, bucket.id, name, seq)?
            && !has_history
        {
            load_blobs(rows, &object)?;
        }
        Ok(())
    }
}

fn load_blobs(rows: GroupRows<'_>, object: &Object) -> Result<(), IndexError> {
    object.blobs().into_iter().try_for_each(|blob| rows.get(&key::blob(blob)).map(drop))
}
