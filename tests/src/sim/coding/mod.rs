//! Erasure coding in the simulation: how it is turned on, and the checks that go with it.
//!
//! The checks share no code with the product. `arithmetic` spells out the formula and `file` the format.
//! `contents` compares every new file with the upload, and `rules` has the invariants about seats and majorities,
//! which [`custody`](super::custody) applies with what `history` remembers.

mod arithmetic;
pub(super) mod contents;
pub(super) mod file;
pub(super) mod history;
pub(super) mod rules;

use std::time::Duration;

use holdfast::cluster::Cluster as Admin;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use tokio::time::sleep;

use super::retry::persist;

/// The size of a block in bytes. Only blobs that are longer are coded.
pub(super) const BLOCK: usize = 64 << 10;
/// The age at which blobs are coded.
pub(super) const ERASURE_DELAY: Duration = Duration::from_millis(300);
/// The switch is refused while a shard has fewer than three voters, which may be for the rest of the run.
const ATTEMPTS: u64 = 20;
const REFUSED_DELAY: Duration = Duration::from_millis(500);

/// The ID of the operator's request with this number.
pub(super) fn request_id(number: u64) -> RequestId {
    RequestId((0x6572_6173_7572_6500 << 64) | u128::from(number))
}

/// Repeats a request until the root group has accepted or refused it.
pub(super) async fn decide(admin: &Admin, request: RootRequest) -> Result<(), RootRefusal> {
    match persist(|| admin.root(request.clone())).await {
        Response::RootRefused(refusal) => Err(refusal),
        _ => Ok(()),
    }
}

/// Sends the request of `holdfast cluster erasure on` after a delay.
pub(super) async fn turn_on(admin: Admin, after: Duration) {
    sleep(after).await;
    for attempt in 0..ATTEMPTS {
        if decide(&admin, RootRequest::SetErasure { request: request_id(attempt), enabled: true }).await.is_ok() {
            return;
        }
        sleep(REFUSED_DELAY).await;
    }
}
