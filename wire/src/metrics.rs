//! Exports metrics to Prometheus through `prometheus-client`.
//!
//! Components count in plain atomics, which keeps label lookups and locks off the request path. A collector reads them
//! at each scrape, and writes them to a [`MetricsPage`].

use std::fmt;

use prometheus_client::collector::Collector;
pub use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, MetricEncoder, NoLabelSet, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::histogram::{BOUNDS, HistogramCounts};

/// The names and values of a sample's labels.
pub type Labels = Vec<(&'static str, String)>;

/// The only sample of a metric without labels.
pub fn unlabeled<V>(value: V) -> [(Labels, V); 1] {
    [(Labels::new(), value)]
}

/// The collectors of one process.
#[derive(Debug, Default)]
pub struct MetricsRegistry(Registry);

impl MetricsRegistry {
    /// Adds a function that writes the current values of some metrics at each scrape.
    pub fn register(&mut self, collect: impl Fn(&mut MetricsPage<'_>) -> fmt::Result + Send + Sync + 'static) {
        self.0.register_collector(Box::new(FnCollector(collect)));
    }

    /// Collects all metrics in the text format that [`CONTENT_TYPE`] names.
    pub fn render(&self) -> String {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.0).expect("writing to a String cannot fail");
        text
    }
}

struct FnCollector<F>(F);

impl<F> fmt::Debug for FnCollector<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FnCollector")
    }
}

impl<F: Fn(&mut MetricsPage<'_>) -> fmt::Result + Send + Sync + 'static> Collector for FnCollector<F> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut MetricsPage(encoder))
    }
}

/// One scrape. Each method writes a whole metric family, which is declared even if it has no samples.
#[derive(Debug)]
pub struct MetricsPage<'a>(DescriptorEncoder<'a>);

impl MetricsPage<'_> {
    /// Writes a counter. `name` is the full name, which ends in `_total`.
    pub fn counter<V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, V)>,
    ) -> fmt::Result {
        // The encoder appends the suffix.
        let name = name.strip_suffix("_total").unwrap_or(name);
        self.family(name, help, MetricType::Counter, samples, |mut sample, value| {
            sample.encode_counter::<NoLabelSet, V, u64>(&value, None)
        })
    }

    /// Writes a gauge.
    pub fn gauge<V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, V)>,
    ) -> fmt::Result {
        self.family(name, help, MetricType::Gauge, samples, |mut sample, value| sample.encode_gauge(&value))
    }

    /// Writes a histogram of durations, in seconds.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, HistogramCounts)>,
    ) -> fmt::Result {
        let seconds = |micros: u64| micros as f64 / 1e6;
        self.family(name, help, MetricType::Histogram, samples, |mut sample, counts| {
            let bounds = BOUNDS.into_iter().map(seconds).chain([f64::INFINITY]);
            let buckets: Vec<_> = bounds.zip(counts.buckets).collect();
            sample.encode_histogram::<NoLabelSet>(seconds(counts.sum_micros), counts.total(), &buckets, None)
        })
    }

    fn family<V>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        samples: impl IntoIterator<Item = (Labels, V)>,
        encode: impl Fn(MetricEncoder<'_>, V) -> fmt::Result,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        samples.into_iter().try_for_each(|(labels, value)| encode(family.encode_family(&labels)?, value))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn names_are_kept_and_label_values_are_escaped() {
        let mut registry = MetricsRegistry::default();
        registry.register(|page| page.counter("x_total", "X.", [(vec![("a", "q\"b\\s\nl".to_owned())], 1_u64)]));
        registry.register(|page| page.gauge("y", "Y.", unlabeled(2_u64)));
        let expected = "# HELP x_total X.\n# TYPE x_total counter\nx_total{a=\"q\\\"b\\\\s\\nl\"} 1\n\
                        # HELP y Y.\n# TYPE y gauge\ny 2\n";
        assert_eq!(registry.render(), expected);
    }

    /// `le` is a label, so a different spelling of a bound would start a new series.
    #[test]
    fn buckets_are_cumulative_and_their_bounds_are_plain_decimals() {
        let mut counts = HistogramCounts::default();
        [100, 101, 40_000_000].into_iter().for_each(|micros| counts.record(Duration::from_micros(micros)));
        let mut registry = MetricsRegistry::default();
        registry.register(move |page| page.histogram("x", "X.", unlabeled(counts)));
        let text = registry.render();
        for line in [r#"x_bucket{le="0.0001"} 1"#, r#"x_bucket{le="0.00025"} 2"#, r#"x_bucket{le="1"} 2"#] {
            assert!(text.lines().any(|found| found == line), "{line} is missing from\n{text}");
        }
        assert!(text.ends_with("x_bucket{le=\"+Inf\"} 3\nx_sum 40.000201\nx_count 3\n"), "{text}");
    }
}
