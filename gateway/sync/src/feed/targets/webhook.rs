//! Posts events to an HTTP endpoint, signed as the Standard Webhooks specification describes.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_store::outbound::{HttpClient, HttpError, OutboundBody, buffered, retry_after};
use holdfast_wire::remote::RemoteSetting;
use holdfast_wire::seam::{Clock, Net, Seams};
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Limited};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};
use xxhash_rust::xxh3::xxh3_128;

use super::secrets::{SigningSecret, TargetSecrets};
use super::{SEND_TIMEOUT, Target, TargetConfig, TargetError, TargetLimits};
use crate::feed::event::{Event, EventFormat, message};

const IN_FLIGHT: usize = 32;
/// A response body is read only so that its connection can be reused. A larger or slower one closes the connection.
const DRAIN_MAX: usize = 64 << 10;
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);
/// The longest `Retry-After` that is obeyed.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The pause after 410. The endpoint is not disabled for good, because its events are kept for it.
const GONE_PAUSE: Duration = Duration::from_secs(600);
/// A send waits for a pause that ends within this time, instead of failing.
const PAUSE_AWAITED: Duration = Duration::from_secs(3);
const USER_AGENT: &str = concat!("holdfast/", env!("CARGO_PKG_VERSION"));

pub struct WebhookTarget {
    client: HttpClient,
    url: Uri,
    authorization: Option<HeaderValue>,
    signing: Vec<SigningSecret>,
    format: EventFormat,
    batch: usize,
    clock: Arc<dyn Clock>,
    pause: Mutex<Option<Pause>>,
}

/// A time in which the endpoint has asked to get no requests.
#[derive(Clone)]
struct Pause {
    until: Instant,
    /// The error of the sends until then.
    error: TargetError,
}

impl WebhookTarget {
    pub fn new(config: &TargetConfig, net: Arc<dyn Net>, seams: &Seams) -> Result<Self, TargetError> {
        let invalid = |what| TargetError::Unconfigured(format!("the {what} is not valid in an HTTP request"));
        let url = format!("{}{}", config.address, config.secrets.path.as_deref().unwrap_or("/"));
        let authorization = authorization(&config.secrets).map(HeaderValue::try_from).transpose();
        let mut authorization = authorization.map_err(|_| invalid("token"))?;
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Ok(Self {
            client: HttpClient::pooled(net, seams.turns.clone()),
            url: url.parse().map_err(|_| invalid("URL"))?,
            authorization,
            signing: config.secrets.signing.clone(),
            format: config.format(),
            batch: config.setting(RemoteSetting::Batch).and_then(|batch| batch.parse().ok()).unwrap_or(1),
            clock: seams.clock.clone(),
            pause: Mutex::default(),
        })
    }

    /// Fails if the endpoint gets no request for some time yet.
    async fn await_pause(&self) -> Result<(), TargetError> {
        let latest = Instant::now() + PAUSE_AWAITED;
        loop {
            let pause = self.pause.lock().clone();
            match pause.filter(|pause| pause.until > Instant::now()) {
                None => return Ok(()),
                Some(pause) if pause.until > latest => return Err(pause.error),
                Some(pause) => sleep_until(pause.until).await,
            }
        }
    }

    /// Begins the pause that a response asks for, if any, and returns its error.
    fn begin_pause(&self, status: StatusCode, headers: &HeaderMap) -> Option<TargetError> {
        let (length, reason) = match status {
            StatusCode::GONE => {
                (GONE_PAUSE, "it is tried again every 10 minutes until it is changed or removed".to_owned())
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                let length = retry_after(headers, self.clock.unix_millis())?.min(PAUSE_MAX);
                (length, format!("waiting {} s for its Retry-After", length.as_secs()))
            }
            _ => return None,
        };
        let (until, error) = (Instant::now() + length, TargetError::Unreachable(format!("status {status}; {reason}")));
        let mut pause = self.pause.lock();
        if pause.as_ref().is_none_or(|pause| pause.until < until) {
            *pause = Some(Pause { until, error: error.clone() });
        }
        Some(error)
    }

    fn request(&self, events: &[Event]) -> Result<Request<OutboundBody>, http::Error> {
        let (id, timestamp, body) = (message_id(events), self.clock.unix_millis() / 1000, message(events, self.format));
        let mut request = Request::post(self.url.clone())
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, USER_AGENT)
            .header("webhook-id", &id)
            .header("webhook-timestamp", timestamp);
        if !self.signing.is_empty() {
            let signatures: Vec<_> = self.signing.iter().map(|secret| secret.sign(&id, timestamp, &body)).collect();
            request = request.header("webhook-signature", signatures.join(" "));
        }
        if let Some(value) = &self.authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        request.body(buffered(body))
    }
}

#[async_trait::async_trait]
impl Target for WebhookTarget {
    fn format(&self) -> EventFormat {
        self.format
    }

    fn limits(&self) -> TargetLimits {
        TargetLimits { in_flight: IN_FLIGHT, batch: self.batch }
    }

    async fn send(&self, events: &[Event]) -> Result<(), TargetError> {
        self.await_pause().await?;
        let deadline = Instant::now() + SEND_TIMEOUT;
        let request = self.request(events).map_err(|error| TargetError::Rejected(error.to_string()))?;
        let response = timeout_at(deadline, self.client.send(request)).await.map_err(|_| TargetError::TimedOut)?;
        let response = response.map_err(|error| match error {
            HttpError::Connect(reason) => TargetError::cannot_connect(reason),
            // The event itself may have crashed the handler.
            HttpError::Broken(_) | HttpError::BodyAborted => TargetError::Rejected(format!("no response: {error}")),
        })?;
        let status = response.status();
        let paused = self.begin_pause(status, response.headers());
        let drain = Limited::new(response.into_body(), DRAIN_MAX).collect();
        drop(timeout_at(deadline.min(Instant::now() + DRAIN_TIMEOUT), drain).await);
        paused.map_or_else(|| outcome(status), Err)
    }
}

/// The body and `Location` are never reported, because they often repeat the secret path.
fn outcome(status: StatusCode) -> Result<(), TargetError> {
    match status.as_u16() {
        200..=299 => Ok(()),
        300..=399 => Err(TargetError::Rejected(format!("status {status}; redirects are not followed"))),
        429 => Err(TargetError::Unreachable(format!("status {status}"))),
        _ => Err(TargetError::Rejected(format!("status {status}"))),
    }
}

fn authorization(secrets: &TargetSecrets) -> Option<String> {
    match (secrets.token.as_deref(), secrets.user.as_deref(), secrets.password.as_deref()) {
        // As in MinIO, a token with a space brings its own scheme.
        (Some(token), ..) if token.contains(' ') => Some(token.to_owned()),
        (Some(token), ..) => Some(format!("Bearer {token}")),
        (None, None, None) => None,
        (None, user, password) => {
            let login = format!("{}:{}", user.unwrap_or_default(), password.unwrap_or_default());
            Some(format!("Basic {}", STANDARD.encode(login)))
        }
    }
}

/// Receivers drop a message whose ID they know, so two batches share an ID only if they have the same events.
fn message_id(events: &[Event]) -> String {
    match events {
        [event] => event.id.clone(),
        _ => {
            let ids: Vec<_> = events.iter().map(|event| event.id.as_str()).collect();
            format!("batch-{:032x}", xxh3_128(ids.join(" ").as_bytes()))
        }
    }
}
