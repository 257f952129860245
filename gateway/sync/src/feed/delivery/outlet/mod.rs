//! What a sender sends to: a target of [`events`], or the destination of [`replication`].

mod events;
mod replication;

use std::sync::Arc;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::Change;
use holdfast_wire::id::ClusterId;

pub use self::events::EventOutlet;
pub use self::replication::ReplicationOutlet;
use super::outcome::SendResult;
use super::policy::SendPolicy;
use super::window::Load;
use crate::feed::targets::TargetLimits;

/// A bucket record, and what it means for one reader.
pub struct BucketRules<O: Outlet> {
    pub bucket: Arc<Bucket>,
    /// The error says why nothing may be sent. The backlog then waits, because no change may be passed unjudged.
    pub rules: Result<O::Rules, String>,
    pub cluster: ClusterId,
}

/// How much may be sent to which remote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutletLimits {
    pub remote: String,
    pub limits: TargetLimits,
}

/// The connection between a sender and its remote.
pub trait Outlet: Sized + Send + Sync {
    /// When these change, the backlog is judged again.
    type Rules: PartialEq + Send + Sync;

    const POLICY: SendPolicy;

    /// Reads the reader's rules, or says why nothing may be sent.
    fn rules(&self, bucket: &Bucket) -> Result<Self::Rules, String>;

    fn wants(&self, rules: &Self::Rules, change: &Change) -> bool;

    /// Returns `None` if the remote is not known or cannot be opened.
    fn limits<'a>(&'a self, rules: Option<&'a Self::Rules>) -> BoxFuture<'a, Option<OutletLimits>>;

    fn send<'a>(
        &'a self,
        load: &'a Load,
        bucket: &'a Bucket,
        cluster: ClusterId,
        rules: &'a Self::Rules,
    ) -> BoxFuture<'a, SendResult>;

    /// Must succeed before the changes that were confirmed so far leave the backlog.
    fn store_receipts(&self) -> BoxFuture<'_, Result<(), RouteError>> {
        Box::pin(async { Ok(()) })
    }
}
