//! `holdfast health`: asks the process on this machine, for container health checks. It finds the ops listener where
//! the process itself would, by the same configuration, and believes whatever certificate answers there: it is loopback
//! (or the pod's own address), and the answer carries no secret.

use std::fmt;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::seam::{Net, TcpNet};
use http::{Request, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{CommandResult, cluster, failed, misused, on_one_thread};
use crate::cli::Flags;
use crate::status::Health;
use crate::tls::{Sources, TlsNet, unverified};
use crate::{config, settings, sources};

const TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_MAX: usize = 64 << 10;

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthProbe {
    /// Whether the process answers at all.
    Live,
    /// Whether it should get requests.
    Ready,
    /// How the cluster is that it belongs to.
    Cluster,
}

/// What the process says of its cluster, if it says anything.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ReportedHealth {
    /// How it stands.
    #[serde(default = "well")]
    pub health: Health,
    /// What is wrong, a sentence each.
    #[serde(default)]
    problems: Vec<String>,
}

fn well() -> Health {
    Health::Ok
}

impl ReportedHealth {
    /// For people, if something is wrong: the process may be ready all the same.
    pub fn text(&self) -> Option<String> {
        let health = match self.health {
            Health::Ok => return None,
            Health::Degraded => "degraded",
            Health::Unavailable => "unavailable",
        };
        Some(format!("the cluster is {health}: {}", self.problems.join("; ")))
    }
}

/// Where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeAddress {
    /// `host:port`, never a wildcard.
    pub address: String,
    /// Whether it speaks TLS.
    pub secure: bool,
}

impl ProbeAddress {
    /// The place of an ops listener that is configured as `listen`.
    pub fn of(listen: &str, secure: bool) -> ProbeAddress {
        let address = match listen.rsplit_once(':') {
            Some(("0.0.0.0" | "[::]", port)) => format!("127.0.0.1:{port}"),
            _ => listen.to_owned(),
        };
        ProbeAddress { address, secure }
    }
}

/// Why the process is not well; one line.
#[derive(Debug)]
pub enum HealthError {
    /// Nobody answers.
    Silent(String),
    /// It says so itself.
    Says(String),
}

impl fmt::Display for HealthError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent(why) => write!(f, "no answer: {why}"),
            Self::Says(why) => write!(f, "not ready: {why}"),
        }
    }
}

/// Asks, and prints what is wrong.
pub fn run(question: HealthProbe, flags: Flags) -> CommandResult {
    let place = config::ops(&settings(flags).map_err(misused)?).map_err(misused)?;
    on_one_thread(async {
        let told = ask(Arc::new(TcpNet), &sources(), &place, question).await;
        let told = told.map_err(|unwell| failed(unwell.to_string()))?;
        if let Some(text) = told.text() {
            println!("{text}");
        }
        Ok(if question == HealthProbe::Cluster { cluster::exit_code(told.health) } else { ExitCode::SUCCESS })
    })
}

/// Asks.
pub async fn ask(
    net: Arc<dyn Net>,
    sources: &Sources,
    place: &ProbeAddress,
    question: HealthProbe,
) -> Result<ReportedHealth, HealthError> {
    let net: Arc<dyn Net> =
        if place.secure { Arc::new(TlsNet { inner: net, dialer: Arc::new(unverified(&sources.clock)) }) } else { net };
    let silent = |why: String| HealthError::Silent(format!("{} ({why})", place.address));
    match timeout(TIMEOUT, exchange(net, &place.address, question)).await {
        Err(_) => Err(silent(format!("nothing within {TIMEOUT:?}"))),
        Ok(Err(why)) => Err(silent(why)),
        Ok(Ok((true, body))) => told(&body).map_err(silent),
        Ok(Ok((false, body))) if question == HealthProbe::Cluster => told(&body).map_err(silent),
        Ok(Ok((false, body))) => {
            let answer: Option<serde_json::Value> = serde_json::from_slice(&body).ok();
            let reasons = answer.as_ref().and_then(|answer| answer["reasons"].as_array());
            let reasons: Vec<_> = reasons.into_iter().flatten().filter_map(|reason| reason.as_str()).collect();
            Err(HealthError::Says(if reasons.is_empty() { "no reason given".to_owned() } else { reasons.join("; ") }))
        }
    }
}

fn told(body: &[u8]) -> Result<ReportedHealth, String> {
    serde_json::from_slice(body).map_err(|_| "no answer of this program".to_owned())
}

async fn exchange(net: Arc<dyn Net>, address: &str, question: HealthProbe) -> Result<(bool, Bytes), String> {
    let path = match question {
        HealthProbe::Live => "/health/live",
        HealthProbe::Ready => "/health/ready",
        HealthProbe::Cluster => "/health/cluster",
    };
    let request = Request::get(path).header(header::HOST, address).body(Empty::<Bytes>::new());
    let request = request.map_err(|error| error.to_string())?;
    let stream = net.connect(address).await.map_err(|error| error.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
    let well = response.status().is_success();
    let body = Limited::new(response.into_body(), RESPONSE_MAX).collect().await.map_err(|error| error.to_string())?;
    Ok((well, body.to_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_asked_on_loopback() {
        assert_eq!(ProbeAddress::of("0.0.0.0:9002", false).address, "127.0.0.1:9002");
        assert_eq!(ProbeAddress::of("[::]:9002", true).address, "127.0.0.1:9002");
        assert_eq!(ProbeAddress::of("10.0.0.7:9002", true).address, "10.0.0.7:9002");
    }
}
