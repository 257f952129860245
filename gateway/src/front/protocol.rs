//! The settings of hyper's HTTP server.

use holdfast_gateway_protocol::limits::Limits;
use holdfast_wire::seam::Scheduler;
use hyper::rt::Executor;
use hyper_util::server::conn::auto;
use tokio_util::task::TaskTracker;

/// A large body is read in pieces of up to this size. Each piece costs a system call, a wakeup of the hashing task and
/// a frame to each follower, whatever its length.
pub const BODY_PIECE: usize = 256 << 10;
/// The number of connections that may use such large read buffers. The buffers persist while a connection is idle and
/// are used for heads too, so further connections get smaller ones.
pub const LARGE_BUFFER_CONNECTIONS: u64 = 256;

/// Runs connections and hyper's own tasks (HTTP/2 streams) under the front's tracker.
#[derive(Clone)]
pub struct TrackedExecutor {
    pub tasks: TaskTracker,
    pub turns: Scheduler,
}

impl<F> Executor<F> for TrackedExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, task: F) {
        self.tasks.spawn(self.turns.light(task));
    }
}

/// An HTTP server that reads up to `piece` bytes at a time. Oversized heads hit our own smaller limit first and get an
/// S3 error; those that exceed the buffer are rejected unread.
pub fn http(limits: &Limits, executor: &TrackedExecutor, piece: usize) -> auto::Builder<TrackedExecutor> {
    let mut builder = auto::Builder::new(executor.clone());
    builder.http1().max_buf_size(piece.max(4 * limits.max_header_bytes).max(64 << 10)).half_close(false);
    builder
        .http2()
        .max_concurrent_streams(128)
        .max_header_list_size(u32::try_from(limits.max_header_bytes).unwrap_or(u32::MAX));
    builder
}
