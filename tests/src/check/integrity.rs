//! The *integrity* check: every 200 response has the bytes, size and ETag that were written, and no body that was
//! tampered with in transit is accepted.

use std::collections::HashMap;

use crate::check::CheckResult;
use crate::history::{History, Op, Outcome, Record, Written};

/// The result is undecided if there are reads but none returned a value from a known write.
pub fn check(history: &History) -> CheckResult {
    let (mut checked, mut strange, mut reads, mut violations) = (0, 0, 0, Vec::new());
    let written: HashMap<u64, &Written> =
        history.records.iter().filter_map(Record::as_write).map(|write| (write.write, write)).collect();
    for record in &history.records {
        if let Outcome::Forged(how) = &record.outcome {
            violations.push(format!("{} at {} ns: a tampered body was accepted: {how}", record.key, record.start));
        }
        reads += u64::from(matches!(record.op, Op::Read));
        let Outcome::Saw(Some(seen)) = &record.outcome else { continue };
        let mut found = |fault: &str| {
            violations.push(format!("{} at {} ns, write {}: {fault}", record.key, record.start, seen.write));
        };
        if let Some(fault) = &seen.fault {
            found(fault);
        }
        let Some(write) = written.get(&seen.write) else {
            strange += 1;
            continue;
        };
        checked += 1;
        if write.size != seen.size {
            found(&format!("{} bytes instead of {}", seen.size, write.size));
        }
        if write.etag.as_ref().is_some_and(|etag| *etag != seen.etag) {
            found(&format!("ETag {} instead of {:?}", seen.etag, write.etag));
        }
    }
    let none = checked == 0 && reads > 0;
    let doubts = none.then(|| format!("none of {reads} reads returned a written object")).into_iter().collect();
    CheckResult::of(checked, doubts, violations).beside(strange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::example::*;

    #[test]
    fn catches_wrong_bytes_in_any_read() {
        let mut records = vec![put("k", 1, (0, 1)), get("k", 1, (2, 3)), get("k", 1, (4, 5))];
        assert_eq!(check(&history(records.clone())), passed(2));
        if let Outcome::Saw(Some(seen)) = &mut records[1].outcome {
            seen.fault = Some("wrong bytes".into());
        }
        assert!(matches!(check(&history(records.clone())), CheckResult::Violated(found) if found.len() == 1));
        if let Outcome::Saw(Some(seen)) = &mut records[2].outcome {
            seen.etag = "another".into();
        }
        assert!(matches!(check(&history(records)), CheckResult::Violated(found) if found.len() == 2));
    }

    #[test]
    fn does_not_pass_reads_that_found_nothing() {
        let result = check(&history([put("k", 1, (0, 1)), none("k", (2, 3))]));
        assert!(matches!(result, CheckResult::Undecided(_)), "{result:?}");
        let result = check(&history([put("k", 1, (0, 1)), get("k", 1, (2, 3)), get("k", 7, (4, 5))]));
        assert_eq!(result, CheckResult::Passed { checked: 1, undecided: 1 });
    }
}
