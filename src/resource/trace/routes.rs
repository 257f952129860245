//! `/v1/trace`, which streams until the client disconnects.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use http::{Method, Response};
use tokio::sync::broadcast::error::RecvError;

use super::TraceLine;
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};
use crate::http::{HttpBody, streamed};

const LINES: &str = "application/x-ndjson";

pub fn routes() -> Vec<Route> {
    let about = "Stream the requests that this process's gateway completes, one JSON object per line";
    vec![
        RouteSpec::new(Method::GET, "/v1/trace", "trace", about)
            .query(&[
                ("operation", "Include only this operation, such as GetObject"),
                ("failed", "With `true`, include only responses with a status of 400 or above"),
            ])
            .stream(LINES, trace),
    ]
}

async fn trace(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    let no_gateway = || AdminError::not_found("this process has no gateway: connect to the admin API of one that has");
    let counters = admin.gateway.as_ref().ok_or_else(no_gateway)?;
    let (operation, failed) = (request.query("operation"), request.query("failed").as_deref() == Some("true"));
    let lines = futures::stream::unfold(counters.tap().subscribe_to_requests(), |mut requests| async move {
        loop {
            match requests.recv().await {
                Ok(ended) => return Some((TraceLine::of(&ended), requests)),
                // The client reads too slowly, so the oldest requests are skipped.
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    });
    let wanted = lines.filter(move |line| {
        let asked = operation.as_ref().is_none_or(|operation| *operation == line.operation);
        futures::future::ready(asked && (!failed || line.status >= 400))
    });
    let bytes = wanted.map(|line| {
        let mut text = serde_json::to_vec(&line).expect("a line is always serializable");
        text.push(b'\n');
        Ok(Bytes::from(text))
    });
    Ok(streamed(LINES, bytes.boxed()))
}
