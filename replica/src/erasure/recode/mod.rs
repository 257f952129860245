//! A leader's steps towards the code that the switch calls for.
//!
//! ```text
//! on         Seat ──▶ every voter confirms its copies ──▶ Code k ──▶ …
//! off        Code 1 ──▶ every voter has the copies ──▶ … ──▶ an empty Seat
//! another k  Code 1 ──▶ every voter has the copies and confirms them ──▶ Code k ──▶ …
//! ```
//!
//! The membership worker runs each [`step`], within one [`lead`] and while the shard's [`standing`] holds. A step takes
//! a [`batch`] from the [`backlog`], and the voters [`confirm`] their copies of it.

pub mod backlog;
mod batch;
pub mod confirm;
pub mod lead;
mod standing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::Activity;
use holdfast_wire::erasure::{CodeWidth, CodingWait};
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use holdfast_wire::planted::PlantedBug;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use self::backlog::CodingBacklog;
use self::batch::{BLOBS_MAX, BatchRoom};
use self::lead::GroupLead;
use self::standing::CodingStanding;
use super::{Erasure, seats};
use crate::custody::report::{self, CustodyReports};
use crate::group::RaftGroup;
use crate::index::BlobRow;
use crate::index::command::Command;
use crate::protocol::{CopyConfirmation, CopyQuery, CustodyReport};

/// The time until the next step, after one that found nothing to do or failed.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a step checks whether it has to give way, for example to a change of members.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_WAIT: Duration = Duration::from_millis(500);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The most pages of the index that one walk reads in one step.
const PAGES_MAX: usize = 8;

/// Takes the next step in a shard, and sets the time of the one after it. Blobs are coded when they are `delay` old.
pub async fn step(erasure: &Erasure, group: &RaftGroup, lead: &mut GroupLead, delay: Duration, activity: &Activity) {
    let (id, began) = (group.id(), Instant::now());
    lead.next_step = began + IDLE_INTERVAL;
    let switch = erasure.coding.switch();
    match switch {
        Some(true) => erasure.coding.start_backlog(id, delay),
        Some(false) => erasure.coding.stop_backlog(id),
        None => {}
    }
    let Some(enabled) = switch.filter(|enabled| *enabled || !group.index().coding().seats.is_empty()) else {
        return erasure.coding.set_wait(id, None);
    };
    let standing = match CodingStanding::of(erasure, group, lead.leadership, enabled) {
        Ok(standing) => standing,
        Err(wait) => return erasure.coding.set_wait(id, Some(wait)),
    };
    let mut step = CodingStep { erasure, group, standing: &standing, lead, activity, busy: false, wait: None };
    let changed = async {
        while standing.holds(erasure, group) {
            sleep(WATCH_INTERVAL).await;
        }
    };
    let stepped = tokio::select! {
        biased;
        stepped = step.run() => Some(stepped),
        () = changed => None,
    };
    erasure.coding.set_wait(id, step.wait);
    let rest = match stepped {
        None => Duration::ZERO,
        Some(Ok(())) if !step.busy => IDLE_INTERVAL,
        Some(Ok(())) if standing.voters.iter().any(|voter| erasure.is_crowded(*voter)) => Duration::ZERO,
        Some(Ok(())) => began.elapsed(),
        Some(Err(error)) => {
            tracing::debug!(group = %id, %error, "a step of erasure coding failed; will retry");
            activity.failed_in(id, error);
            IDLE_INTERVAL
        }
    };
    step.lead.next_step = Instant::now() + rest;
}

/// One step. It can be dropped at any `await`, and loses no blob of the backlog then.
struct CodingStep<'a> {
    erasure: &'a Erasure,
    group: &'a RaftGroup,
    standing: &'a CodingStanding,
    lead: &'a mut GroupLead,
    activity: &'a Activity,
    /// Whether the step has found work, so that there may be more.
    busy: bool,
    wait: Option<CodingWait>,
}

