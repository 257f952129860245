//! Keeps a wrong clock from granting access.

use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::bucket::Bucket;
use s3s::S3Result;

use super::{AccessChecker, denied};
use crate::auth::facts::CallerContext;
use crate::auth::required::RequiredAction;
use crate::call::{Params, SignedHead};

impl AccessChecker {
    /// Checks a presigned URL against the cluster time, because s3s knows only the machine's own clock.
    pub(super) fn check_not_expired(&self, head: &SignedHead) -> S3Result<()> {
        let Some(expires_ms) = head.expires_ms() else { return Ok(()) };
        let time = self.keyring.clock().bounds();

        if expires_ms < time.earliest_ms {
            return Err(denied("Request has expired"));
        }
        if expires_ms < time.latest_ms { Err(slow_down()) } else { Ok(()) }
    }

    /// While the time is in doubt, policies must allow a request at both the earliest and the latest possible time.
    pub(super) async fn check_despite_doubt(
        &self,
        context: &CallerContext<'_>,
        required: &RequiredAction<'_>,
        params: &Params,
        bucket: Option<&Bucket>,
    ) -> S3Result<()> {
        let Some(time) = self.keyring.clock().doubt() else { return Ok(()) };

        for now_ms in [time.earliest_ms, time.latest_ms] {
            let context = CallerContext { now_ms, ..*context };
            let deciding = self.authorizer.decide(self.buckets.as_deref(), &context, required, params, bucket);
            if !Box::pin(deciding).await.is_ok_and(|(decision, _)| decision.is_allowed()) {
                return Err(slow_down());
            }
        }
        Ok(())
    }
}
