//! What the simulation and its tasks record about one cluster: the trace, the figures, what is still awaited, the first
//! violation, and which faults, jobs and features have met.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use parking_lot::Mutex;

use super::plan::Kind;

/// Two events meet if they are at most this far apart, in simulated milliseconds.
const WINDOW_MS: u64 = 2000;

// The figures that every run has.
pub const SIMULATED_MS: &str = "ms simulated";
pub const FAULTS: &str = "faults";
pub const OPERATIONS: &str = "operations";
pub const ACKNOWLEDGED: &str = "acknowledged writes";

/// The subject that a client ends once faults may begin.
pub const PREPARATION: &str = "preparation";

/// The stages of a run, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    #[default]
    Preparing,
    Faults,
    /// No further fault or job begins.
    Calm,
    /// The cluster has recovered, and the clients make their final checks.
    Finishing,
}

/// Clones share their state.
#[derive(Clone, Default)]
pub struct Journal(Arc<Mutex<Entries>>);

#[derive(Default)]
pub struct Entries {
    now_ms: u64,
    stage: Stage,
    pub trace: Vec<String>,
    /// Counters that show what the run has exercised.
    pub figures: BTreeMap<&'static str, u64>,
    /// Why each subject has not ended, for the report of a stalled run.
    waits: BTreeMap<String, String>,
    violation: Option<String>,
    latest_ms: BTreeMap<Kind, u64>,
    /// The kinds that have met, each pair with the lesser one first.
    pub pairs: BTreeSet<(Kind, Kind)>,
}

impl Journal {
    pub fn set_time(&self, now_ms: u64) {
        self.0.lock().now_ms = now_ms;
    }

    pub fn stage(&self) -> Stage {
        self.0.lock().stage
    }

    pub fn advance(&self, stage: Stage) {
        let entries = &mut *self.0.lock();
        entries.stage = entries.stage.max(stage);
    }

    /// Adds a line to the trace.
    pub fn note(&self, event: impl Display) {
        let entries = &mut *self.0.lock();
        entries.trace.push(format!("{:>7} {event}", entries.now_ms));
    }

    pub fn count(&self, figure: &'static str, amount: u64) {
        *self.0.lock().figures.entry(figure).or_default() += amount;
    }

    /// Records that `kind` has just had an effect. A kind without any meets nothing.
    pub fn record(&self, kind: Kind) {
        let Entries { now_ms, latest_ms, pairs, .. } = &mut *self.0.lock();
        let recent = latest_ms.iter().filter(|(other, ms)| **other != kind && *now_ms - **ms <= WINDOW_MS);
        pairs.extend(recent.map(|(other, _)| (kind.min(*other), kind.max(*other))));
        latest_ms.insert(kind, *now_ms);
    }

    /// Records what `subject` waits for, and returns whether that has changed.
    pub fn wait(&self, subject: &str, reason: impl Display) -> bool {
        let reason = reason.to_string();
        self.0.lock().waits.insert(subject.to_owned(), reason.clone()) != Some(reason)
    }

    pub fn end(&self, subject: &str) {
        self.0.lock().waits.remove(subject);
    }

    pub fn has_ended(&self, subject: &str) -> bool {
        !self.0.lock().waits.contains_key(subject)
    }

    pub fn waits(&self) -> Vec<String> {
        self.0.lock().waits.iter().map(|(subject, reason)| format!("{subject}: {reason}")).collect()
    }

    /// Lets `subject` wait for `work`, whose error is a violation.
    pub fn track<F: Future<Output = Result<(), String>>>(
        &self,
        subject: &'static str,
        work: F,
    ) -> impl Future<Output = ()> + use<F> {
        self.wait(subject, "it has not ended");
        let journal = self.clone();
        // The work is boxed, because each level of nesting would otherwise double its size on the stack.
        let work = Box::pin(work);
        async move {
            journal.report(work.await);
            journal.end(subject);
        }
    }

    /// Ends the run if `result` is a violation.
    pub fn report(&self, result: Result<(), String>) {
        if let Err(violation) = result {
            self.0.lock().violation.get_or_insert(violation);
        }
    }

    pub fn verdict(&self) -> Result<(), String> {
        self.0.lock().violation.clone().map_or(Ok(()), Err)
    }

    /// Moves the trace and the figures of another cluster here.
    pub fn absorb(&self, other: &Self, label: &str) {
        let other = &mut *other.0.lock();
        self.0.lock().trace.extend(other.trace.drain(..).map(|line| format!("{line} ({label})")));
        std::mem::take(&mut other.figures).into_iter().for_each(|(figure, amount)| self.count(figure, amount));
    }

    pub fn take(&self) -> Entries {
        std::mem::take(&mut self.0.lock())
    }
}