impl CodingStep<'_> {
    async fn run(&mut self) -> Result<(), CallError> {
        self.lead.settle(self.group, true).await?;
        let (coding, CodingStanding { goal, voters, .. }) = (self.group.index().coding(), self.standing);
        match (coding.seats.is_empty(), goal.is_coded()) {
            (true, true) => self.propose(Command::Seat(seats::assign(&coding.seats, voters, voters))).await,
            (true, false) => Ok(()),
            (false, false) if coding.coded.is_empty() => self.give_up_seats().await,
            (false, coded) => {
                // A lost blob does not hold up the decoding of the others.
                if (coding.coded.keys().any(|k| k != goal) || !self.lead.decoded.is_empty())
                    && self.all_report(|report| report.obtainable_to).await
                {
                    self.recode().await?;
                }
                if coded { self.code_backlog().await } else { Ok(()) }
            }
        }
    }

    async fn give_up_seats(&mut self) -> Result<(), CallError> {
        if !self.all_report(|report| report.whole_to).await {
            return Ok(());
        }
        // A split that was planned before the reports may have linked fragments. The standing has to show it.
        self.group.confirm(Instant::now() + CONFIRM_TIMEOUT).await?;
        self.propose(Command::Seat(BTreeMap::new())).await?;
        tracing::info!(group = %self.group.id(), "the shard keeps only copies again");
        Ok(())
    }

    /// Codes the batch that was decoded last, or else decodes the next one. So few blobs are in copies at a time.
    async fn recode(&mut self) -> Result<(), CallError> {
        if self.lead.decoded.is_empty() || !self.standing.goal.is_coded() {
            return self.decode().await;
        }
        if self.code(self.lead.decoded.clone()).await? {
            self.lead.decoded.clear();
        }
        Ok(())
    }

    async fn decode(&mut self) -> Result<(), CallError> {
        let (erasure, goal) = (self.erasure, self.standing.goal);
        let mut found = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = self.page(self.lead.decoded_to)?;
            found.extend(
                page.iter().filter(|(_, row)| row.k.is_coded() && row.k != goal).map(|(id, row)| (*id, row.len)),
            );
            if !found.is_empty() {
                break;
            }
            self.lead.decoded_to = page.last().map(|(blob, _)| *blob);
            yield_now().await;
        }
        if found.is_empty() {
            self.busy = true;
            return Ok(());
        }
        let shards =
            erasure.custody.member.layout().map.groups.iter().filter(|place| place.range.is_some()).count() as u64;
        let coded = self.group.index().coding().coded.values().map(|usage| usage.bytes).sum();
        for &voter in &self.standing.voters {
            let Some(load) = erasure.load_of(voter) else {
                self.wait = Some(CodingWait::Away(voter));
                return Ok(());
            };
            let room = BatchRoom::on_disk(&load, erasure.custody.blobs.reserve(load.disk_total), shards, coded);
            found.truncate(room.count(&found));
            if found.is_empty() {
                self.wait = Some(CodingWait::DiskFull(voter));
                return Ok(());
            }
        }
        let blobs: Vec<BlobId> = found.into_iter().map(|(blob, _)| blob).collect();
        self.activity.progress(format!("group {}: decoding {} blobs", self.group.id(), blobs.len()));
        // The backlog's walk may have passed them while they had the other code.
        self.backlog(|backlog| blobs.iter().for_each(|blob| backlog.postpone(*blob, Instant::now())));
        self.lead.decoded = if goal.is_coded() { blobs.clone() } else { Vec::new() };
        let last = blobs.last().copied();
        self.propose(Command::Code { blobs, k: CodeWidth::COPIES }).await?;
        self.lead.decoded_to = last;
        Ok(())
    }

    async fn code_backlog(&mut self) -> Result<(), CallError> {
        let due = |backlog: &mut CodingBacklog| backlog.due(Instant::now(), BLOBS_MAX);
        for _ in 0..PAGES_MAX {
            let walks = |backlog: &mut CodingBacklog| {
                (backlog.is_walking(Instant::now()) && due(backlog).len() < BLOBS_MAX).then(|| backlog.walked_to())
            };
            let Some(after) = self.backlog(walks) else { break };
            // A new leader has no need to read the rows of a shard in which everything is coded.
            let has_copies = self.group.index().blob_totals().is_none_or(|totals| totals.codable > 0);
            let page = if has_copies { self.page(after)? } else { Vec::new() };
            let found = page.iter().filter(|(_, row)| row.is_codable()).map(|(blob, _)| *blob);
            self.backlog(|backlog| backlog.walked(found, page.last().map(|(blob, _)| *blob), Instant::now()));
            self.busy = true;
            yield_now().await;
        }
        let due = self.backlog(due);
        if due.is_empty() { Ok(()) } else { self.code(due).await.map(drop) }
    }

    /// Asks the voters about a batch from `candidates`, and codes the blobs that all of them confirm. The others are
    /// postponed. Returns `false` if a voter is still busy with the previous batch.
    async fn code(&mut self, candidates: Vec<BlobId>) -> Result<bool, CallError> {
        self.busy = true;
        let batch = self.select(candidates)?;
        if batch.is_empty() {
            return Ok(true);
        }
        let (erasure, id, voters) = (self.erasure, self.group.id(), &self.standing.voters);
        self.activity.progress(format!("group {id}: coding {} blobs", batch.len()));
        let bytes: u64 = batch.iter().map(|(_, len)| len).sum();
        let blobs = batch.into_iter().map(|(blob, _)| blob).collect();
        let query = CopyQuery { group: id, applied: self.group.applied(), blobs };
        let majority = PlantedBug::CodedOnMajority.is_planted();
        let mut confirmations: Vec<BTreeSet<BlobId>> = Vec::new();
        for response in join_all(voters.iter().map(|voter| confirm::ask(erasure, *voter, &query, bytes))).await {
            match response {
                Ok(CopyConfirmation::Intact(blobs)) => confirmations.push(blobs.into_iter().collect()),
                _ if majority => {}
                Ok(CopyConfirmation::Busy) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        let needed = if majority { voters.len() / 2 + 1 } else { voters.len() };
        let (confirmed, others): (Vec<BlobId>, Vec<BlobId>) =
            query.blobs.iter().partition(|blob| confirmations.iter().filter(|of| of.contains(*blob)).count() >= needed);
        self.backlog(|backlog| others.iter().for_each(|blob| backlog.postpone(*blob, Instant::now())));
        if !confirmed.is_empty() {
            self.propose(Command::Code { blobs: confirmed.clone(), k: self.standing.goal }).await?;
            self.backlog(|backlog| confirmed.iter().for_each(|blob| backlog.remove(*blob)));
        }
        Ok(true)
    }

    /// The first batch of `candidates`, with their lengths. Those that need no coding leave the backlog.
    fn select(&self, candidates: Vec<BlobId>) -> Result<Vec<(BlobId, u64)>, CallError> {
        let (reader, mut batch) = (self.group.index().reader(), Vec::new());
        for blob in candidates {
            match reader.blob_row(blob).map_err(CallError::unavailable)?.filter(BlobRow::is_codable) {
                Some(row) => batch.push((blob, row.len)),
                None => self.backlog(|backlog| backlog.remove(blob)),
            }
        }
        batch.truncate(BatchRoom::ANY.count(&batch));
        Ok(batch)
    }

    /// Whether every voter reports an `extent` that covers the last change of seats and codes.
    async fn all_report(&self, extent: fn(&CustodyReport) -> u64) -> bool {
        let (voters, index) = (&self.standing.voters, seats::report_index(&self.group.index().coding()));
        let all = |reports: &CustodyReports| reports.nodes_with(|report| extent(report) >= index).len() == voters.len();
        all(&report::gather(&self.erasure.custody, self.group.id(), voters, Instant::now() + REPORT_WAIT, all).await)
    }

    /// Proposes `command`, unless the standing in which the voters were asked has changed.
    async fn propose(&mut self, command: Command) -> Result<(), CallError> {
        if !self.standing.holds(self.erasure, self.group) {
            return Err(CallError::Unavailable { reason: "the shard or the switch changed during a batch".to_owned() });
        }
        self.busy = true;
        self.lead.propose(self.group, command).await
    }

    fn page(&self, after: Option<BlobId>) -> Result<Vec<(BlobId, BlobRow)>, CallError> {
        self.group.index().reader().blob_rows(after, BLOBS_MAX).map_err(CallError::unavailable)
    }

    /// There is no backlog while the switch is off.
    fn backlog<T: Default>(&self, work: impl FnOnce(&mut CodingBacklog) -> T) -> T {
        self.erasure.coding.with_backlog(self.group.id(), work).unwrap_or_default()
    }
}
