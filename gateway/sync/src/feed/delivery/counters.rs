//! The metrics of a gateway's deliveries.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_wire::metrics::MetricsPage;
use parking_lot::Mutex;

/// Beyond this many readers, those without a sender are forgotten, so that deleted buckets do not accumulate.
const READERS_MAX: usize = 1024;

/// The counters by bucket and reader.
#[derive(Debug, Default)]
pub struct DeliveryCounters(Mutex<BTreeMap<(String, String), Arc<ReaderCounters>>>);

/// The counters of one reader, shared by its senders in all shards.
#[derive(Debug, Default)]
pub(super) struct ReaderCounters {
    pub sent: AtomicU64,
    pub failures: AtomicU64,
}

impl DeliveryCounters {
    pub(super) fn of(&self, bucket: &str, reader: &str) -> Arc<ReaderCounters> {
        let mut readers = self.0.lock();
        if readers.len() >= READERS_MAX {
            readers.retain(|_, counters| Arc::strong_count(counters) > 1);
        }
        readers.entry((bucket.to_owned(), reader.to_owned())).or_default().clone()
    }

    /// Writes the metrics for a scrape.
    pub fn collect(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type Getter = fn(&ReaderCounters) -> &AtomicU64;
        let families: [(&str, &str, Getter); 2] = [
            ("holdfast_feed_sent_total", "Events that a target confirmed, including repeats.", |it| &it.sent),
            ("holdfast_feed_send_failures_total", "Failed attempts to send events to a target.", |it| &it.failures),
        ];
        let readers = self.0.lock();
        for (name, help, counter) in families {
            let samples = readers.iter().map(|((bucket, reader), counters)| {
                let labels = vec![("bucket", bucket.clone()), ("reader", reader.clone())];
                (labels, counter(counters).load(Ordering::Relaxed))
            });
            page.counter(name, help, samples)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::metrics::MetricsRegistry;

    use super::*;

    #[test]
    fn shards_share_a_counter_and_unused_ones_are_forgotten() {
        let counters = Arc::new(DeliveryCounters::default());
        let used = counters.of("photos", "hook");
        used.sent.fetch_add(2, Ordering::Relaxed);
        counters.of("photos", "hook").sent.fetch_add(1, Ordering::Relaxed);
        (0..READERS_MAX).for_each(|number| drop(counters.of(&format!("gone-{number}"), "hook")));
        let mut registry = MetricsRegistry::default();
        registry.register(move |page| counters.collect(page));
        let text = registry.render();
        assert!(text.contains("holdfast_feed_sent_total{bucket=\"photos\",reader=\"hook\"} 3\n"), "{text}");
        assert!(!text.contains("\"gone-0\""));
    }
}
