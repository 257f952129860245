//! Checkers over a recorded history. Each verifies one property, and a run passes if all of them do.

use std::fmt;

use crate::history::History;
use crate::history::statuses::Statuses;

pub mod answers;
pub mod durable;
pub mod integrity;
pub mod linear;
pub mod list;
pub mod order;
pub mod page;
pub mod replicas;
pub mod search;
pub mod versions;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// No violation was found.
    Passed {
        /// The number of items checked.
        checked: u64,
        /// The number of further items that were inconclusive or only partly checked.
        undecided: u64,
    },
    /// The check was inconclusive, which is not a pass.
    Undecided(Vec<String>),
    /// The violations that were found.
    Violated(Vec<String>),
}

impl CheckResult {
    /// Violations take precedence over doubts, and doubts over a pass.
    pub(crate) fn of(checked: u64, doubts: Vec<String>, violations: Vec<String>) -> Self {
        match (violations.is_empty(), doubts.is_empty()) {
            (false, _) => Self::Violated(violations),
            (true, false) => Self::Undecided(doubts),
            (true, true) => Self::Passed { checked, undecided: 0 },
        }
    }

    /// Adds the number of inconclusive items to a pass.
    pub(crate) fn beside(self, undecided: u64) -> Self {
        match self {
            Self::Passed { checked, .. } => Self::Passed { checked, undecided },
            other => other,
        }
    }

    pub fn passed(&self) -> bool {
        matches!(self, Self::Passed { .. })
    }
}

/// The results of all checkers, starting with those over the history.
#[derive(Clone, Debug)]
pub struct Report(pub Vec<(&'static str, CheckResult)>);

impl Report {
    /// Runs all history checkers. The history must include the final scan, which reads every key once after recovery.
    pub fn of(history: &History) -> Self {
        Self(vec![
            ("durable", durable::check(history)),
            ("linearizable", linear::check(history, search::STEPS)),
            ("versions", versions::check(history, search::STEPS)),
            ("order by index", order::check(history)),
            ("lists", list::check(history)),
            ("pages", page::check(history)),
            ("integrity", integrity::check(history)),
        ])
    }

    /// Adds the checks of the replicas, which run after the cluster has converged.
    pub fn and_replicas(&mut self, replicas: &[replicas::Replica]) {
        self.0.push(("agreement", replicas::agreement(replicas)));
        self.0.push(("sound", replicas::sound(replicas)));
    }

    /// Adds the checks of the responses to clients, and of the keys that were unreadable after recovery.
    pub fn and_answers(&mut self, statuses: &Statuses, of: u64, unread: &[String]) {
        self.0.push(("liveness", answers::liveness(of, unread)));
        self.0.push(("availability", answers::availability(statuses)));
    }

    pub fn passed(&self) -> bool {
        self.0.iter().all(|(_, result)| result.passed())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, result) in &self.0 {
            match result {
                CheckResult::Passed { checked, undecided: 0 } => writeln!(f, "{name:20} passed ({checked} checked)")?,
                CheckResult::Passed { checked, undecided } => {
                    writeln!(f, "{name:20} passed ({checked} checked, {undecided} undecided)")?;
                }
                CheckResult::Undecided(doubts) => {
                    writeln!(f, "{name:20} UNDECIDED, {} cases", doubts.len())?;
                    doubts.iter().take(10).try_for_each(|doubt| writeln!(f, "    {doubt}"))?;
                }
                CheckResult::Violated(found) => {
                    writeln!(f, "{name:20} VIOLATED, {} times", found.len())?;
                    found.iter().take(10).try_for_each(|violation| writeln!(f, "    {violation}"))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod example {
    //! Helpers for writing histories concisely.
    use holdfast_wire::id::{GroupId, Seq};

    use crate::check::CheckResult;
    use crate::history::{Condition, History, NEVER, Op, Outcome, Record, Seen, Written};

    pub fn passed(checked: u64) -> CheckResult {
        CheckResult::Passed { checked, undecided: 0 }
    }

    pub fn history(records: impl IntoIterator<Item = Record>) -> History {
        History { records: records.into_iter().collect(), ..History::default() }
    }

    fn record(key: &str, op: Op, (start, end): (u64, u64), outcome: Outcome) -> Record {
        Record { client: start as u32, key: key.into(), op, start, end, outcome, seq: None }
    }

    fn write(id: u64, condition: Condition) -> Op {
        Op::Write(Written { write: id, size: 4, etag: Some(format!("e{id}")), condition })
    }

    pub fn put(key: &str, id: u64, at: (u64, u64)) -> Record {
        record(key, write(id, Condition::None), at, Outcome::Done)
    }

    pub fn put_if(key: &str, id: u64, condition: Condition, at: (u64, u64), outcome: Outcome) -> Record {
        record(key, write(id, condition), at, outcome)
    }

    pub fn put_unknown(key: &str, id: u64, start: u64) -> Record {
        record(key, write(id, Condition::None), (start, NEVER), Outcome::Unknown("lost".into()))
    }

    pub fn put_failed(key: &str, id: u64, at: (u64, u64)) -> Record {
        record(key, write(id, Condition::None), at, Outcome::Failed("400".into()))
    }

    pub fn delete(key: &str, at: (u64, u64)) -> Record {
        record(key, Op::Delete, at, Outcome::Done)
    }

    pub fn delete_unknown(key: &str, start: u64) -> Record {
        record(key, Op::Delete, (start, NEVER), Outcome::Unknown("lost".into()))
    }

    pub fn get(key: &str, id: u64, at: (u64, u64)) -> Record {
        let seen = Seen { write: id, size: 4, etag: format!("e{id}"), fault: None };
        record(key, Op::Read, at, Outcome::Saw(Some(seen)))
    }

    pub fn none(key: &str, at: (u64, u64)) -> Record {
        record(key, Op::Read, at, Outcome::Saw(None))
    }

    pub fn list(prefix: &str, keys: &[&str], at: (u64, u64)) -> Record {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        let outcome = Outcome::Listed { keys, prefixes: Vec::new(), faults: Vec::new(), pages: Vec::new() };
        record(prefix, Op::List { delimiter: None }, at, outcome)
    }

    pub fn seq(mut record: Record, group: u32, index: u64) -> Record {
        record.seq = Some(Seq { group: GroupId(group), index });
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_says_what_was_not_decided() {
        let results =
            [CheckResult::of(3, Vec::new(), Vec::new()), CheckResult::of(3, Vec::new(), Vec::new()).beside(2)];
        let report = Report(results.map(|result| ("lists", result)).into());
        assert!(report.passed());
        let said: Vec<String> =
            report.to_string().lines().map(|line| line["lists".len()..].trim().to_owned()).collect();
        assert_eq!(said, ["passed (3 checked)", "passed (3 checked, 2 undecided)"]);
        let doubt = CheckResult::of(3, vec!["why".to_owned()], Vec::new());
        assert_eq!(doubt.clone().beside(2), doubt);
    }
}
