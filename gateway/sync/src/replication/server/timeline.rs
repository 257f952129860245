//! A standby's part in the comparison of timelines.

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{PairScope, Pairing, SiteId, TimelinePosition, WitnessChange, WitnessedPositions};
use holdfast_wire::request::OmittedField;

use super::PartnerServer;
use super::error::PartnerCallError;
use crate::replication::gate::timeline::SHARD_TIMEOUT;
use crate::replication::protocol::frame::IncomingData;
use crate::replication::protocol::{PartnerResponse, READS_POSITIONS, StepOrigin, StepRequest};

impl PartnerServer<'_> {
    /// Stores the primary's position first, so that the standby has nothing of which it could not tell the origin.
    pub(super) async fn apply_witnessed(
        &self,
        bucket: &Bucket,
        from: SiteId,
        step: StepRequest,
        data: IncomingData,
    ) -> Result<PartnerResponse, PartnerCallError> {
        let origin = StepOrigin::of(self.headers);
        if let Some(origin) = origin
            && let Err(error) = self.store_origin(bucket, from, origin).await
        {
            data.finish().await?;
            return Err(error.into());
        }

        let position = self.replicator.apply_step(bucket, from, step, data).await?;
        Ok(origin.and(position).map_or(PartnerResponse::Done, PartnerResponse::Applied))
    }

    async fn store_origin(&self, bucket: &Bucket, from: SiteId, origin: StepOrigin) -> Result<(), RouteError> {
        let pairing = Pairing { scope: PairScope::of(bucket), partner: from.cluster, era: origin.era };
        if self.replicator.router().has_timelines()? && self.replicator.witness.note(pairing, origin.position) {
            self.replicator.store_positions().await?;
        }
        Ok(())
    }

    pub(super) async fn witnessed(&self, bucket: &Bucket) -> Result<OmittedField<WitnessedPositions>, RouteError> {
        if !self.headers.contains_key(READS_POSITIONS) {
            return Ok(OmittedField(None));
        }
        self.replicator.router().witnessed(PairScope::of(bucket)).await.map(OmittedField)
    }

    pub(super) async fn find_lost(&self, positions: &[TimelinePosition]) -> PartnerResponse {
        PartnerResponse::Verdict(self.replicator.router().find_lost(positions, HashRange::ALL, SHARD_TIMEOUT).await)
    }

    pub(super) async fn forget_positions(&self, bucket: &Bucket) -> Result<PartnerResponse, PartnerCallError> {
        let router = self.replicator.router();
        if let Some(witnessed) = router.witnessed(PairScope::Bucket(bucket.id)).await? {
            router.witness(WitnessChange::Forget(witnessed)).await?;
        }
        Ok(PartnerResponse::Done)
    }
}
