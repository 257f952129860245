//! Measures the latency and the bandwidth between two nodes, with messages that touch no disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use holdfast_wire::service::Body;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::window::millis;
use crate::member::{Member, NodeHealth};

/// The path that returns its payload.
pub const ECHO: &str = "/speed/echo";
/// The path that takes a [`LinkTest`], and returns the result of [`run`].
pub const PATH: &str = "/speed/link";
pub const LEN_MAX: usize = 512 << 10;

const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// An echo is abandoned after this time, and counts as having taken as long.
pub const ECHO_TIMEOUT: Duration = Duration::from_millis(800);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LinkTest {
    pub to: NodeId,
    /// The length of the echo in bytes.
    pub len: usize,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LinkTiming {
    /// The round trip of an empty message.
    pub ping_ms: u32,
    /// The round trip of [`LinkTest::len`] bytes.
    pub echo_ms: u32,
}

/// Returns `None` if the other node does not respond, which says nothing about the speed of a link.
pub(crate) async fn run(member: &Member, test: LinkTest) -> Option<LinkTiming> {
    let target = member.peers().target(test.to)?;

    // The first message may have to open a connection.
    let mut ping_ms = u32::MAX;
    for _ in 0..2 {
        let began = Instant::now();
        member.client().ask(&target, ECHO, Bytes::new(), Bytes::new(), PING_TIMEOUT).await.ok()?;
        ping_ms = ping_ms.min(millis(began.elapsed()));
    }
    if test.len == 0 {
        return Some(LinkTiming { ping_ms, echo_ms: ping_ms });
    }

    let payload = Body::from(Bytes::from(vec![0_u8; test.len.min(LEN_MAX)]));
    let began = Instant::now();
    let echo = async {
        let (_, body) = member.client().exchange(&target, ECHO, Bytes::new(), payload, PING_TIMEOUT).await?;
        body.collect(LEN_MAX).await
    };
    match timeout(ECHO_TIMEOUT, echo).await {
        Ok(Err(_)) => None,
        Ok(Ok(_)) | Err(_) => Some(LinkTiming { ping_ms, echo_ms: millis(began.elapsed()) }),
    }
}

/// Handles [`ECHO`].
pub(crate) async fn serve_echo(health: &NodeHealth, payload: Body) -> Result<(Bytes, Body), CallError> {
    let bytes = payload.collect(LEN_MAX).await?;
    health.link_test_bytes.fetch_add(2 * bytes.len() as u64, Ordering::Relaxed);
    Ok((Bytes::new(), bytes.into()))
}
