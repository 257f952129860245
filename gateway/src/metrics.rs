//! Gateway metrics, and their rendering in the Prometheus text format.
//!
//! They are a plain struct of atomics that is created at startup and passed down. Every label comes from a bounded set.
//! Counting costs a few relaxed additions per request.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::RefusalCause;
use holdfast_gateway_sync::feed::delivery::DeliveryCounters;
use holdfast_wire::histogram::Histogram;
use holdfast_wire::metrics::{MetricsPage, unlabeled};
use holdfast_wire::traffic::TrafficCounts;
use http::StatusCode;

use crate::admission::usage::UsageTables;
use crate::trace::RequestTap;

const OPERATIONS: usize = Operation::ALL.len();
const CAUSES: usize = RefusalCause::ALL.len();
/// The status codes that have their own counter. All others share one.
const CODES: [u16; 23] =
    [200, 204, 206, 301, 304, 307, 400, 401, 403, 404, 405, 408, 409, 410, 411, 412, 413, 416, 429, 500, 501, 503, 507];

/// The metrics of one operation.
#[derive(Debug, Default)]
struct OperationCounters {
    codes: [AtomicU64; CODES.len() + 1],
    first_byte: Histogram,
    took: Histogram,
}

/// The counters of one gateway.
#[derive(Debug)]
pub struct GatewayMetrics {
    operations: [OperationCounters; OPERATIONS],
    refused: [AtomicU64; CAUSES],
    received: AtomicU64,
    sent: AtomicU64,
    aborted: AtomicU64,
    connections: AtomicU64,
    accepted: AtomicU64,
    in_flight: AtomicU64,
    tap: RequestTap,
    usage: UsageTables,
    deliveries: Arc<DeliveryCounters>,
}

impl Default for GatewayMetrics {
    fn default() -> Self {
        Self {
            operations: std::array::from_fn(|_| OperationCounters::default()),
            refused: std::array::from_fn(|_| AtomicU64::new(0)),
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            aborted: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            accepted: AtomicU64::new(0),
            in_flight: AtomicU64::new(0),
            tap: RequestTap::default(),
            usage: UsageTables::default(),
            deliveries: Arc::default(),
        }
    }
}

impl GatewayMetrics {
    /// Records the start of a request.
    pub fn begun(&self) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that a response is about to be sent.
    pub fn answered(&self, operation: Operation, took: Duration) {
        self.operations[operation as usize].first_byte.record(took);
    }

    /// Records the end of a request, after its last response byte. `whole` says whether the response was sent
    /// completely.
    pub fn ended(&self, operation: Operation, status: StatusCode, took: Duration, sent: u64, whole: bool) {
        let counted = &self.operations[operation as usize];
        let code = CODES.binary_search(&status.as_u16()).unwrap_or(CODES.len());
        counted.codes[code].fetch_add(1, Ordering::Relaxed);
        counted.took.record(took);
        self.sent.fetch_add(sent, Ordering::Relaxed);
        self.aborted.fetch_add(u64::from(!whole), Ordering::Relaxed);
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }

    /// The tap to which completed requests are published.
    pub fn tap(&self) -> &RequestTap {
        &self.tap
    }

    /// The counters by tenant and by bucket.
    pub fn usage(&self) -> &UsageTables {
        &self.usage
    }

    /// The counters of event deliveries.
    pub fn deliveries(&self) -> &Arc<DeliveryCounters> {
        &self.deliveries
    }

