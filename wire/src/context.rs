//! The context that follows a client request through every process: its request ID, for log lines, and its span, if it
//! is traced.
//!
//! A task works on one request at a time, so the context is task-local. Only code that forwards a request ([`current`])
//! or starts work ([`within`], [`traced`]) has to deal with it.

use std::fmt;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

/// The `tracing` target of span events. They are meant for the trace exporter and do not belong in the log.
pub const SPANS: &str = "holdfast::span";

/// The ID of a client request. Its text form is the `x-amz-request-id` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestTag(pub u64);

impl fmt::Display for RequestTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016X}", self.0)
    }
}

/// A position in a trace: new spans become children of this span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    pub id: u128,
    pub span: u64,
}

impl Trace {
    /// Creates a child span that starts now. `salt` distinguishes it from others that start at the same instant.
    pub fn child(self, name: &str, salt: u64) -> Self {
        let mut hash = Xxh3::new();
        hash.update(&self.id.to_le_bytes());
        hash.update(&self.span.to_le_bytes());
        hash.update(&salt.to_le_bytes());
        hash.update(name.as_bytes());
        // The `Debug` output is the only way to read an `Instant`'s value.
        hash.update(format!("{:?}", Instant::now()).as_bytes());
        Self { span: hash.digest().max(1), ..self }
    }
}

/// Identifies the client request that a task works on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestContext {
    pub request: Option<RequestTag>,
    /// The current span, if the request is traced.
    pub trace: Option<Trace>,
}

tokio::task_local! {
    static CURRENT: RequestContext;
}

/// Returns the context of the current task.
pub fn current() -> RequestContext {
    CURRENT.try_with(|context| *context).unwrap_or_default()
}

/// Runs `work` in `context`.
pub fn within<F: Future>(context: RequestContext, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(context, work)
}

/// Which side of an exchange a span is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanSide {
    Server,
    Client,
}

/// A span that has ended.
#[derive(Clone, Copy, Debug)]
pub struct FinishedSpan<'a> {
    pub own: Trace,
    /// The parent span; 0 for a root span.
    pub parent: u64,
    pub name: &'a str,
    pub side: SpanSide,
    pub began: Instant,
    pub failed: bool,
    pub request: Option<RequestTag>,
    /// The HTTP status, for spans that have one.
    pub status: Option<u16>,
    /// The node that was called, for client spans.
    pub node: Option<u64>,
}

impl FinishedSpan<'_> {
    /// Emits the span as an event for the trace exporter.
    pub fn tell(&self) {
        tracing::info!(
            target: SPANS,
            trace = self.own.id,
            span = self.own.span,
            parent = self.parent,
            name = self.name,
            server = self.side == SpanSide::Server,
            micros = self.began.elapsed().as_micros() as u64,
            failed = self.failed,
            request = self.request.map(|tag| tag.0),
            status = self.status.map(u64::from),
            node = self.node,
        );
    }
}

/// Runs `work` in its own span if the request is traced.
pub async fn traced<T, E>(
    side: SpanSide,
    name: &str,
    node: u64,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let context = current();
    // Pin it once for both branches: a future that is moved to two places takes up space in both.
    let mut work = std::pin::pin!(work);
    let Some(parent) = context.trace else { return work.await };
    let (own, began) = (parent.child(name, node), Instant::now());
    let done = within(RequestContext { trace: Some(own), ..context }, work.as_mut()).await;
    let (request, failed) = (context.request, done.is_err());
    let node = (side == SpanSide::Client).then_some(node);
    FinishedSpan { own, parent: parent.span, name, side, began, failed, request, status: None, node }.tell();
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_knows_whose_request_it_works_for_and_spans_nest() {
        assert_eq!(current(), RequestContext::default());
        let trace = Trace { id: 7, span: 1 };
        let context = RequestContext { request: Some(RequestTag(0xAB)), trace: Some(trace) };
        assert_eq!(context.request.unwrap().to_string(), "00000000000000AB");
        let inner =
            within(context, traced(SpanSide::Client, "read", 3, async { Ok::<_, ()>(current()) })).await.unwrap();
        assert_eq!(inner.request, context.request);
        let child = inner.trace.unwrap();
        assert!(child.id == 7 && child.span != 1 && child.span != 0);
        assert_ne!(trace.child("read", 3), trace.child("read", 4));
        assert_eq!(current(), RequestContext::default());
        let bytes = postcard::to_vec(&RequestContext::default()).unwrap();
        assert_eq!(bytes.len(), 2, "untraced requests carry next to nothing");
    }
}
