//! The metrics of change feeds. Each node exports those of the shards that it leads, so they do not depend on gateways.

use std::fmt;

use holdfast_wire::feed::{FeedStatus, ReaderStatus, ShardFeeds};
use holdfast_wire::metrics::MetricsPage;

use crate::cluster::status::feeds::{backlog_bytes, totals};

/// The name of a gauge, its help text, and a function that reads its value.
type Gauge<Source, Value = u64> = (&'static str, &'static str, fn(&Source) -> Value);

const READERS: &[Gauge<ReaderStatus, f64>] = &[
    ("holdfast_feed_backlog", "Changes that are neither delivered nor parked.", |reader| reader.backlog as f64),
    ("holdfast_feed_lag_seconds", "Age of the oldest change in the backlog.", |reader| seconds(reader.lag_ms)),
    ("holdfast_feed_parked", "Changes set aside after repeated failures.", |reader| reader.parked as f64),
    ("holdfast_feed_parked_seconds", "How long there have continuously been parked changes.", |reader| {
        seconds(reader.parked_for_ms)
    }),
];

const FEEDS: &[Gauge<FeedStatus>] = &[
    ("holdfast_feed_bytes", "Size of the stored and the parked changes.", |feed| feed.bytes),
    ("holdfast_feed_refusing", "1 while a strict reader's backlog makes the bucket refuse writes.", |feed| {
        feed.refusing.into()
    }),
];

const SHARDS: &[Gauge<ShardFeeds>] = &[
    ("holdfast_feed_backlog_bytes", "Estimated size of the shard's undelivered changes.", backlog_bytes),
    ("holdfast_feed_limit_bytes", "The shard's share of changes-max.", |shard| shard.limit),
];

/// Writes the metrics of the shards that each of `nodes` leads.
pub fn collect(page: &mut MetricsPage<'_>, nodes: &[(String, Vec<ShardFeeds>)]) -> fmt::Result {
    let (mut feeds, mut shards) = (Vec::new(), Vec::new());
    for (node, led) in nodes {
        let labels = |name: &'static str, value: String| vec![("node", node.clone()), (name, value)];
        feeds.extend(totals(led).into_values().map(|feed| (labels("bucket", feed.name.clone()), feed)));
        let with_feeds = led.iter().filter(|shard| !shard.feeds.is_empty());
        shards.extend(with_feeds.map(|shard| (labels("group", shard.group.to_string()), shard)));
    }
    for (name, help, read) in READERS {
        let samples = feeds.iter().flat_map(|(labels, feed)| {
            feed.readers.iter().map(move |reader| (with(labels, "reader", &reader.name), read(reader)))
        });
        page.gauge(name, help, samples)?;
    }
    for (name, help, read) in FEEDS {
        page.gauge(name, help, feeds.iter().map(|(labels, feed)| (labels.clone(), read(feed))))?;
    }
    for (name, help, read) in SHARDS {
        page.gauge(name, help, shards.iter().map(|(labels, shard)| (labels.clone(), read(shard))))?;
    }
    // Losses are exported by shard, because a node's sum would fall whenever a leadership moves away.
    let (mut lost, mut gaps) = (Vec::new(), Vec::new());
    for (labels, shard) in &shards {
        for (feed, reader) in shard.feeds.iter().flat_map(|feed| feed.readers.iter().map(move |it| (feed, it))) {
            let labels = with(&with(labels, "bucket", &feed.name), "reader", &reader.name);
            gaps.extend(reader.gap.map(|gap| (labels.clone(), gap.time_ms / 1000)));
            lost.push((labels, reader.lost));
        }
    }
    page.counter("holdfast_feed_lost_total", "Changes dropped without being delivered.", lost)?;
    page.gauge("holdfast_feed_gap_timestamp_seconds", "Time of the latest gap, Unix time; absent without one.", gaps)
}

fn with(labels: &[(&'static str, String)], name: &'static str, value: &str) -> Vec<(&'static str, String)> {
    labels.iter().cloned().chain([(name, value.to_owned())]).collect()
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use holdfast_wire::feed::{Gap, GapCause};
    use holdfast_wire::metrics::MetricsRegistry;

    use super::*;
    use crate::cluster::status::feeds::tests::{idle, shard};

    fn samples(shards: Vec<ShardFeeds>) -> Vec<String> {
        let (mut registry, nodes) = (MetricsRegistry::default(), [("n1".to_owned(), shards)]);
        registry.register(move |page| collect(page, &nodes));
        registry.render().lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
    }

    #[test]
    fn backlogs_are_summed_by_node_and_losses_stay_with_their_shard() {
        let gap = Some(Gap { index: 1, time_ms: 7000, lost: 4, cause: GapCause::Overflow, announced: true });
        let first = ReaderStatus { backlog: 2, backlog_bytes: 400, lag_ms: 1500, lost: 4, gap, ..idle() };
        let samples = samples(vec![shard(1, first), shard(2, ReaderStatus { backlog: 3, lag_ms: 20, ..idle() })]);
        for (series, value) in [
            (r#"backlog{node="n1",bucket="photos",reader="thumbs"}"#, 5.0),
            (r#"lag_seconds{node="n1",bucket="photos",reader="thumbs"}"#, 1.5),
            (r#"bytes{node="n1",bucket="photos"}"#, 1200.0),
            (r#"backlog_bytes{node="n1",group="1"}"#, 400.0),
            (r#"limit_bytes{node="n1",group="2"}"#, 1000.0),
            (r#"lost_total{node="n1",group="1",bucket="photos",reader="thumbs"}"#, 4.0),
            (r#"gap_timestamp_seconds{node="n1",group="1",bucket="photos",reader="thumbs"}"#, 7.0),
        ] {
            let found = samples.iter().find_map(|line| line.strip_prefix(&format!("holdfast_feed_{series} ")));
            assert_eq!(found.and_then(|text| text.parse().ok()), Some(value), "{series}: {samples:#?}");
        }
    }

    #[test]
    fn a_shard_without_feeds_adds_no_series() {
        assert_eq!(samples(vec![ShardFeeds { feeds: Vec::new(), ..shard(1, idle()) }]), [""; 0]);
    }
}
