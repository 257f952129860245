//! Carries out what [`replication`](super::replication) decides about the buckets of a provision file.

use futures::future::join_all;
use holdfast_gateway_sync::replication::control::ControlError;
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::RequestId;
use holdfast_wire::remote::{RemoteBucket, Remotes};
use holdfast_wire::replication::{ReplicationChange, SiteRole};
use holdfast_wire::request::RootRequest;

use super::apply::{ApplyMode, Provisioning};
use super::replication::{ReplicationStep, destination, obstacle, step};
use super::{BucketEntry, buckets};
use crate::admin::{Admin, AdminError};
use crate::resource::bucket::standby;
use crate::resource::remote;
use crate::resource::replication::{failure, replicator};

/// What has become of an attempt to start replication.
enum StartOutcome {
    Started,
    /// The remote has lost its secret in a restore.
    NoSecret,
    /// Both the bucket and its ordinary destination have objects, or a former standby may have more than the bucket.
    MayOverwrite,
}

impl Provisioning<'_> {
    /// Leaves out each new bucket that its destination may not accept, and returns the first reason. The other site may
    /// have been promoted, and a new, empty bucket would then take the writes that belong there.
    pub(super) async fn without_refused_buckets<'e>(
        &mut self,
        entries: &'e [BucketEntry],
    ) -> Result<(Vec<&'e BucketEntry>, Option<AdminError>), AdminError> {
        // A dry run has not added the remotes, so it cannot ask them.
        if self.mode == ApplyMode::DryRun {
            return Ok((entries.iter().collect(), None));
        }
        let admin = self.admin;
        let results = join_all(entries.iter().map(|entry| may_apply(admin, entry))).await;
        let (mut accepted, mut refusal) = (Vec::new(), None);
        for (entry, result) in entries.iter().zip(results) {
            match result {
                Ok(true) => accepted.push(entry),
                Ok(false) => {
                    self.note(format!("bucket {} is not created, because its destination has no secret", entry.name));
                }
                Err(error @ AdminError::Remote { .. }) => refusal = refusal.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        Ok((accepted, refusal))
    }

    /// Applies the entries' replication. A destination that fails does not keep the other buckets from starting.
    pub(super) async fn replication(&mut self, buckets: &[(&BucketEntry, Bucket)]) -> Result<(), AdminError> {
        let (admin, mode, mut starts) = (self.admin, self.mode, Vec::new());
        for (entry, bucket) in buckets {
            match step(entry, bucket) {
                ReplicationStep::Nothing => {}
                ReplicationStep::Skip(note) => self.note(note),
                ReplicationStep::Start(to) => starts.push((bucket, to)),
                ReplicationStep::Allow(key) => self.allow(bucket, key).await?,
            }
            let is_standby = SiteRole::of(bucket) == Some(SiteRole::Standby);
            if let Some(key) = entry.standby_key.as_deref().filter(|_| is_standby && mode == ApplyMode::Apply)
                && let Some(note) = standby::missing_permission(admin, &entry.name, key).await?
            {
                self.note(note);
            }
        }
        let results = join_all(starts.iter().map(|&(bucket, to)| start(admin, mode, bucket, to))).await;
        let mut first_error = None;
        for ((Bucket { name, .. }, to), result) in starts.into_iter().zip(results) {
            match result {
                Ok(StartOutcome::Started) => self.result.changed.push(format!("replication of bucket {name}")),
                Ok(StartOutcome::NoSecret) => {
                    self.note(format!("bucket {name} is not replicated, because remote {to} has no secret"));
                }
                Ok(StartOutcome::MayOverwrite) => self.note(format!(
                    "bucket {name} is not replicated, because that could overwrite newer objects at remote {to}; \
                     `holdfast replicate start {name} --to {to}` names them, and starts it with --yes"
                )),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    async fn allow(&mut self, bucket: &Bucket, key: &str) -> Result<(), AdminError> {
        let (admin, name) = (self.admin, bucket.name.as_str());
        if self.mode == ApplyMode::Apply {
            standby::require_key(admin, key).await?;
            let request = RequestId(admin.seams.random.next_u128());
            let change = ReplicationChange::Allow { key: key.to_owned() };
            admin.bucket_request(name, RootRequest::ChangeReplication { request, bucket: bucket.id, change }).await?;
        }
        self.result.changed.push(format!("standby key of bucket {name}"));
        Ok(())
    }
}

/// Asks the destination of a bucket that is yet to be created. Returns `false` if its remote has no secret.
async fn may_apply(admin: &Admin, entry: &BucketEntry) -> Result<bool, AdminError> {
    let (name, Some(to)) = (entry.name.as_str(), entry.replicate_to.as_deref()) else { return Ok(true) };
    match admin.bucket(name).await {
        Err(AdminError::NoSuchBucket(_)) => {}
        found => return found.map(|_| true),
    }
    let remotes = remote::all(admin).await?;
    if has_no_secret(&remotes, to) {
        return Ok(false);
    }
    let at = RemoteBucket { remote: to.to_owned(), bucket: destination(name, to, &remotes)?.to_owned() };
    let why = match replicator(admin)?.probe(&buckets::blank(name, None)?, &at).await {
        Ok(report) => match report.and_then(|report| obstacle(name, &report)) {
            Some(obstacle) => format!("{at} {obstacle}"),
            None => return Ok(true),
        },
        Err(ControlError::OtherSide(cause)) => format!(
            "{at} has not told its role: {cause}. Provision again when it responds and accepts the remote's access key"
        ),
        Err(error) => return Err(failure(name, error)),
    };
    let why = format!(
        "bucket {name:?} was not created, because {why}. If this cluster replaces a lost site, promote {at} unless it \
         is the primary, and run `holdfast bucket create {name} --standby-of {at} --key KEY` here"
    );
    Err(AdminError::Remote { name: to.to_owned(), why })
}

fn has_no_secret(remotes: &Remotes, name: &str) -> bool {
    remotes.stores.get(name).is_some_and(|remote| remote.sealed.is_empty())
}

/// Starts replicating everything to the remote `to`, unless that could overwrite objects there.
async fn start(admin: &Admin, mode: ApplyMode, bucket: &Bucket, to: &str) -> Result<StartOutcome, AdminError> {
    let (name, remotes) = (bucket.name.as_str(), remote::all(admin).await?);
    if has_no_secret(&remotes, to) {
        return Ok(StartOutcome::NoSecret);
    }
    if mode == ApplyMode::DryRun {
        return Ok(StartOutcome::Started);
    }
    let at = RemoteBucket { remote: to.to_owned(), bucket: destination(name, to, &remotes)?.to_owned() };
    let replicator = replicator(admin)?;
    let started = match replicator.may_overwrite(bucket, &at).await {
        Ok(true) => return Ok(StartOutcome::MayOverwrite),
        Ok(false) => replicator.start(bucket, ReplicationRules::everything(&at.bucket), Some(to), false).await,
        Err(error) => Err(error),
    };
    match started {
        Ok(_) => Ok(StartOutcome::Started),
        Err(ControlError::StandbyMayLose) => Ok(StartOutcome::MayOverwrite),
        // The other site may still be installed, and a process repeats its provisioning after this kind of error.
        Err(ControlError::OtherSide(cause)) => Err(AdminError::Remote {
            name: to.to_owned(),
            why: format!(
                "the replication of bucket {name:?} has not started: {cause}. Provision again when the destination \
                 exists and responds"
            ),
        }),
        Err(error) => Err(failure(name, error)),
    }
}
