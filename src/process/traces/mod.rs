//! Exports spans to an OpenTelemetry collector: OTLP over HTTP with protobuf, configured by the standard `OTEL_…`
//! variables. Disabled unless an endpoint is set. Spans that the collector does not accept in time are dropped and
//! counted in the log; requests never wait for it.

mod protobuf;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_store::outbound::{HttpClient, buffered};
use holdfast_logging::{SpanRecord, Spans};
use holdfast_wire::seam::Net;
use holdfast_wire::transport::LogThrottle;
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
pub use settings::{OtlpSettings, settings};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum number of bytes read from the collector's response.
const RESPONSE_MAX: usize = 64 << 10;
/// Timeout for flushing the last spans at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The task that sends spans to the collector.
pub struct Exporter {
    settings: OtlpSettings,
    queue: mpsc::Receiver<SpanRecord>,
    complaints: LogThrottle,
}

/// Creates the layer that collects spans and the exporter that sends them.
pub fn exporter(settings: OtlpSettings, clock: Arc<dyn holdfast_wire::seam::Clock>) -> (Spans, Exporter) {
    let (sender, queue) = mpsc::channel(settings.queue);
    (Spans::new(sender, clock), Exporter { settings, queue, complaints: LogThrottle::default() })
}

impl Exporter {
    /// Exports spans until `stop`, then flushes the rest.
    pub async fn run(mut self, net: Arc<dyn Net>, stop: CancellationToken) {
        let mut batch = Vec::new();
        loop {
            let room = self.settings.batch - batch.len();
            let more = tokio::select! {
                () = stop.cancelled() => false,
                received = self.queue.recv_many(&mut batch, room) => received > 0,
            };
            if more && batch.len() < self.settings.batch {
                // Wait for more spans to fill the batch.
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = sleep(self.settings.delay) => {}
                }
            }
            while batch.len() < self.settings.batch
                && let Ok(record) = self.queue.try_recv()
            {
                batch.push(record);
            }
            if !batch.is_empty() {
                let limit = if stop.is_cancelled() { FLUSH_TIMEOUT } else { self.settings.timeout };
                let sent = timeout(limit, self.send(net.clone(), &batch)).await;
                match sent.unwrap_or_else(|_| Err(format!("no response within {limit:?}"))) {
                    Ok(()) => self.complaints.settle("collector"),
                    Err(why) if self.complaints.is_news("collector", &why) => {
                        tracing::warn!(
                            endpoint = %self.settings.url, spans = batch.len(), why,
                            "failed to export spans; dropping them"
                        );
                    }
                    Err(_) => {}
                }
                batch.clear();
            }
            if !more {
                return;
            }
        }
    }

    async fn send(&self, net: Arc<dyn Net>, batch: &[SpanRecord]) -> Result<(), String> {
        let body = protobuf::request(&self.settings.resource, batch);
        let mut request = Request::post(format!("http://{}{}", self.settings.address, self.settings.url.path()))
            .header(header::HOST, &self.settings.host)
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .header(header::CONNECTION, "close");
        for (name, value) in &self.settings.headers {
            request = request.header(name, value);
        }
        let request = request.body(buffered(body)).map_err(|error| error.to_string())?;
        let client = HttpClient::new(net);
        let response = client.send(request).await.map_err(|error| error.to_string())?;
        let status = response.status();
        // Drain the body so that the collector does not see an aborted request. Its content is not needed.
        Limited::new(response.into_body(), RESPONSE_MAX).collect().await.ok();
        if status.is_success() { Ok(()) } else { Err(format!("the collector responded with {status}")) }
    }
}