    /// Counts a rejection.
    pub fn refused(&self, cause: RefusalCause) {
        self.refused[cause as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts received request body bytes.
    pub fn received(&self, bytes: u64) {
        self.received.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts an opened connection.
    pub fn opened(&self) {
        self.accepted.fetch_add(1, Ordering::Relaxed);
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a closed connection.
    pub fn closed(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }

    /// The totals of all operations since the start.
    pub fn traffic(&self) -> TrafficCounts {
        let mut totals = TrafficCounts::default();
        for counted in &self.operations {
            totals.requests += counted.total();
            totals.first_byte.merge(&counted.first_byte.counts());
            for (code, count) in CODES.into_iter().zip(&counted.codes) {
                match code {
                    400..500 => totals.client_errors += read(count),
                    500.. => totals.server_errors += read(count),
                    _ => {}
                }
            }
        }
        totals
    }

    /// The number of rejections with this cause.
    pub fn refusals(&self, cause: RefusalCause) -> u64 {
        read(&self.refused[cause as usize])
    }

    /// The number of open connections.
    pub fn connections(&self) -> u64 {
        read(&self.connections)
    }

    /// The number of requests in flight.
    pub fn in_flight(&self) -> u64 {
        read(&self.in_flight)
    }
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// Writes the metrics for a scrape. Operations that were never requested are omitted.
pub fn collect(page: &mut MetricsPage<'_>, metrics: &GatewayMetrics) -> fmt::Result {
    let requested = || {
        let used = Operation::ALL.iter().zip(&metrics.operations).filter(|(_, counted)| counted.total() > 0);
        used.map(|(operation, counted)| (("operation", operation.name().to_owned()), counted))
    };
    let by_code = requested().flat_map(|(operation, counted)| {
        counted.codes.iter().map(read).enumerate().filter(|(_, count)| *count > 0).map(move |(at, count)| {
            (vec![operation.clone(), ("code", CODES.get(at).map_or("other".to_owned(), u16::to_string))], count)
        })
    });
    page.counter("holdfast_s3_requests_total", "Requests completed, by operation and HTTP status code.", by_code)?;
    page.histogram(
        "holdfast_s3_time_to_first_byte_seconds",
        "Time from receiving the request headers to sending the response headers.",
        requested().map(|(operation, counted)| (vec![operation], counted.first_byte.counts())),
    )?;
    page.histogram(
        "holdfast_s3_request_duration_seconds",
        "Time from receiving the request headers to sending the last byte of the response.",
        requested().map(|(operation, counted)| (vec![operation], counted.took.counts())),
    )?;
    let by_cause =
        RefusalCause::ALL.iter().map(|&cause| (vec![("cause", cause.label().to_owned())], metrics.refusals(cause)));
    page.counter(
        "holdfast_gateway_refusals_total",
        "Requests rejected before an operation started, by cause.",
        by_cause,
    )?;
    for (name, help, counter) in [
        ("holdfast_gateway_received_bytes_total", "Bytes received in request bodies.", &metrics.received),
        ("holdfast_gateway_sent_bytes_total", "Bytes sent in response bodies.", &metrics.sent),
        ("holdfast_gateway_aborted_total", "Responses that were aborted before completion.", &metrics.aborted),
        ("holdfast_gateway_connections_total", "Connections accepted.", &metrics.accepted),
    ] {
        page.counter(name, help, unlabeled(read(counter)))?;
    }
    metrics.usage.collect(page)?;
    metrics.deliveries.collect(page)?;
    page.gauge("holdfast_gateway_connections", "Connections currently open.", unlabeled(metrics.connections()))?;
    page.gauge("holdfast_gateway_requests_in_flight", "Requests currently in progress.", unlabeled(metrics.in_flight()))
}

impl OperationCounters {
    fn total(&self) -> u64 {
        self.codes.iter().map(read).sum()
    }
}

/// The text of one scrape.
#[cfg(test)]
pub(crate) fn render(metrics: Arc<GatewayMetrics>) -> String {
    let mut registry = holdfast_wire::metrics::MetricsRegistry::default();
    registry.register(move |page| collect(page, &metrics));
    registry.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_in_order_to_be_found() {
        assert!(CODES.is_sorted());
    }

    #[test]
    fn what_was_counted_is_rendered() {
        let metrics = GatewayMetrics::default();
        metrics.opened();
        metrics.received(7);
        metrics.refused(RefusalCause::Query);
        metrics.answered(Operation::GetObject, Duration::from_micros(300));
        for (status, micros) in [(200, 400), (299, 500), (503, 40_000_000)] {
            metrics.begun();
            let status = StatusCode::from_u16(status).unwrap();
            metrics.ended(Operation::GetObject, status, Duration::from_micros(micros), 10, status != 503);
        }
        let traffic = metrics.traffic();
        assert_eq!([traffic.requests, traffic.client_errors, traffic.server_errors], [3, 0, 1]);
        assert_eq!(traffic.first_byte.total(), 1);

        let text = render(metrics.into());
        for expected in [
            "holdfast_s3_requests_total{operation=\"GetObject\",code=\"200\"} 1\n",
            "holdfast_s3_requests_total{operation=\"GetObject\",code=\"503\"} 1\n",
            "holdfast_s3_requests_total{operation=\"GetObject\",code=\"other\"} 1\n",
            "holdfast_s3_time_to_first_byte_seconds_count{operation=\"GetObject\"} 1\n",
            "holdfast_s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"0.0005\"} 2\n",
            "holdfast_s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"30\"} 2\n",
            "holdfast_s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"+Inf\"} 3\n",
            "holdfast_s3_request_duration_seconds_sum{operation=\"GetObject\"} 40.0009\n",
            "holdfast_gateway_refusals_total{cause=\"query\"} 1\n",
            "holdfast_gateway_received_bytes_total 7\n",
            "holdfast_gateway_sent_bytes_total 30\n",
            "holdfast_gateway_aborted_total 1\n",
            "holdfast_gateway_connections 1\n",
            "holdfast_gateway_requests_in_flight 0\n",
        ] {
            assert!(text.contains(expected), "{expected} is missing from\n{text}");
        }
        assert!(!text.contains("PutObject"));
    }
}
