//! Counts responses by request type, status and error code.

use std::collections::BTreeMap;
use std::fmt;

use crate::client::raw::{NoReply, Reply};
use crate::client::xml;
use crate::history::Condition;

/// The type of a request, which determines the valid responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    Put,
    /// PUT with `If-None-Match: *`.
    PutIfAbsent,
    /// PUT with `If-Match`.
    PutIfMatch,
    /// CopyObject with a condition on the source.
    Copy,
    CreateUpload,
    PutPart,
    CompleteUpload,
    AbortUpload,
    /// GET without a version id.
    Get,
    GetRange,
    GetVersion,
    Head,
    /// A page of objects or versions.
    List,
    /// DELETE of an object or a version.
    Delete,
    DeleteMany,
}

impl RequestKind {
    /// A put with this condition.
    pub(crate) fn put(condition: &Condition) -> Self {
        match condition {
            Condition::None => Self::Put,
            Condition::Absent => Self::PutIfAbsent,
            Condition::Match(_) => Self::PutIfMatch,
        }
    }

    /// The error codes in a response. A 200 can contain them too, unless its body is object data.
    fn codes(self, reply: &Reply) -> Vec<String> {
        if reply.status.is_success() && matches!(self, Self::Get | Self::GetRange | Self::GetVersion) {
            return Vec::new();
        }
        let mut codes = xml::texts(&reply.text(), "Code");
        codes.sort();
        codes.dedup();
        codes
    }
}

/// A kind of response.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResponseKind {
    pub asked: RequestKind,
    /// The HTTP status, or 0 if there was no response.
    pub status: u16,
    /// The error's code; empty where there is none.
    pub code: String,
}

/// The count of each kind of response. A response with several errors counts once per code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statuses(BTreeMap<ResponseKind, u64>);

impl Statuses {
    /// Counts a response.
    pub(crate) fn count(&mut self, asked: RequestKind, result: &Result<Reply, NoReply>) {
        let (status, mut codes) = match result {
            Ok(reply) => (reply.status.as_u16(), asked.codes(reply)),
            Err(_) => (0, Vec::new()),
        };
        if codes.is_empty() {
            codes.push(String::new());
        }
        self.extend(codes.into_iter().map(|code| (ResponseKind { asked, status, code }, 1)));
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.extend(other.0);
    }

    /// Each kind with its count.
    pub fn iter(&self) -> impl Iterator<Item = (&ResponseKind, u64)> {
        self.0.iter().map(|(told, count)| (told, *count))
    }
}

impl Extend<(ResponseKind, u64)> for Statuses {
    fn extend<T: IntoIterator<Item = (ResponseKind, u64)>>(&mut self, counts: T) {
        for (told, count) in counts {
            *self.0.entry(told).or_default() += count;
        }
    }
}

/// Formats the totals over all request types, as in `{200: 7, 503: 1}`.
impl fmt::Display for Statuses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = BTreeMap::<u16, u64>::new();
        for (told, count) in self.iter() {
            *counts.entry(told.status).or_default() += count;
        }
        write!(f, "{counts:?}")
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};

    use super::*;

    fn reply(status: StatusCode, body: &'static str) -> Result<Reply, NoReply> {
        Ok(Reply { status, headers: HeaderMap::new(), body: body.into() })
    }

    #[test]
    fn errors_are_counted_wherever_they_travel_and_bytes_are_none() {
        let mut statuses = Statuses::default();
        let error = "<Error><Code>SlowDown</Code></Error>";
        let two = "<R><Error><Code>SlowDown</Code></Error><Error><Code>NoSuchBucket</Code></Error></R>";
        statuses.count(RequestKind::Get, &reply(StatusCode::OK, error));
        statuses.count(RequestKind::Get, &reply(StatusCode::SERVICE_UNAVAILABLE, error));
        statuses.count(RequestKind::Copy, &reply(StatusCode::OK, error));
        statuses.count(RequestKind::DeleteMany, &reply(StatusCode::OK, two));
        statuses.count(RequestKind::Put, &Err(NoReply::Lost("closed".into())));
        let told = |asked, status, code: &str| (ResponseKind { asked, status, code: code.into() }, 1);
        let expected = [
            told(RequestKind::Put, 0, ""),
            told(RequestKind::Copy, 200, "SlowDown"),
            told(RequestKind::Get, 200, ""),
            told(RequestKind::Get, 503, "SlowDown"),
            told(RequestKind::DeleteMany, 200, "NoSuchBucket"),
            told(RequestKind::DeleteMany, 200, "SlowDown"),
        ];
        assert!(statuses.iter().map(|(told, count)| (told.clone(), count)).eq(expected), "{statuses:?}");
        assert_eq!(statuses.to_string(), "{0: 1, 200: 4, 503: 1}");
    }
}
