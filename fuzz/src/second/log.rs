//! Locates the batches of a log segment from the layout alone (`replica/src/log/record.rs`), without using checksums.

const BLOCK: usize = 4096;
const HEADER: usize = 24;

/// The segment, start and end of every batch in an intact log, with segments in name order. Leftovers in a recycled
/// segment have lower numbers than the batches before them.
pub fn batches(segments: &[Vec<u8>]) -> Vec<(usize, usize, usize)> {
    let (mut found, mut last) = (Vec::new(), 0);
    for (file, segment) in segments.iter().enumerate() {
        let mut at = 0;
        while let Some((number, end)) = batch(segment, at).filter(|(number, _)| *number > last) {
            found.push((file, at, end));
            (last, at) = (number, end.next_multiple_of(BLOCK));
        }
    }
    found
}

/// The number and end of the batch that begins at `at`.
fn batch(segment: &[u8], mut at: usize) -> Option<(u64, usize)> {
    let batch = segment.get(at + 8..at + 16)?.to_vec();
    let number = u64::from_le_bytes(batch[..].try_into().ok()?);
    loop {
        let head = segment.get(at..at + HEADER)?;
        let kind = head[20];
        if kind == 0 || head[8..16] != batch {
            return None;
        }
        at += HEADER + u32::from_le_bytes(head[4..8].try_into().ok()?) as usize;
        if head[21] == 1 {
            return (at <= segment.len()).then_some((number, at));
        }
    }
}
