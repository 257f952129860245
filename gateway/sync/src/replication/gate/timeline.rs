//! Notices that a shard of either site has lost a [position](holdfast_wire::replication::TimelinePosition) which the
//! other has witnessed. A primary that has is fenced, and a standby that has is repaired.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    Era, PairScope, Pairing, PassCause, ReplicationChange, ReplicationLink, RunId, TimelinePosition, TimelineVerdict,
    WitnessChange, WitnessedPositions,
};
use parking_lot::Mutex;

use super::history::{StandbyMemory, follows};
use crate::replication::partner::{Partner, done, unexpected_response};
use crate::replication::protocol::{PartnerCall, PartnerRefusal, PartnerResponse};
use crate::replication::{ReplicationError, Replicator};

/// How long a shard has to look for positions.
pub const SHARD_TIMEOUT: Duration = Duration::from_secs(3);

const LOST_CHANGES: &str = "it has received changes that this site has lost";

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

        let witnessed = Box::pin(partner.recall()).await?.witnessed;
        match Box::pin(self.find_own_losses(witnessed.as_ref(), pairing.era, position.range, SHARD_TIMEOUT)).await {
            TimelineVerdict::Intact => {}
            TimelineVerdict::Lost(_) => Box::pin(self.halt_pair(bucket, partner, LOST_CHANGES)).await?,
            TimelineVerdict::Unknown => return Err(not_compared().into()),
        }
        self.compared_runs.0.lock().insert(shard, position.run.id);
        Ok(())
    }

    /// Fences a single pair whose standby has received changes that this site has lost. A site does so for its members.
    pub(super) async fn halt_if_rolled_back(
        &self,
        bucket: &Bucket,
        partner: Partner,
        memory: &StandbyMemory,
    ) -> Result<(), ReplicationError> {
        let witnessed = memory.witnessed.as_ref().filter(|_| PairScope::of(bucket) != PairScope::Site);
        match self.find_own_losses(witnessed, Era::of(bucket), HashRange::ALL, SHARD_TIMEOUT).await {
            TimelineVerdict::Lost(_) => {
                self.halt_pair(bucket, &partner.addressed_to(memory.report.id), LOST_CHANGES).await
            }
            TimelineVerdict::Intact | TimelineVerdict::Unknown => Ok(()),
        }
    }

    /// Whether a report may take an empty backlog for the standby's recovery point. A site confirms its members.
    pub(in crate::replication) async fn may_report_complete(&self, bucket: &Bucket, link: &ReplicationLink) -> bool {
        PairScope::of(bucket) == PairScope::Site || Box::pin(self.confirm_standby(bucket, link)).await.unwrap_or(false)
    }

    /// Compares two standbys before a promotion. Returns the verdicts on this bucket and on its partner.
    pub(in crate::replication) async fn compare_standbys(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
    ) -> Result<[TimelineVerdict; 2], ReplicationError> {
        let Some(ours) = self.router().witnessed(PairScope::of(bucket)).await? else {
            return Ok([TimelineVerdict::Intact, TimelineVerdict::Intact]);
        };

        let partner = self.partner(bucket, &link.other).await?;
        let theirs = partner.recall().await?.witnessed;
        let own = self.find_own_losses(theirs.as_ref(), ours.pairing.era, HashRange::ALL, SHARD_TIMEOUT).await;
        Ok([own, find_lost_at(&partner, ours.positions).await?])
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
        let witnessed = witnessed.filter(|it| Some(it.pairing.partner) == standby);
        let Some(WitnessedPositions { pairing, positions }) = witnessed else { return Ok(true) };

        let partner = self.partner(bucket, &link.other).await?;
        let lost = match find_lost_at(&partner, positions).await? {
            TimelineVerdict::Lost(lost) => lost,
            verdict => return Ok(verdict == TimelineVerdict::Intact),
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
        let StandbyMemory { report, witnessed: Some(_), .. } = partner.recall().await? else { return Ok(()) };
        if follows(own, &report) && report.era == Era::of(bucket) {
            done(partner.addressed_to(report.id).call(PartnerCall::ForgetPositions).await?)?;
        }
        Ok(())
    }
}

/// The error for a verdict that is needed and [unknown](TimelineVerdict::Unknown).
pub fn not_compared() -> RouteError {
    RouteError::SlowDown("the sites cannot be compared while a shard does not respond; try again".to_owned())
}

async fn find_lost_at(
    partner: &Partner,
    positions: Vec<TimelinePosition>,
) -> Result<TimelineVerdict, ReplicationError> {
    if positions.is_empty() {
        return Ok(TimelineVerdict::Intact);
    }

    holdfast_wire::needed_for_protocol!(5);
    match partner.call(PartnerCall::FindLost(positions.clone())).await {
        Ok(PartnerResponse::Verdict(verdict)) => Ok(verdict),
        Ok(_) => Err(unexpected_response()),
        // Older volumes may let it run release 0.3.0 again. It then reports that it has witnessed nothing.
        Err(ReplicationError::Partner(PartnerRefusal::Other(_))) if partner.recall().await?.witnessed.is_none() => {
            Ok(TimelineVerdict::Lost(positions))
        }
        Err(error) => Err(error),
    }
}
