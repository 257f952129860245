//! The client that caused a change. Like the [request context](crate::context) it is task-local, so that only the code
//! that authenticates a request and the code that sends a write have to deal with it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::context::RequestTag;

/// The origin of a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// The name of the authenticated principal; empty for an anonymous request.
    pub principal: String,
    /// The client's IP address; empty if it is unknown.
    pub address: String,
    pub request: Option<RequestTag>,
    /// What the client asked for, if the shard cannot tell from the write.
    pub action: ClientAction,
}

/// S3 operations that reach a shard as an ordinary put, but have an event name of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientAction {
    #[default]
    Other,
    /// `PostObject`.
    Form,
    /// A `CopyObject` whose data the gateway has copied.
    Copy,
}

tokio::task_local! {
    static CURRENT: Arc<Actor>;
}

impl Actor {
    /// The client that the current task works for, if any.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs `work`, and attributes its writes to this actor.
    pub fn scope<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }
}
