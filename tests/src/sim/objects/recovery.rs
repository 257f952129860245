//! The client's undeletes and rewinds, and what each must bring back.

use holdfast::history::rewind::{RewindMode, RewindRequest, RewoundKey, rewind};
use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_text::timestamp;
use holdfast_wire::deleted::Undelete;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::request::{Refusal, Write, WriteOutcome};
use tokio::time::sleep;

use super::Client;
use super::bucket::{BUCKET, WINDOW};
use super::model::{LEAD_MS, Start, is_brief};
use crate::sim::cluster::UNDELETE;
use crate::sim::journal::ACKNOWLEDGED;
use crate::sim::plan::Kind;
use crate::sim::retry::RETRY_DELAY;

const REWIND_ATTEMPTS: u32 = 3;

impl Client {
    pub(super) async fn undelete(&mut self, key: &str) -> Result<(), String> {
        let start = self.start();
        let has_history = self.plan.has(Kind::Rewind);
        let current = self.model(key).current();
        if self.is_versioned || is_brief(current) {
            self.model(key).forget_removed();
        }

        let newest = self.model(key).removed.last().copied();
        let seq = newest.and_then(|newest| newest.seq).filter(|_| self.rng.percent(30));
        let replace = self.rng.percent(60);
        let name: ObjectKey = key.parse().expect("a key");
        let undelete = Write::Undelete(Undelete { bucket: self.bucket.id, key: name.clone(), seq, replace });
        let written = self.handle.router.write(&self.bucket, &name, RequestModes::default(), undelete).await;

        let window_ms = if has_history { WINDOW.ms() } else { UNDELETE.as_millis() as u64 };
        let is_fresh = newest.is_some_and(|newest| self.handle.now_ms() + LEAD_MS < newest.date_ms + window_ms);
        // A nearly full disk purges retained objects early, unless a history holds them.
        let must_be_kept = is_fresh && (has_history || !self.plan.has(Kind::Full));
        // In a history, a newer version blocks an undelete even from behind a delete marker.
        let may_be_blocked = !replace && (current.is_some() || (has_history && self.is_versioned));
        let (restored_seq, date_ms) = match written.map(|written| written.outcome) {
            Ok(WriteOutcome::Stored { seq, modified_ms, .. }) => (seq, modified_ms),
            Err(RouteError::Refused(Refusal::InTheWay)) if may_be_blocked => return Ok(()),
            Err(RouteError::Refused(Refusal::NotKept)) if !must_be_kept => return Ok(()),
            Err(RouteError::Refused(Refusal::QuotaExceeded)) if self.plan.has(Kind::Quota) => {
                return self.note_quota_refusal(key).await;
            }
            Err(RouteError::SlowDown(_)) => return Ok(()),
            other @ (Ok(_)
            | Err(RouteError::Refused(Refusal::InTheWay | Refusal::NotKept | Refusal::QuotaExceeded))) => {
                return Err(format!("undelete: {key} has {current:?}, and got {other:?} with replace = {replace}"));
            }
            Err(_) => {
                self.abandon(key, start);
                return Ok(());
            }
        };
        if !replace && current.is_some() && !is_brief(current) {
            return Err(format!("undelete: the object of {key} was replaced without a request to replace it"));
        }

        let model = self.model(key);
        let expected = match newest {
            Some(newest) if is_fresh || seq.is_some() => vec![Some(newest.content)],
            None if !model.has_untracked => return Err(format!("undelete: {key} was restored, but nothing was kept")),
            // Objects are purged by their dates, which a change of leader can put out of order.
            _ => {
                model.forget_removed();
                model.past()
            }
        };
        // A history keeps the object that it has copied.
        if !has_history {
            model.removed.pop();
        }
        let start = Start { date_ms, ..start };
        model.retire(start, true);
        model.seq = Some(restored_seq);

        self.journal.count(ACKNOWLEDGED, 1);
        self.expect("undelete", key, &expected, start).await?;
        self.journal.record(Kind::Undelete);
        Ok(())
    }

