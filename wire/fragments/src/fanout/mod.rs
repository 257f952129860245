//! The sender's side of an upload: passes the body on, as it arrives, to the nodes that store it. Each of them gets a
//! copy or its fragment ([`UploadForm`]). A voter that sends also writes a [`LocalFile`], and a gateway does not.
//!
//! ```text
//! client ──▶ send ──▶ local file ──▶ disk
//!              ├──▶ feed ──▶ follower ──▶ disk
//!              └──▶ feed ──▶ follower ──▶ disk
//! ```
//! Everything runs in the caller's task, so dropping it ends the upload on all nodes. `state` makes the decisions,
//! within the limits of `patience`, and `transfer` performs the I/O.

mod feed;
mod form;
#[cfg(test)]
mod fragment_state_tests;
mod local;
mod patience;
mod state;
#[cfg(test)]
mod state_tests;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::encode;
use tokio::time::timeout;

pub use self::form::UploadForm;
pub use self::local::{CompleteFile, LocalFile};
pub use self::patience::FollowerPace;
pub use self::state::FollowerRole;
use self::transfer::FanoutUpload;
use crate::direct::CopyReason;
use crate::protocol::{DROP, DropHead};

/// The timeout for notifying followers that an upload failed.
const DROP_TIMEOUT: Duration = Duration::from_secs(1);

/// A node to which an upload is passed on.
pub struct FanoutFollower {
    pub node: NodeId,
    pub service: Arc<dyn Service>,
    pub role: FollowerRole,
}

/// Where one upload goes.
pub struct Fanout<'a> {
    pub group: GroupId,
    pub id: BlobId,
    pub form: UploadForm,
    pub followers: &'a [FanoutFollower],
    /// The number of voters that must store the blob, including the sender if it has a local file.
    pub majority: usize,
    pub health: &'a (dyn Fn(NodeId) -> FollowerHealth + Sync),
}

/// What heartbeats show about a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerHealth {
    pub pace: FollowerPace,
    /// The delay of its disks; `None` if it is down.
    pub delay: Option<Duration>,
}

/// The client's side of an upload.
pub struct UploadSource {
    pub body: BoxStream<'static, Result<Bytes, CallError>>,
    /// The upload is aborted if the client sends nothing for this long.
    pub silence: Duration,
    /// When the upload began, in Unix milliseconds.
    pub created_ms: u64,
}

/// An upload that a majority has on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FanoutOutcome {
    /// The nodes that have their copy or fragment, without the sender.
    pub holders: Vec<NodeId>,
    pub len: u64,
    /// Why a follower is not among them, if there is one. Fragments are then not enough for a commit.
    pub left_out: Option<CopyReason>,
}

/// An upload that has failed.
#[derive(Debug)]
pub struct FanoutError {
    pub error: CallError,
    /// Whether the local file has been stored, so that the caller has to delete it.
    pub has_local_file: bool,
}

impl Fanout<'_> {
    /// Stores a large body on the followers and in `local`. Returns once a majority, including `local`, has it on disk.
    ///
    /// # Errors
    /// The error of the client's stream ([`CallError::Aborted`] if it stalls), [`CallError::Malformed`] if it does not
    /// have the announced length, [`CallError::NoSpace`], or [`CallError::Unavailable`] if the local file or too many
    /// followers fail. The followers store nothing then, except that unreachable ones may keep an unreferenced file.
    pub async fn send(
        &self,
        source: UploadSource,
        local: Option<Box<dyn LocalFile>>,
    ) -> Result<FanoutOutcome, FanoutError> {
        let mut upload = FanoutUpload::begin(self, source, local);
        let error = match upload.run(self).await {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };

        tracing::debug!(%error, group = %self.group, blob = %self.id, "an upload failed");
        let has_local_file = upload.undo(self).await;
        Err(FanoutError { error, has_local_file })
    }

    /// Deletes the followers' files, for an upload that fails after all. Its success must not have been reported.
    pub async fn discard(&self) {
        let head = encode(&DropHead { group: self.group, id: self.id });
        let mut drops = Vec::new();
        for follower in self.followers {
            let request = follower.service.exchange(DROP.route, head.clone(), Body::empty(), DROP_TIMEOUT);
            drops.push(timeout(DROP_TIMEOUT, request));
        }
        futures::future::join_all(drops).await;
    }
}
