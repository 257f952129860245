//! Holdfast's own headers, and HTTP dates.

use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

/// Request header that selects when a write is acknowledged.
pub const ACK: &str = "x-holdfast-ack";
/// Request header that selects the consistency of a read.
pub const READ: &str = "x-holdfast-read";
/// In a request, the newest version that the client has seen. In a response, the version of the result.
pub const SEQ: &str = "x-holdfast-seq";
/// Request header of CreateBucket that selects which part of a key is hashed for placement.
pub const PLACEMENT: &str = "x-holdfast-placement";
/// Request header of HeadObject that asks for an SSE-KMS object's encryption context, which S3 never returns.
pub const SHOW_CONTEXT: &str = "x-holdfast-show-context";

/// Response header with the time, in Unix milliseconds, at which a version became noncurrent. A migration needs it,
/// because the version that replaced it may have an older timestamp after a rename.
pub const NONCURRENT_SINCE: &str = "x-holdfast-noncurrent-since";

/// RFC 9110 §5.6.7.
const HTTP_DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");

/// Formats a time as an HTTP date.
pub fn http_date(unix_ms: u64) -> String {
    moment(unix_ms).format(HTTP_DATE).unwrap_or_default()
}

/// Converts Unix milliseconds to a time in whole seconds.
pub fn moment(unix_ms: u64) -> OffsetDateTime {
    i64::try_from(unix_ms / 1000)
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_of_http() {
        assert_eq!(http_date(784_111_777_999), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(http_date(u64::MAX), "Thu, 01 Jan 1970 00:00:00 GMT");
    }
}
