//! The client on whose behalf a task writes. A task without one does the cluster's own work.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::parts::UploadPart;

tokio::task_local! {
    static WRITER: Option<Arc<dyn Writer>>;
    static ADMITTED: ();
}

/// What admission needs to know about a client's request.
pub trait Writer: Send + Sync {
    fn tenant(&self) -> Arc<str>;

    /// Whether the client says that an earlier attempt has failed.
    fn is_retry(&self) -> bool;

    /// The part that the request stores, if it does.
    fn part(&self) -> Option<UploadPart>;

    /// How many writes may wait in this gateway.
    fn queue_limit(&self) -> usize;

    /// Called when a write begins to wait. The result is awaited afterwards, and says whether it is still allowed.
    fn begin_wait(&self) -> BoxFuture<'_, bool>;

    /// Called when a write has found no room.
    fn refused(&self);
}

/// Runs `work` on behalf of `writer`. A spawned task does not inherit it.
pub fn with_writer<F: Future>(writer: Option<Arc<dyn Writer>>, work: F) -> impl Future<Output = F::Output> {
    WRITER.scope(writer, work)
}

pub fn current_writer() -> Option<Arc<dyn Writer>> {
    WRITER.try_with(Clone::clone).ok().flatten()
}

/// Runs `work` as a part of something that has begun, so that its writes neither wait nor are refused.
pub fn already_admitted<F: Future>(work: F) -> impl Future<Output = F::Output> {
    ADMITTED.scope((), work)
}

pub(crate) fn is_already_admitted() -> bool {
    ADMITTED.try_with(|()| ()).is_ok()
}
