//! Chooses versions all over a bucket with a few short listings.
//!
//! The index has no access by position, so a walk jumps from each page to a key that resembles one of that page. The
//! choice is uniform only in a bucket that fits on one page.

use std::collections::BTreeMap;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::Seq;
use holdfast_wire::replication::{ListedRecord, RecordPage};
use holdfast_wire::seam::Random;

use crate::replication::Replicator;
use crate::replication::compare::position;

/// The number of versions in the first listing, and in each later one.
const FIRST_PAGE: u32 = 200;
const PAGE: u32 = 20;

impl Replicator {
    /// Returns at most `count` different versions that have data. It lists at most `2 * count + 1` pages.
    pub(crate) async fn pick_versions(&self, bucket: &Bucket, count: usize) -> Result<Vec<ListedRecord>, RouteError> {
        pick(count, &*self.seams.random, |after, limit| self.router().records(bucket, after, limit)).await
    }
}

async fn pick<F: Future<Output = Result<RecordPage, RouteError>>>(
    count: usize,
    random: &dyn Random,
    list: impl Fn(Option<(String, Seq)>, u32) -> F,
) -> Result<Vec<ListedRecord>, RouteError> {
    let RecordPage { records: first, more } = list(None, FIRST_PAGE).await?;
    let (mut picked, mut page) = (BTreeMap::new(), first.clone());
    for _ in 0..2 * count {
        if !more || page.is_empty() || picked.len() == count {
            break;
        }
        let found = list(Some(jump(&page, random)), PAGE).await?.records;
        if !found.is_empty() {
            page = found;
            let record = &page[below(page.len(), random)];
            picked.extend((!record.summary.marker).then(|| (position(record), record.clone())));
        }
    }
    let mut rest: Vec<ListedRecord> = first.into_iter().filter(|record| !record.summary.marker).collect();
    while picked.len() < count && !rest.is_empty() {
        let record = rest.swap_remove(below(rest.len(), random));
        picked.insert(position(&record), record);
    }
    Ok(picked.into_values().collect())
}

/// Keeps the beginning of one of the page's keys. It then either skips all keys that begin so, or continues with
/// characters of the page's keys.
fn jump(page: &[ListedRecord], random: &dyn Random) -> (String, Seq) {
    let from = &page[below(page.len(), random)];
    let length = from.key.as_str().chars().count();
    let mut key: String = from.key.as_str().chars().take(below(length, random)).collect();
    if !key.is_empty() && below(2, random) == 0 {
        key.push(char::MAX);
    } else {
        let mut alphabet: Vec<char> = page.iter().flat_map(|record| record.key.as_str().chars()).collect();
        alphabet.sort_unstable();
        alphabet.dedup();
        key.extend((0..4).map(|_| alphabet[below(alphabet.len(), random)]));
    }
    (key, from.summary.seq)
}

fn below(limit: usize, random: &dyn Random) -> usize {
    (random.next_u64() % limit.max(1) as u64) as usize
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

    use futures::FutureExt;
    use futures::future::ready;
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;
    use crate::replication::compare::tests::record;

    #[derive(Debug, Default)]
    struct Seeded(AtomicU64);

    impl Random for Seeded {
        fn fill(&self, buffer: &mut [u8]) {
            buffer.fill_with(|| xxh3_64(&self.0.fetch_add(1, Ordering::Relaxed).to_le_bytes()) as u8);
        }
    }

    /// Returns the positions of the chosen records, and the number of listings.
    fn picks(all: &[ListedRecord], count: usize, random: &Seeded) -> (Vec<usize>, usize) {
        let listings = AtomicUsize::new(0);
        let list = |after: Option<(String, Seq)>, limit: u32| {
            listings.fetch_add(1, Ordering::Relaxed);
            let start = after.map_or(0, |(key, _)| all.partition_point(|record| record.key.as_str() <= key.as_str()));
            let end = all.len().min(start + limit as usize);
            ready(Ok(RecordPage { records: all[start..end].to_vec(), more: end < all.len() }))
        };
        let picked = pick(count, random, list).now_or_never().unwrap().unwrap();
        let positions = picked.iter().map(|picked| all.partition_point(|record| record.key < picked.key)).collect();
        (positions, listings.into_inner())
    }

    #[test]
    fn a_small_bucket_is_taken_whole_without_its_delete_markers() {
        let mut all = ["a", "b", "c"].map(|key| record(key, 1));
        all[1].summary.marker = true;
        assert_eq!(picks(&all, 10, &Seeded::default()), (vec![0, 2], 1));
        assert_eq!(picks(&all, 1, &Seeded::default()).0.len(), 1);
        assert_eq!(picks(&[], 10, &Seeded::default()), (vec![], 1));
    }

    #[test]
    fn a_few_checks_reach_every_fifth_of_a_large_bucket_with_a_bounded_number_of_listings() {
        let layouts: [fn(u64) -> String; 3] = [
            |number| format!("img/{number:06}.jpg"),
            |number| format!("{:016x}", xxh3_64(&number.to_le_bytes())),
            |number| format!("{}/2027/{number}", ["audit", "logs", "mail", "zürich", "写真"][number as usize % 5]),
        ];
        for (number, layout) in layouts.into_iter().enumerate() {
            let keys: BTreeSet<String> = (0..5000).map(layout).collect();
            let all: Vec<ListedRecord> = keys.iter().map(|key| record(key, 1)).collect();
            let (random, mut fifths) = (Seeded::default(), BTreeSet::new());
            for _ in 0..5 {
                let (positions, listings) = picks(&all, 100, &random);
                assert!(positions.len() == 100 && listings <= 201, "{} from {listings} listings", positions.len());
                fifths.extend(positions.iter().map(|position| position / 1000));
            }
            assert_eq!(fifths.len(), 5, "layout {number}: {fifths:?}");
        }
    }
}
