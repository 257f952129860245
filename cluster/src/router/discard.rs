//! Deletes the files of uploads that have failed or were abandoned.
//!
//! Only the gateway knows that no entry will reference such a blob, because it has told nobody the ID. A node cannot
//! tell an abandoned upload from one that has succeeded without it.

use std::time::Duration;

use futures::future::join_all;
use holdfast_fragments::protocol::{DROP, DropHead};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::encode;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::membership::MembershipView;

/// The files of further uploads are left to the search for orphans.
const RUNNING_MAX: usize = 1024;
/// A holder first waits until it no longer writes the blob.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The deletions that are under way. They end with the router.
#[derive(Default)]
pub(super) struct Discards(Mutex<JoinSet<()>>);

impl Discards {
    /// Has the shard's live members delete `blob`, which must never be proposed.
    pub fn start(&self, view: &MembershipView, group: GroupId, blob: BlobId) {
        let Ok(runtime) = Handle::try_current() else { return };
        let holders: Vec<_> = view.members(group, Instant::now()).cloned().collect();
        let deletion = async move {
            let head = encode(&DropHead { group, id: blob });
            let mut requests = Vec::new();
            for holder in holders {
                let request = holder.service().exchange(DROP.route, head.clone(), Body::empty(), TIMEOUT);
                requests.push(timeout(TIMEOUT, request));
            }
            let failures = join_all(requests).await.iter().filter(|response| !matches!(response, Ok(Ok(_)))).count();
            tracing::debug!(%group, %blob, failures, "deleted the files of an unfinished upload");
        };

        let mut running = self.0.lock();
        while running.try_join_next().is_some() {}
        if running.len() < RUNNING_MAX {
            running.spawn_on(deletion, &runtime);
        }
    }
}
