//! Reads and changes the switch that pauses expiry, and keeps a sample of it for the status.

use std::time::Duration;

use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::{Response, RootRequest};
use tokio::time::{Instant, timeout};

use super::status::expiry::ExpiryState;
use super::{Cluster, OperationError, READ_TIMEOUT};

/// An election in the root group must not delay the status for long.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Whether the last sample shows a pause.
    pub fn is_expiry_paused(&self) -> bool {
        self.expiry.lock().as_ref().is_some_and(|expiry| expiry.state == ExpiryState::Paused)
    }

    /// Renews the sample. If the root group does not respond, the last one stays, marked as stale.
    pub async fn refresh_expiry(&self) {
        let read = timeout(STATUS_TIMEOUT, self.read_expiry()).await;

        let mut sample = self.expiry.lock();
        if let Ok(Ok(switch)) = read {
            *sample = Some(switch.into());
        } else if let Some(last) = sample.as_mut() {
            last.stale = true;
        }
    }

    pub async fn read_expiry(&self) -> Result<ExpirySwitch, OperationError> {
        self.require_quorum(GroupId::ROOT)?;
        let read = self.router.until_answered(Instant::now() + READ_TIMEOUT, |_| self.router.expiry()).await;
        read.map_err(|error| OperationError::Unanswered(format!("cannot read whether expiry is paused: {error}")))
    }

    /// Returns the switch that has reached every shard. It is that of a concurrent request, if that came later.
    pub async fn switch_expiry(&self, paused: bool) -> Result<ExpirySwitch, OperationError> {
        let request = RootRequest::SwitchExpiry { request: RequestId(self.random.next_u128()), paused };
        let Response::Expiry(switch) = self.root(request).await? else {
            return Err(OperationError::UnexpectedResponse);
        };

        *self.expiry.lock() = Some(switch.into());
        Ok(switch)
    }
}
