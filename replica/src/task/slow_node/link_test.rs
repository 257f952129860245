//! Measures the latency and the bandwidth between two nodes, with messages that touch no disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::error::CallError;
use holdfast_wire::service::Body;
use tokio::time::{Instant, timeout};

use super::window::millis;
use crate::member::{Member, NodeHealth};
use crate::protocol::{ECHO, LinkTest, LinkTiming};

pub const LEN_MAX: usize = 512 << 10;

const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// An echo is abandoned after this time, and counts as having taken as long.
pub const ECHO_TIMEOUT: Duration = Duration::from_millis(800);

/// Returns `None` if the other node does not respond, which says nothing about the speed of a link.
pub(crate) async fn run(member: &Member, test: LinkTest) -> Option<LinkTiming> {
    let target = member.peers().target(test.to)?;

    // The first message may have to open a connection.
    let mut ping_ms = u32::MAX;
    for _ in 0..2 {
        let began = Instant::now();
        member.client().ask(&target, ECHO.route, Bytes::new(), Bytes::new(), PING_TIMEOUT).await.ok()?;
        ping_ms = ping_ms.min(millis(began.elapsed()));
    }
    if test.len == 0 {
        return Some(LinkTiming { ping_ms, echo_ms: ping_ms });
    }

    let payload = Body::from(Bytes::from(vec![0_u8; test.len.min(LEN_MAX)]));
    let began = Instant::now();
    let echo = async {
        let (_, body) = member.client().exchange(&target, ECHO.route, Bytes::new(), payload, PING_TIMEOUT).await?;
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
