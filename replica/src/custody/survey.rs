//! Finds out why a blob cannot be fetched, by asking every node what its disk has.
//!
//! If the responses do not rebuild the blob, it is *unreadable*: *lost* if every node of the cluster has responded, and
//! *unreachable* otherwise. No change of voters waits for an unreadable blob. Instead, successors take over what is left
//! of it, and a node keeps its files until a survey has shown that it is *dispensable*.
//!
//! There is no verdict unless a majority of the voters responds. Any majority can rebuild an undamaged blob, so a
//! partition alone never makes one unreadable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::erasure::Seat;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use tokio::time::Instant;

use super::pending::spot_check;
use super::wanted::RepairOutcome;
use super::{Custody, share};
use crate::blob::{BlobFileState, BlobForm, verbatim};
use crate::group::RaftGroup;
use crate::group::quorum::is_quorum;
use crate::protocol::{BlobQuery, EXAMINE};

/// The timeout of a request is this, plus the time to read the blob at [`READ_RATE`].
const EXAMINE_TIMEOUT: Duration = Duration::from_secs(30);
/// In bytes per second. Surveys of one blob are also that far apart, because each reads all that is left of it.
const READ_RATE: u64 = 20 << 20;
/// A removed node sends no heartbeats, and is usually gone.
const REMOVED_TIMEOUT: Duration = Duration::from_secs(2);
/// A restart forgets the removed nodes. Those that still have data announce themselves within this time.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(5);
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// What the responding nodes have of one blob.
#[derive(Debug, Default)]
struct BlobSurvey(BTreeMap<NodeId, BlobFileState>);

impl BlobSurvey {
    fn rebuilds(&self) -> bool {
        let intact = |file: &BlobFileState| if let BlobFileState::Intact(form) = file { Some(*form) } else { None };
        share::rebuilds(&self.0.values().filter_map(intact).collect::<Vec<_>>())
    }

    /// Whether a node has responded that it has no file, or is leaving and has the same file as a node that is
    /// `staying`.
    fn is_dispensable(&self, node: NodeId, staying: &[NodeId]) -> bool {
        match self.0.get(&node) {
            Some(BlobFileState::Absent) => true,
            None | Some(BlobFileState::Unknown) => false,
            file => !staying.contains(&node) && staying.iter().any(|other| self.0.get(other) == file),
        }
    }

    /// A leaving node whose file the member with `seat` should take over.
    fn predecessor(&self, staying: &[NodeId], seat: Option<Seat>) -> Option<NodeId> {
        let fits = |file: &BlobFileState| match *file {
            BlobFileState::Intact(BlobForm::Fragment(kind))
            | BlobFileState::Damaged { form: Some(BlobForm::Fragment(kind)), .. } => Some(kind.seat) == seat,
            BlobFileState::Intact(BlobForm::Copy) | BlobFileState::Damaged { .. } => true,
            BlobFileState::Absent | BlobFileState::Unknown => false,
        };
        let mut leaving = self.0.iter().filter(|(node, _)| !staying.contains(node));
        leaving.find(|(node, file)| fits(file) && !self.is_dispensable(**node, staying)).map(|(node, _)| *node)
    }
}

/// Judges a blob that this node has failed to fetch or rebuild.
pub async fn judge(custody: &Custody, group: &RaftGroup, blob: BlobId) -> RepairOutcome {
    verdict(custody, group, blob).await.unwrap_or(RepairOutcome::Failed)
}

/// `None` unless the blob is known to be unreadable.
async fn verdict(custody: &Custody, group: &RaftGroup, blob: BlobId) -> Option<RepairOutcome> {
    let (member, query) = (&custody.member, BlobQuery { group: group.id(), blob });
    let row = || group.index().reader().blob_row(blob).ok()?.filter(|row| row.references > 0);
    let (before, read_time) = ((row()?.k, group.membership()), Duration::from_secs(row()?.len / READ_RATE));
    let began = Instant::now();
    let (survey, is_any_withheld) = survey(custody, group, query, EXAMINE_TIMEOUT + read_time).await?;
    // The others may have deleted, recoded or moved the blob by an entry that this replica has yet to apply.
    group.confirm(Instant::now() + READ_INDEX_TIMEOUT).await.ok()?;
    let (membership, layout) = (group.membership(), member.layout());
    let responded: Vec<NodeId> = survey.0.keys().copied().collect();
    if row()?.k != before.0 || membership != before.1 || !is_quorum(&membership.sets, &responded) {
        return None;
    }
    let staying = &layout.map.group(group.id())?.voters;
    if survey.0.get(&member.id()) == Some(&BlobFileState::Absent)
        && staying.contains(&member.id())
        && let Some(predecessor) = survey.predecessor(staying, custody.seat_in(group))
        && take_over(custody, query, predecessor).await.is_some()
    {
        return None;
    }
    // A node outside the group gets no files, so its last response stays valid while it is silent. A drained node is
    // stopped before it is removed.
    let mut dispensable: BTreeSet<NodeId> = custody.repair.dispensable(query);
    dispensable.retain(|node| !responded.contains(node) && !membership.nodes.contains(node));
    let is_accounted_for = |node: NodeId| responded.contains(&node) || dispensable.contains(&node);
    // A removed node stays a member until the voters have changed.
    let mut expected = layout.nodes.iter().map(|node| node.id).chain(membership.nodes.iter().copied());
    let is_lost = !is_any_withheld && expected.all(is_accounted_for);
    if is_lost && began < custody.started + ANNOUNCED_WITHIN {
        return None;
    }
    dispensable.extend(responded.iter().filter(|node| survey.is_dispensable(**node, staying)));
    custody.repair.surveyed(query, dispensable, read_time);
    Some(if is_lost { RepairOutcome::Lost } else { RepairOutcome::Unreachable })
}

