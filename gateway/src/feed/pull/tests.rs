use holdfast_gateway_protocol::fixtures::bucket;
use holdfast_wire::id::ClusterId;

use super::*;
use crate::feed::fixtures::MemoryFeed;

/// A feed, and a client that has taken a cursor at its end.
struct Puller {
    feed: Arc<MemoryFeed>,
    source: Arc<dyn FeedSource>,
    cursor: Cursor,
}

impl Puller {
    async fn start(shards: u32, prefix: &str) -> Self {
        let feed = MemoryFeed::new(bucket(), shards);
        feed.enable();
        feed.write(&format!("{prefix}earlier"));
        let (source, mut cursor) = (feed.clone() as Arc<dyn FeedSource>, Cursor::new(ClusterId(1), &bucket(), prefix));
        ShardPulls::skip_to_end(&source, &mut cursor).await.unwrap();
        Self { feed, source, cursor }
    }

    async fn keys(&mut self, wait: Duration) -> Result<Vec<String>, PullError> {
        let changes = read(&self.source, &mut self.cursor, Instant::now() + wait).await?;
        Ok(changes.into_iter().map(|change| change.key.into()).collect())
    }

    fn write(&self, numbers: std::ops::Range<u32>) -> Vec<String> {
        numbers.map(|number| format!("{number:05}")).inspect(|key| self.feed.write(key)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_cursors_shows_each_change_once_across_splits() {
    let mut puller = Puller::start(1, "").await;
    let (mut written, mut seen) = (Vec::new(), Vec::new());
    for (round, shards) in [(0, 1), (1, 4), (2, 32)] {
        written.extend(puller.write(round * 2500..(round + 1) * 2500));
        puller.feed.set_shards(shards);
        seen.extend(puller.keys(Duration::ZERO).await.unwrap());
    }
    loop {
        let keys = puller.keys(Duration::ZERO).await.unwrap();
        assert!(keys.len() < 2 * PAGE_MAX as usize, "{}", keys.len());
        if keys.is_empty() {
            break;
        }
        seen.extend(keys);
    }
    seen.sort();
    assert_eq!(seen, written);
    assert_eq!(puller.cursor.positions().len(), 32);
}

#[tokio::test(start_paused = true)]
async fn a_full_response_takes_the_oldest_ranges_first() {
    let mut puller = Puller::start(32, "").await;
    let written = puller.write(0..4000);
    let (first, second) = (puller.keys(Duration::ZERO).await.unwrap(), puller.keys(Duration::ZERO).await.unwrap());
    assert_eq!(first[0], written[0]);
    let oldest_left = written.iter().find(|key| !first.contains(key));
    assert_eq!(second.first(), oldest_left);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_with_the_first_change_of_its_prefix() {
    let mut puller = Puller::start(4, "a/").await;
    let (feed, began) = (puller.feed.clone(), Instant::now());
    let writer = async {
        for key in ["b/1", "a/1"] {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            feed.write(key);
        }
    };
    let (keys, ()) = tokio::join!(puller.keys(WAIT_MAX), writer);
    assert_eq!((keys.unwrap(), began.elapsed().as_secs()), (vec!["a/1".to_owned()], 3));
    assert_eq!((puller.keys(WAIT_MAX).await, began.elapsed().as_secs()), (Ok(Vec::new()), 23));
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_shard_delays_only_its_own_changes() {
    let mut puller = Puller::start(2, "").await;
    let written = puller.write(0..50);
    puller.feed.set_first_shard_down(true);
    let mut seen = puller.keys(Duration::ZERO).await.unwrap();
    assert!(!seen.is_empty() && seen.len() < written.len());
    assert!(matches!(puller.keys(Duration::ZERO).await, Err(PullError::Unavailable(_))));
    puller.feed.set_first_shard_down(false);
    seen.extend(puller.keys(Duration::ZERO).await.unwrap());
    seen.sort();
    assert_eq!(seen, written);
}

#[test]
fn the_wait_is_limited() {
    assert_eq!([None, Some("20")].map(|text| wait(text).unwrap()), [Duration::ZERO, WAIT_MAX]);
    assert!(["21", "-1", "1s"].into_iter().all(|text| wait(Some(text)).is_err()));
}
