//! Estimates the CPU time of a request in units of work. A small request is one unit.

use holdfast_gateway_protocol::operation::Operation;

use super::share::{SMALL_BODY, UNITS_PER_THREAD};

/// The estimate for a tenant that has not listed anything lately.
pub const FIRST_LISTING_UNITS: u64 = 16;

const COPY_UNITS: u64 = 4;
/// DeleteObjects with 1,000 keys comes to about a thread's units, and so does a listing of as many.
const DOCUMENT_BYTES_PER_UNIT: u64 = 1 << 10;
const LISTING_BYTES_PER_UNIT: u64 = 4 << 10;
const UPLOAD_BYTES_PER_UNIT: u64 = 512 << 10;
/// A longer upload has no more data on its way to the disks at a time.
const UPLOAD_UNITS_MAX: u64 = 8;

pub fn is_listing(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::ListBuckets
            | Operation::ListObjects
            | Operation::ListObjectsV2
            | Operation::ListObjectVersions
            | Operation::ListMultipartUploads
            | Operation::ListParts
    )
}

/// `length` is that of the request's body, and `listing_units` the estimate for the listings of its tenant.
pub fn work_units(operation: Operation, length: u64, listing_units: u64) -> u64 {
    match operation {
        Operation::CopyObject | Operation::UploadPartCopy => COPY_UNITS,
        _ if is_listing(operation) => listing_units,
        // A large body takes turns while it is transferred.
        _ if operation.streams() => u64::from(length <= SMALL_BODY),
        _ => (length / DOCUMENT_BYTES_PER_UNIT).clamp(1, UNITS_PER_THREAD),
    }
}

/// What each [turn](super::upload) of a large upload of `length` bytes takes.
pub fn upload_units(length: u64) -> u64 {
    (length / UPLOAD_BYTES_PER_UNIT).clamp(1, UPLOAD_UNITS_MAX)
}

/// The estimate after a listing of `bytes`. It rises at once and falls gradually.
pub fn next_listing_units(estimate: u64, bytes: u64) -> u64 {
    let units = (bytes / LISTING_BYTES_PER_UNIT).clamp(1, UNITS_PER_THREAD);
    units.max((3 * estimate + units) / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_follows_the_size_of_documents_and_of_recent_listings() {
        assert_eq!([100, 20 << 10, 2 << 20].map(|length| work_units(Operation::DeleteObjects, length, 9)), [1, 20, 64]);
        assert_eq!([SMALL_BODY, SMALL_BODY + 1].map(|length| work_units(Operation::PutObject, length, 9)), [1, 0]);
        assert_eq!(work_units(Operation::ListObjectsV2, 0, 9), 9);

        assert_eq!(next_listing_units(1, 300 << 10), 64);
        assert_eq!(next_listing_units(64, 300), 48);
        assert_eq!((0..16).fold(64, |estimate, _| next_listing_units(estimate, 300)), 1);
    }
}
