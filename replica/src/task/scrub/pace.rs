//! What a file counts towards the bandwidth of a scrub.

/// A smaller file counts as this many bytes, because its seeks cost more than its bytes.
const FILE_BYTES: u64 = 256 << 10;
/// That rule alone always allows this many files in a second, which leaves a hard disk half of its seeks.
const FILE_RATE_MIN: u64 = 50;

pub(super) fn charged_bytes(read: u64, bytes_per_second: u64) -> u64 {
    read.max(FILE_BYTES.min(bytes_per_second / FILE_RATE_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_files_are_paced_by_their_number() {
        let files = |mib: u64, len| (mib << 20) / charged_bytes(len, mib << 20);
        assert_eq!([files(20, 1), files(1, 1), files(200, 0), files(20, 1 << 20)], [80, 50, 800, 20]);
    }
}
