//! Carries out what [`replication`](super::replication) decides about the buckets of a provision file.

use futures::future::join_all;
use holdfast_gateway::replicate::control::ControlError;
use holdfast_gateway::replicate::rules::ReplicationRules;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::RequestId;
use holdfast_wire::replication::{ReplicationChange, SiteRole};
use holdfast_wire::request::RootRequest;

use super::BucketEntry;
use super::apply::{ApplyMode, Provisioning};
use super::replication::{ReplicationStep, destination, step};
use crate::admin::{Admin, AdminError};
use crate::resource::bucket::standby;
use crate::resource::remote;
use crate::resource::replication::{failure, replicator};

impl Provisioning<'_> {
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
                Ok(true) => self.result.changed.push(format!("replication of bucket {name}")),
                Ok(false) => self.note(format!("bucket {name} is not replicated, because remote {to} has no secret")),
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

/// Starts replicating everything to the remote `to`. Returns `false` if that has lost its secret in a restore.
async fn start(admin: &Admin, mode: ApplyMode, bucket: &Bucket, to: &str) -> Result<bool, AdminError> {
    let (name, remotes) = (bucket.name.as_str(), remote::all(admin).await?);
    if remotes.stores.get(to).is_some_and(|remote| remote.sealed.is_empty()) {
        return Ok(false);
    }
    if mode == ApplyMode::DryRun {
        return Ok(true);
    }
    let document = ReplicationRules::everything(destination(name, to, &remotes)?);
    match replicator(admin)?.start(bucket, document, Some(to), false).await {
        Ok(_) => Ok(true),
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