    /// Rewinds the keys in use to a time that may have left the window, and repeats that after errors.
    pub(super) async fn rewind(&mut self) -> Result<(), String> {
        let start = self.start();
        let Some(age_ms) = start.true_ms.checked_sub(self.prefix_ms) else { return Ok(()) };
        let to_ms = start.true_ms - self.rng.below(age_ms.min(WINDOW.ms() + 300) + 1);
        self.admitted.clear();

        for attempt in 0..REWIND_ATTEMPTS {
            let applied = self.apply_rewind(to_ms).await;
            let may_be_trimmed = to_ms + WINDOW.ms() <= self.handle.now_ms() + LEAD_MS;
            match applied {
                Ok((undo_ms, failed)) if attempt == 0 => {
                    let start = Start { date_ms: undo_ms + 1, ..start };
                    return self.check_rewind(to_ms, &failed, may_be_trimmed, start).await;
                }
                // An earlier attempt that arrives late is a concurrent write, which makes keys fail.
                Ok((_, failed)) => {
                    self.check_rewind(to_ms, &failed, true, start).await?;
                    break;
                }
                Err(_) if may_be_trimmed => break,
                Err(error) if error.contains("does not reach back") => {
                    return Err(format!("rewind: within the window, {error}"));
                }
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }

        for key in self.live.clone() {
            self.abandon(&key, start);
        }
        self.prefix = format!("{}/", self.keys.len());
        self.prefix_ms = self.handle.now_ms();
        Ok(())
    }

    /// Applies all pages. Returns the time that undoes them, and the keys that have failed.
    async fn apply_rewind(&mut self, to_ms: u64) -> Result<(u64, Vec<RewoundKey>), String> {
        let to = timestamp::format_exact(to_ms);
        let mut request = RewindRequest { to, prefix: self.prefix.clone(), ..RewindRequest::default() };
        let mut failed = Vec::new();
        loop {
            let page = rewind(&self.handle.admin, BUCKET, &request, RewindMode::Apply).await;
            let page = page.map_err(|error| error.to_string())?;
            failed.extend(page.keys);
            request.cursor = page.next;
            if request.cursor.is_none() {
                return Ok((timestamp::parse_past(&page.undo_to, 0).map_err(|error| error.to_string())?, failed));
            }
        }
    }

    /// Reads the keys in use. A key that has failed may have kept its object.
    async fn check_rewind(
        &mut self,
        to_ms: u64,
        failed: &[RewoundKey],
        may_fail: bool,
        start: Start,
    ) -> Result<(), String> {
        let invariant = format!("rewind: to {to_ms}");
        let gap = failed.iter().find(|failure| !self.keys.contains_key(&failure.key));
        if gap.is_some() && !may_fail {
            return Err(format!("{invariant}: it is incomplete: {gap:?}"));
        }

        for key in self.live.clone() {
            let model = self.model(&key);
            let before = model.current();
            let mut expected = model.at_date(to_ms);
            if let Some(failure) = failed.iter().find(|failure| failure.key == key).or(gap) {
                expected.push(before);

                // An object that would expire at once is refused, and an expiry is a concurrent write.
                let reason = failure.error.as_deref().unwrap_or_default();
                let is_by_rule = (reason.contains("the lifecycle rule") && expected.iter().copied().any(is_brief))
                    || (reason.contains("a client changed") && is_brief(before));
                if !may_fail && !is_by_rule && !reason.contains("no node that is up") {
                    return Err(format!("{invariant}: {key} has failed: {reason}"));
                }
            }

            // A rewind may replace an object with a copy, which a read does not show.
            model.forget_removed();
            model.seq = None;
            self.expect(&invariant, &key, &expected, start).await?;

            let after = self.model(&key).current();
            if after != before && is_brief(after) {
                return Err(format!("{invariant}: {key} has got back {after:?}, which expires at once"));
            }
        }

        self.journal.count(ACKNOWLEDGED, 1);
        self.journal.record(Kind::Rewind);
        Ok(())
    }
}
