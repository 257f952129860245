//! The job's regular report: up to when the other side is complete, stored here and announced to a standby.

use std::time::Duration;

use holdfast_gateway_store::StoreError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{Era, PassCause, ReplicationChange, ReplicationLink, ReplicationProgress, SiteRole};
use s3s::S3ErrorCode;
use tokio::time::Instant;

use super::pass::PassError;
use super::{RETRY_DELAY, ReplicationJob, ReplicationWork};
use crate::replication::{PartnerRefusal, ReplicationError};

/// The interval between a primary's reports.
const PRIMARY_INTERVAL: Duration = Duration::from_secs(10);

/// The interval between a source's reports. It announces nothing, and its stored time only counts after a failure.
const SOURCE_INTERVAL: Duration = Duration::from_secs(60);

impl ReplicationJob {
    /// Updates the progress and schedules the next report. `bucket` must have been read before the call. A primary
    /// needs two calls with a save in between, because it stores a time before it announces it.
    pub(super) async fn report(&self, work: &mut ReplicationWork, bucket: &Bucket, link: &ReplicationLink) {
        let (began, asked_ms) = (Instant::now(), self.replicator.now_ms());
        let mut checked = Ok(());
        if link.role.is_paired() && !std::mem::take(&mut work.has_vouched) {
            match Box::pin(self.replicator.check_history(bucket, link)).await {
                Ok(check) => {
                    check.vouch(&mut work.progress, self.replicator.now_ms());
                    work.has_vouched = true;
                    return;
                }
                Err(error) => checked = Err(error),
            }
        }
        let backlog = self.replicator.router().replication_backlog(bucket).await;
        let stored_ms = work.progress.complete_ms;
        let has_standby = link.role.is_paired() && checked.is_ok();
        if !has_standby || self.replicator.may_report_complete(bucket, link).await {
            work.progress.complete_ms = work.progress.complete_until(link, backlog.as_ref(), asked_ms);
        }
        let (interval, error) = match link.role.is_paired() {
            true => (PRIMARY_INTERVAL, self.announce(&mut work.progress, bucket, link, stored_ms, checked).await.err()),
            false => (SOURCE_INTERVAL, None),
        };
        work.report_error = error.or_else(|| backlog.is_none().then(|| PassError::BacklogUnknown.to_string()));
        work.next_report = if work.report_error.is_some() { Instant::now() + RETRY_DELAY } else { began + interval };
    }

    /// Fails with a text for the operator unless the partner follows this bucket. `stored_ms` is the time up to which
    /// the partner was complete before this report, and `checked` the result of comparing the histories.
    async fn announce(
        &self,
        progress: &mut ReplicationProgress,
        bucket: &Bucket,
        link: &ReplicationLink,
        stored_ms: Option<u64>,
        checked: Result<(), ReplicationError>,
    ) -> Result<(), String> {
        let own = self.replicator.site_id(bucket).map_err(|error| error.to_string())?;
        let announced = match checked {
            Ok(()) => self.replicator.announce_checked(bucket, progress.complete_ms).await,
            Err(error) => Err(error),
        };
        if announced.as_ref().is_err_and(is_standby_gone) {
            (progress.partner, progress.complete_ms) = (None, stored_ms);
            // An empty backlog would otherwise go on saying that everything has arrived.
            if link.complete {
                let pass = ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 };
                self.replicator
                    .router()
                    .change_replication(bucket.id, pass)
                    .await
                    .map_err(|error| error.to_string())?;
            }
        }
        let report = progress.partner.insert(announced.map_err(|error| error.to_string())?);
        if report.partner != Some(own) || link.partner != Some(report.id) {
            return Err(format!("{} is not paired with this bucket", link.other));
        }
        let era = Era::of(bucket);
        if (report.role, report.era) != (SiteRole::Standby, era) {
            let (other, role, their_era) = (&link.other, report.role, report.era);
            return Err(format!("{other} is not the standby of era {era}: its role is {role} in era {their_era}"));
        }
        // A later time would mean that an older release has reported.
        progress.contact_ms = Some(self.replicator.now_ms().min(progress.heard_revision));
        Ok(())
    }
}

/// Whether the other site has said that the standby was deleted or unpaired. An outage or a denial proves neither.
fn is_standby_gone(error: &ReplicationError) -> bool {
    match error {
        ReplicationError::Partner(PartnerRefusal::NotPaired) => true,
        ReplicationError::Store(StoreError::Remote(error)) => error.has_code(&S3ErrorCode::NoSuchBucket),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_store::{RemoteError, RemoteRequestError};
    use s3s::s3_error;

    use super::*;

    #[test]
    fn only_a_definite_response_means_that_the_standby_is_gone() {
        assert!(is_standby_gone(&PartnerRefusal::NotPaired.into()));
        assert!(is_standby_gone(&RemoteRequestError::Rejected(Box::new(s3_error!(NoSuchBucket))).into()));
        assert!(!is_standby_gone(&PartnerRefusal::Denied.into()));
        assert!(!is_standby_gone(&RemoteError::Timeout.into()));
    }
}
