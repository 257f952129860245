//! The *liveness* and *availability* checks: every key is readable after recovery, and clients got no error that the
//! injected faults do not explain.

use super::CheckResult;
use crate::history::statuses::{RequestKind, ResponseKind, Statuses};

/// Checks that every key is readable after recovery.
pub fn liveness(read: u64, unread: &[String]) -> CheckResult {
    CheckResult::of(
        read,
        Vec::new(),
        unread.iter().map(|key| format!("cannot be read after recovery: {key}")).collect(),
    )
}

/// Checks that every response is a 503 or is explained by the key's state.
pub fn availability(statuses: &Statuses) -> CheckResult {
    let (mut answers, mut odd) = (0, Vec::new());
    for (told, count) in statuses.iter() {
        answers += count;
        if !is_explained(told) {
            odd.push(format!("{count} times {:?} was answered {} {}", told.asked, told.status, told.code));
        }
    }
    CheckResult::of(answers, Vec::new(), odd)
}

/// Whether a response is acceptable: a success, an error that the key's state explains, or one that a fault explains
/// (503 or no response). The workload's buckets always exist, and so does an upload until it is completed.
fn is_explained(told: &ResponseKind) -> bool {
    let success = match told.asked {
        RequestKind::GetRange => 206,
        RequestKind::Delete | RequestKind::AbortUpload => 204,
        _ => 200,
    };
    match (told.status, told.code.as_str()) {
        (0, _) => true,
        // A HEAD response has no body, and so no error code.
        (503, "") => told.asked == RequestKind::Head,
        (503, code) => matches!(code, "SlowDown" | "ServiceUnavailable"),
        (status, "") if status == success => true,
        // The 200 was sent before the outcome was known, or the error concerns one key of several.
        (200, "SlowDown") => {
            matches!(told.asked, RequestKind::Copy | RequestKind::CompleteUpload | RequestKind::DeleteMany)
        }
        (404, "") => told.asked == RequestKind::Head,
        (404, "NoSuchKey") => {
            matches!(told.asked, RequestKind::Get | RequestKind::GetRange | RequestKind::PutIfMatch | RequestKind::Copy)
        }
        // The version was deleted or is a delete marker.
        (404, "NoSuchVersion") | (405, "MethodNotAllowed") => told.asked == RequestKind::GetVersion,
        (412, "PreconditionFailed") => {
            matches!(told.asked, RequestKind::PutIfAbsent | RequestKind::PutIfMatch | RequestKind::Copy)
        }
        (416, "InvalidRange") => told.asked == RequestKind::GetRange,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::example::passed;

    fn told(asked: RequestKind, status: u16, code: &str) -> Statuses {
        let mut statuses = Statuses::default();
        statuses.extend([(ResponseKind { asked, status, code: code.into() }, 2)]);
        statuses
    }

    #[test]
    fn what_the_state_of_a_key_or_a_fault_explains_passes() {
        for (asked, status, code) in [
            (RequestKind::Put, 0, ""),
            (RequestKind::Put, 200, ""),
            (RequestKind::Put, 503, "SlowDown"),
            (RequestKind::Head, 503, ""),
            (RequestKind::Head, 404, ""),
            (RequestKind::PutIfAbsent, 412, "PreconditionFailed"),
            (RequestKind::PutIfMatch, 404, "NoSuchKey"),
            (RequestKind::Copy, 200, "SlowDown"),
            (RequestKind::Get, 404, "NoSuchKey"),
            (RequestKind::GetRange, 206, ""),
            (RequestKind::GetRange, 416, "InvalidRange"),
            (RequestKind::GetVersion, 404, "NoSuchVersion"),
            (RequestKind::GetVersion, 405, "MethodNotAllowed"),
            (RequestKind::Delete, 204, ""),
            (RequestKind::DeleteMany, 200, "SlowDown"),
        ] {
            assert_eq!(availability(&told(asked, status, code)), passed(2), "{asked:?} {status} {code}");
        }
        assert_eq!(liveness(3, &[]), passed(3));
    }

    #[test]
    fn what_no_fault_excuses_is_a_violation() {
        for (asked, status, code) in [
            (RequestKind::Get, 500, "InternalError"),
            (RequestKind::Get, 503, "InternalError"),
            (RequestKind::Get, 503, ""),
            // The bucket exists.
            (RequestKind::Put, 404, "NoSuchBucket"),
            (RequestKind::Get, 404, "NoSuchBucket"),
            (RequestKind::List, 404, "NoSuchBucket"),
            (RequestKind::DeleteMany, 200, "NoSuchBucket"),
            (RequestKind::CompleteUpload, 404, "NoSuchUpload"),
            // No request of the workload can cause this error.
            (RequestKind::Put, 404, "NoSuchKey"),
            (RequestKind::Put, 412, "PreconditionFailed"),
            (RequestKind::PutIfAbsent, 409, "OperationAborted"),
            (RequestKind::Get, 405, "MethodNotAllowed"),
            (RequestKind::Get, 416, "InvalidRange"),
            (RequestKind::Get, 404, "NoSuchVersion"),
            (RequestKind::GetVersion, 404, "NoSuchKey"),
            (RequestKind::Get, 206, ""),
            (RequestKind::GetRange, 200, ""),
            (RequestKind::Delete, 404, "NoSuchKey"),
            (RequestKind::Put, 200, "SlowDown"),
        ] {
            let found = format!("2 times {asked:?} was answered {status} {code}");
            assert_eq!(availability(&told(asked, status, code)), CheckResult::Violated(vec![found]));
        }
        assert!(matches!(liveness(2, &["k".into()]), CheckResult::Violated(found) if found.len() == 1));
    }
}
