//! Notices that a shard of either site has lost a [position](holdfast_wire::replication::TimelinePosition) which the
//! other has witnessed. A primary that has is fenced, and a standby that has is repaired.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    Era, PairScope, Pairing, PassCause, ReplicationChange, ReplicationLink, RunId, TimelineVerdict, WitnessChange,
    WitnessedPositions,
};
use parking_lot::Mutex;

use super::history::{StandbyMemory, follows};
use crate::replication::partner::{Partner, done, unexpected_response};
use crate::replication::protocol::{PartnerCall, PartnerResponse};
use crate::replication::{ReplicationError, Replicator};

/// How long a shard has to look for positions.
pub const SHARD_TIMEOUT: Duration = Duration::from_secs(3);

const LOST_CHANGES: &str = "it has received changes that this site has lost";
const NOT_COMPARED: &str = "the shard cannot be compared with the standby at the moment";

/// The last run of each shard that this process has compared with a standby, by the first point of the shard's range.
#[derive(Default)]
pub struct ComparedRuns(Mutex<BTreeMap<(Pairing, u64), RunId>>);

impl Replicator {
    /// Must pass before a step is sent. A rollback begins a new run, so one comparison for each run is enough.
    pub(in crate::replication) async fn clear_origin(
        &self,
        bucket: &Bucket,
        partner: &Partner,
    ) -> Result<(), ReplicationError> {
        let Some((pairing, origin)) = partner.pairing(bucket).zip(partner.origin) else { return Ok(()) };
        let position = origin.position;
        let shard = (pairing, position.range.first);
        if self.compared_runs.0.lock().get(&shard) == Some(&position.run.id) {
            return Ok(());
        }

        let witnessed = Box::pin(partner.recall()).await?.and_then(|memory| memory.witnessed);
        match Box::pin(self.find_own_losses(witnessed.as_ref(), pairing.era, position.range, SHARD_TIMEOUT)).await {
            TimelineVerdict::Intact => {}
            TimelineVerdict::Lost(_) => Box::pin(self.halt_pair(bucket, partner, LOST_CHANGES)).await?,
            TimelineVerdict::Unknown => return Err(RouteError::SlowDown(NOT_COMPARED.to_owned()).into()),
        }
        self.compared_runs.0.lock().insert(shard, position.run.id);
        Ok(())
    }

    /// Compares both ways with the standby that has just reported `memory`. A silent shard is left to the next call.
    pub(super) async fn compare_timelines(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        memory: &StandbyMemory,
    ) -> Result<(), ReplicationError> {
        let era = match PairScope::of(bucket) {
            PairScope::Site => self.router().site().await?.map(|site| site.era),
            PairScope::Bucket(_) => Some(Era::of(bucket)),
        };
        let Some(era) = era else { return Ok(()) };

        let verdict = self.find_own_losses(memory.witnessed.as_ref(), era, HashRange::ALL, SHARD_TIMEOUT).await;
        if matches!(verdict, TimelineVerdict::Lost(_)) && follows(self.site_id(bucket)?, &memory.report) {
            let partner = self.partner(bucket, &link.other).await?.addressed_to(memory.report.id);
            self.halt_pair(bucket, &partner, LOST_CHANGES).await?;
        }
        if link.partner == Some(memory.report.id) {
            self.confirm_standby(bucket, link).await?;
        }
        Ok(())
    }

    /// Looks for what the partner has witnessed of this cluster in `era`, in the shards that meet `range`.
    pub(crate) async fn find_own_losses(
        &self,
        witnessed: Option<&WitnessedPositions>,
        era: Era,
        range: HashRange,
        within: Duration,
    ) -> TimelineVerdict {
        let own = self.router().cluster();
        match witnessed.filter(|it| Some(it.pairing.partner) == own && it.pairing.era == era) {
            Some(witnessed) => self.router().find_lost(&witnessed.positions, range, within).await,
            None => TimelineVerdict::Intact,
        }
    }

    /// Whether the standby is known to have every change that left the backlog before the call. Records a gap if it has
    /// lost one.
    pub(in crate::replication) async fn confirm_standby(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
    ) -> Result<bool, ReplicationError> {
        let standby = link.partner.map(|partner| partner.cluster);
        let witnessed = self.router().witnessed(PairScope::of(bucket)).await?;
        let witnessed = witnessed.filter(|it| Some(it.pairing.partner) == standby && !it.positions.is_empty());
        let Some(WitnessedPositions { pairing, positions }) = witnessed else { return Ok(true) };

        let partner = self.partner(bucket, &link.other).await?;
        let lost = match partner.call_if_known(PartnerCall::FindLost(positions.clone())).await? {
            Some(PartnerResponse::Verdict(TimelineVerdict::Lost(lost))) => lost,
            Some(PartnerResponse::Verdict(verdict)) => return Ok(verdict == TimelineVerdict::Intact),
            Some(_) => return Err(unexpected_response()),
            // Only older volumes let it run an older release again.
            None => positions,
        };

        tracing::warn!(bucket = %bucket.name, "the standby has lost changes that it had confirmed; a pass repairs it");
        let pass = ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 };
        self.router().change_replication(bucket.id, pass).await?;
        // The site still needs the evidence for its other members.
        if pairing.scope != PairScope::Site {
            self.router().witness(WitnessChange::Forget(WitnessedPositions { pairing, positions: lost })).await?;
        }
        Ok(false)
    }

    /// Lets a former standby follow this bucket again. It must lose nothing by that, or an operator must have agreed.
    pub(in crate::replication) async fn reset_witness(
        &self,
        bucket: &Bucket,
        at: &RemoteBucket,
    ) -> Result<(), ReplicationError> {
        let own = self.site_id(bucket)?;
        let partner = self.partner(bucket, at).await?;
        let Some(StandbyMemory { report, witnessed: Some(_), .. }) = partner.recall().await? else { return Ok(()) };
        if follows(own, &report) && report.era == Era::of(bucket) {
            done(partner.addressed_to(report.id).call(PartnerCall::ForgetPositions).await?)?;
        }
        Ok(())
    }
}
