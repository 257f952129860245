//! A primary that was down may have been superseded meanwhile. A gateway therefore asks the other site before its first
//! write to such a bucket, instead of leaving that to the next announcement.

use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::Era;
use tokio::time::timeout;

use super::{ControlError, link_of};
use crate::replication::Replicator;

/// How long a write waits for the other site. A standby that is down must not stop writes.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl Replicator {
    /// Fences a primary if its partner responds and is in a later era. It asks only if the sites have had no contact
    /// during the `uptime` of this process.
    pub async fn fence_if_superseded(&self, bucket: &Bucket, uptime: Duration) -> Result<(), ControlError> {
        let (link, started_ms) = (link_of(bucket)?, self.now_ms().saturating_sub(uptime.as_millis() as u64));
        let ask = async {
            // A promotion or a start sets the start of the progress.
            let progress = self.progress_now(bucket).await;
            if progress.is_ok_and(|progress| progress.contact_ms.unwrap_or(progress.started_ms) >= started_ms) {
                return None;
            }
            self.partner_report(bucket, &link).await.ok()
        };
        match timeout(PROBE_TIMEOUT, ask).await {
            Ok(Some(report)) if report.era > Era::of(bucket) => {
                match super::contact(self.meet(bucket, report)).await {
                    // The bucket has another role by now, which its shards enforce.
                    Ok(()) | Err(ControlError::Refused(_)) => Ok(()),
                    // The write is not at fault, so its client may repeat it.
                    Err(error) => {
                        tracing::warn!(bucket = %bucket.name, %error, "failed to fence a superseded primary");
                        Err(ControlError::Interrupted)
                    }
                }
            }
            _ => Ok(()),
        }
    }
}
