//! Probes the ops listener of the process on this machine, for container health checks.
//!
//! The probe does not verify the certificate: it connects to loopback or the pod's own address, and exchanges no
//! secret.

pub mod command;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_store::outbound::{HttpClient, buffered};
use holdfast_wire::seam::Net;
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use tokio::time::timeout;

use crate::cluster::status::Health;
use crate::config::ProbeAddress;
use crate::tls::{Sources, TlsNet, unverified};

const TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthProbe {
    /// Whether the process responds at all.
    Live,
    /// Whether the process should receive requests.
    Ready,
    /// The health of its cluster.
    Cluster,
}

/// The cluster health in a probe's response. The liveness probe does not include it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct HealthReport {
    #[serde(default = "default_health")]
    pub health: Health,
    /// The problems, one sentence each.
    #[serde(default)]
    problems: Vec<String>,
}

impl HealthReport {
    /// Describes the cluster's problems, if any. The process may be ready nevertheless.
    pub fn text(&self) -> Option<String> {
        let (health, problems) = (self.health.as_str(), self.problems.join("; "));
        (self.health != Health::Ok).then(|| format!("the cluster is {health}: {problems}"))
    }
}

fn default_health() -> Health {
    Health::Ok
}

/// A failed probe.
#[derive(Debug)]
pub enum HealthError {
    Unreachable(String),
    /// The process reports that it is not ready.
    NotReady(String),
}

impl fmt::Display for HealthError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(why) => write!(f, "no response: {why}"),
            Self::NotReady(why) => write!(f, "not ready: {why}"),
        }
    }
}

pub async fn query(
    net: Arc<dyn Net>,
    sources: &Sources,
    endpoint: &ProbeAddress,
    probe: HealthProbe,
) -> Result<HealthReport, HealthError> {
    let net: Arc<dyn Net> = if endpoint.secure {
        Arc::new(TlsNet { inner: net, dialer: Arc::new(unverified(&sources.clock)) })
    } else {
        net
    };
    let silent = |why: String| HealthError::Unreachable(format!("{} ({why})", endpoint.address));
    match timeout(TIMEOUT, exchange(net, &endpoint.address, probe)).await {
        Err(_) => Err(silent(format!("timed out after {TIMEOUT:?}"))),
        Ok(Err(why)) => Err(silent(why)),
        Ok(Ok((true, body))) => report(&body).map_err(silent),
        Ok(Ok((false, body))) if probe == HealthProbe::Cluster => report(&body).map_err(silent),
        Ok(Ok((false, body))) => {
            let answer: Option<serde_json::Value> = serde_json::from_slice(&body).ok();
            let reasons = answer.as_ref().and_then(|answer| answer["reasons"].as_array());
            let reasons: Vec<_> = reasons.into_iter().flatten().filter_map(|reason| reason.as_str()).collect();
            Err(HealthError::NotReady(if reasons.is_empty() {
                "no reason given".to_owned()
            } else {
                reasons.join("; ")
            }))
        }
    }
}

fn report(body: &[u8]) -> Result<HealthReport, String> {
    serde_json::from_slice(body).map_err(|_| "the response is not from Holdfast".to_owned())
}

async fn exchange(net: Arc<dyn Net>, address: &str, probe: HealthProbe) -> Result<(bool, Bytes), String> {
    let path = match probe {
        HealthProbe::Live => "/health/live",
        HealthProbe::Ready => "/health/ready",
        HealthProbe::Cluster => "/health/cluster",
    };
    let request = Request::get(format!("http://{address}{path}")).header(header::HOST, address).body(buffered(""));
    let request = request.map_err(|error| error.to_string())?;
    let client = HttpClient::new(net);
    let response = client.send(request).await.map_err(|error| error.to_string())?;
    let well = response.status().is_success();
    let body = Limited::new(response.into_body(), RESPONSE_MAX).collect().await.map_err(|error| error.to_string())?;
    Ok((well, body.to_bytes()))
}