/// Asks the live nodes, members first, and the removed ones. Returns `None` as soon as the responses rebuild the blob,
/// or if too few voters are alive for a verdict. The flag tells that a removed node is running, but cannot examine its
/// file now, for example because its disk hangs.
async fn survey(
    custody: &Custody,
    group: &RaftGroup,
    query: BlobQuery,
    timeout: Duration,
) -> Option<(BlobSurvey, bool)> {
    let (member, membership, layout) = (&custody.member, group.membership(), custody.member.layout());
    let is_listed = |node: NodeId| layout.nodes.iter().any(|listed| listed.id == node);
    let mut nodes = member.peers().known();
    nodes.retain(|node| *node != member.id() && (member.peer(*node).is_some() || !is_listed(*node)));
    nodes.sort_by_key(|node| (!is_listed(*node), !membership.nodes.contains(node)));
    nodes.insert(0, member.id());
    if layout.nodes.is_empty() || !is_quorum(&membership.sets, &nodes) {
        return None;
    }
    let mut survey = BlobSurvey::default();
    let mut is_any_withheld = false;
    for node in nodes {
        let timeout = if is_listed(node) { timeout } else { REMOVED_TIMEOUT };
        match member.call(node, EXAMINE, &query, timeout).await {
            Ok(file) => drop(survey.0.insert(node, file)),
            // A node that sends heartbeats is not down, so the next attempt may get its response.
            Err(_) if is_listed(node) => return None,
            Err(error) => is_any_withheld |= matches!(error, CallError::Unavailable { .. }),
        }
        if survey.rebuilds() {
            return None;
        }
    }
    Some((survey, is_any_withheld))
}

/// Handles [`EXAMINE`].
pub async fn examine(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<BlobFileState, CallError> {
    // A file that is being written would count as a malformed request, which 0.3.0 takes for an older release.
    Box::pin(custody.blobs.inherit_intact(group, blob)).await.map_err(CallError::unavailable)?;
    let file = custody.blobs.examine(group, blob).await?;

    // The node that asks may be down by the time that its former disk can supply the blob.
    if file == BlobFileState::Absent
        && let Ok(group) = custody.member.group(group)
    {
        spot_check::suspect(custody, &group, blob).map_err(CallError::unavailable)?;
    }
    Ok(file)
}

/// Copies the file that `predecessor` has, damaged or not. Returns `None` if that fails.
async fn take_over(custody: &Custody, BlobQuery { group, blob }: BlobQuery, predecessor: NodeId) -> Option<()> {
    let (claim, source) = (custody.blobs.claim(group, blob).ok()?, custody.member.peers().target(predecessor)?);
    if let Err(error) = verbatim::copy(&claim, custody.member.client(), &source).await {
        tracing::warn!(%group, %blob, %predecessor, %error, "failed to copy what is left of a blob; will retry");
        return None;
    }
    // The next attempt verifies the file before it counts.
    custody.repair.corrupted(group, blob);
    tracing::info!(%group, %blob, %predecessor, "copied what is left of an unreadable blob");
    Some(())
}

#[cfg(test)]
mod tests {
    use holdfast_wire::erasure::{CodeWidth, FragmentKind};

    use super::*;

    #[test]
    fn a_node_is_dispensable_only_if_it_has_responded_and_has_nothing_of_its_own() {
        let fragment = |seat| BlobForm::Fragment(FragmentKind { k: CodeWidth(2), seat: Seat(seat) });
        let damaged = |digest| BlobFileState::Damaged { form: Some(fragment(0)), digest };
        let (intact, absent, unknown) =
            (BlobFileState::Intact(fragment(0)), BlobFileState::Absent, BlobFileState::Unknown);
        let (leaving, staying) = (NodeId(1), [NodeId(2)]);
        // The files of the leaving node and of the staying one, the verdict, and whether seat 0 takes the file over.
        for (file, other, dispensable, taken_over) in [
            (None, absent, false, false),
            (Some(absent), absent, true, false),
            (Some(intact), absent, false, true),
            (Some(intact), intact, true, false),
            (Some(intact), damaged(1), false, true),
            (Some(damaged(1)), absent, false, true),
            (Some(damaged(1)), damaged(1), true, false),
            (Some(damaged(1)), damaged(2), false, true),
            (Some(unknown), unknown, false, false),
        ] {
            let survey =
                BlobSurvey(file.map(|file| (leaving, file)).into_iter().chain([(staying[0], other)]).collect());
            assert_eq!(survey.is_dispensable(leaving, &staying), dispensable, "{survey:?}");
            assert_eq!(survey.is_dispensable(staying[0], &staying), other == absent, "{survey:?}");
            assert_eq!(survey.predecessor(&staying, Some(Seat(0))).is_some(), taken_over, "{survey:?}");
            assert_eq!(survey.predecessor(&staying, Some(Seat(1))), None, "{survey:?}");
        }
    }
}
