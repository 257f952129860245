//! Keeps the objects of a [site](holdfast_wire::site) from overtaking its settings, so that no object is readable at
//! the standby under weaker rules than it had at the primary.
//!
//! ```text
//! primary   read the key ─▶ read the settings' version ─▶ wait until the standby has confirmed it ─▶ send both
//! standby   refuse the step unless that version has been adopted
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, ReplicaRefusal, ReplicationLink, ReplicationRefusal};
use holdfast_wire::site::{SettingsVersion, SiteLink};
use http::{HeaderMap, HeaderName};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{PartnerRefusal, ReplicationError, Replicator};

/// The signed header with the version of the settings that a step needs.
pub const NEEDS_SETTINGS: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-settings");

/// How long a send waits for the settings before it reports an outage.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long a standby relies on the version that it has read. It falls only if the cluster is rolled back.
const ADOPTED_TTL: Duration = Duration::from_secs(1);

type LinkRead = Result<Option<Arc<SiteLink>>, RouteError>;

/// The reads of the site's link, which concurrent requests share.
#[derive(Default)]
pub struct SiteLinkReads {
    /// The number of reads that have begun.
    begun: AtomicU64,
    /// The last read that has ended, with its number.
    last: tokio::sync::Mutex<Option<(u64, LinkRead)>>,
    adopted: Mutex<Option<(Instant, SettingsVersion)>>,
}

impl Replicator {
    /// Returns the link as it was at some time after the call.
    async fn site_link(&self) -> LinkRead {
        let reads = &self.site_reads;
        let before = reads.begun.load(Ordering::SeqCst);
        let mut last = reads.last.lock().await;
        if let Some((_, read)) = last.as_ref().filter(|(number, _)| *number > before) {
            return read.clone();
        }
        let number = reads.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let read = self.router().site().await.map(|link| link.map(Arc::new));
        *last = Some((number, read.clone()));
        read
    }

    /// Waits until the standby has the settings that are in force at the time of the call, and returns their version.
    pub(super) async fn await_settings(&self, bucket: &Bucket) -> Result<SettingsVersion, ReplicationError> {
        let (deadline, mut needed) = (Instant::now() + WAIT_TIMEOUT, None);
        loop {
            let link = self.site_link().await?.ok_or(ReplicationRefusal::NotReplicated)?;
            if !link.role.sends() {
                return Err(ReplicationRefusal::Role(link.role).into());
            }
            // A new standby would serve the objects that this site withholds.
            if link.may_be_held(bucket) {
                return Err(ReplicationError::Held);
            }
            let needed = *needed.get_or_insert(link.version());
            if link.adopted >= Some(needed) {
                return Ok(needed);
            }
            if link.job.error.is_some() || Instant::now() >= deadline {
                return Err(ReplicationError::AwaitsSettings);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the other site has created the copy of a new member, and returns the bucket that knows it.
    pub(super) async fn await_copy(&self, bucket: &Bucket) -> Result<(Arc<Bucket>, ReplicationLink), ReplicationError> {
        self.await_settings(bucket).await?;
        let now = self.same_bucket_now(bucket).await?;
        let link = ReplicationLink::of(&now).filter(|link| link.partner.is_some());
        Ok((now, link.ok_or(ReplicationError::AwaitsSettings)?))
    }

    /// At a standby: returns the refusal of a step whose settings have not been adopted.
    pub(super) async fn missing_settings(&self, headers: &HeaderMap) -> Result<Option<PartnerRefusal>, RouteError> {
        if PlantedBug::ObjectOvertakes.is_planted() {
            return Ok(None);
        }
        let refusal = Some(PartnerRefusal::Replica(ReplicaRefusal::Unannounced));
        let Some(needed) = headers.get(NEEDS_SETTINGS).and_then(|value| parse(value.to_str().ok()?)) else {
            return Ok(refusal);
        };
        let known = *self.site_reads.adopted.lock();
        if known.is_some_and(|(at, adopted)| adopted >= needed && at.elapsed() < ADOPTED_TTL) {
            return Ok(None);
        }
        let (asked, adopted) = (Instant::now(), self.site_link().await?.and_then(|link| link.adopted));
        *self.site_reads.adopted.lock() = adopted.map(|adopted| (asked, adopted));
        Ok(refusal.filter(|_| adopted < Some(needed)))
    }
}

/// The inverse of the version's `Display`.
fn parse(text: &str) -> Option<SettingsVersion> {
    let (era, index) = text.split_once('.')?;
    Some(SettingsVersion { era: Era(era.parse().ok()?), index: index.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_survives_as_text() {
        let version = SettingsVersion { era: Era(3), index: u64::MAX };
        assert_eq!(parse(&version.to_string()), Some(version));
        assert_eq!(["", "3", "3.", ".4", "3.4.5", "-1.4"].map(parse), [None; 6]);
    }
}
