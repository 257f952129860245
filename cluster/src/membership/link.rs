//! A handle for calling a node, which counts the calls in flight.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use holdfast_fragments::assemble::HolderLink;
use holdfast_wire::context::{self, SpanSide};
use holdfast_wire::id::NodeId;
use holdfast_wire::request::Request;
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};

/// Creates a service client for an address.
pub trait Dial: Send + Sync + 'static {
    /// Returns a client for the replica at `target`. It connects lazily, on the first call.
    fn dial(&self, target: PeerTarget) -> Arc<dyn Service>;
}

impl Dial for Client {
    fn dial(&self, target: PeerTarget) -> Arc<dyn Service> {
        Arc::new(RemoteReplica::new(self.clone(), target))
    }
}

/// A node that can be called.
pub struct NodeLink {
    pub node: NodeId,
    /// Whether the node runs in this process.
    pub local: bool,
    pub address: String,
    /// The node as a source of blocks.
    pub(crate) holder: Arc<HolderLink>,
    service: Arc<dyn Service>,
    open: AtomicU32,
}

impl NodeLink {
    /// A link to `node` behind `service`.
    pub fn new(node: NodeId, local: bool, address: String, service: Arc<dyn Service>) -> Self {
        let holder = HolderLink::new(service.clone(), local);
        Self { node, local, address, holder, service, open: AtomicU32::new(0) }
    }

    /// For requests to the paths that nodes use among themselves. They are not counted as open calls.
    pub fn service(&self) -> &Arc<dyn Service> {
        &self.service
    }

    /// The number of calls from this process whose response is not yet complete.
    pub fn open(&self) -> u32 {
        self.open.load(Ordering::Relaxed)
    }

    /// Calls the node. The guard counts the call as open until it is dropped.
    pub fn call(
        self: &Arc<Self>,
        request: Request,
        body: Body,
    ) -> (impl Future<Output = ServiceResponse> + Send + 'static, OpenCall) {
        self.open.fetch_add(1, Ordering::Relaxed);
        let (service, kind, node) = (self.service.clone(), request.kind(), self.node.0);
        let call = async move {
            // Make the call inside the span, so that the replica's span becomes its child.
            // It is pinned here, because the wrapper would hold two more copies of the request.
            let work = pin!(async move { service.call(request, body).await });
            context::traced(SpanSide::Client, kind, node, work).await
        };
        (call, OpenCall { link: self.clone() })
    }
}

/// Counts a call as in flight until it is dropped.
pub struct OpenCall {
    link: Arc<NodeLink>,
}

impl OpenCall {
    /// The node that was called.
    pub fn node(&self) -> NodeId {
        self.link.node
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.link.open.fetch_sub(1, Ordering::Relaxed);
    }
}
