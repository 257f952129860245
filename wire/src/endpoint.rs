//! The declaration of a call between peers, and the table with which a process serves such calls.
//!
//! The calls themselves are declared in the replica's `protocol` module.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::CallError;
use crate::service::Body;
use crate::transport::{decode, encode};

/// The head of a response, and its payload.
pub type PeerResponse = Result<(Bytes, Body), CallError>;

/// What the transport needs to know about a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub path: &'static str,
    /// The first protocol version that serves the call.
    pub since: u8,
}

impl Route {
    pub const fn since(since: u8, path: &'static str) -> Self {
        Self { path, since }
    }

    /// Refuses a peer whose newest protocol version precedes the call.
    pub(crate) fn check(self, peer_version: u8) -> Result<(), CallError> {
        if peer_version < self.since { Err(CallError::OlderPeer { needed: self.since }) } else { Ok(()) }
    }
}

/// The format of a message's head.
pub struct Codec<T> {
    pub encode: fn(&T) -> Bytes,
    pub decode: fn(&[u8]) -> Result<T, CallError>,
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    pub const POSTCARD: Self = Self { encode: encode::<T>, decode: decode::<T> };
}

/// A call that takes a `Q` and returns an `A`.
pub struct Endpoint<Q, A> {
    pub route: Route,
    pub request: Codec<Q>,
    pub response: Codec<A>,
}

impl<Q: Serialize + DeserializeOwned, A: Serialize + DeserializeOwned> Endpoint<Q, A> {
    /// A call with postcard heads, which peers serve from protocol version `since` on.
    pub const fn since(since: u8, path: &'static str) -> Self {
        Self { route: Route::since(since, path), request: Codec::POSTCARD, response: Codec::POSTCARD }
    }
}

impl<Q, A> Endpoint<Q, A> {
    pub fn has_path(self, path: &str) -> bool {
        self.route.path == path
    }

    /// Serves one request that has no payload.
    pub async fn respond<F>(self, head: Bytes, handler: impl FnOnce(Q) -> F) -> PeerResponse
    where
        F: Future<Output = Result<A, CallError>>,
    {
        let request = (self.request.decode)(&head)?;
        let response = handler(request).await?;
        Ok(((self.response.encode)(&response), Body::empty()))
    }

    /// Like [`respond`](Self::respond), for a handler that never waits.
    pub fn respond_now(self, head: &[u8], handler: impl FnOnce(Q) -> Result<A, CallError>) -> PeerResponse {
        let response = handler((self.request.decode)(head)?)?;
        Ok(((self.response.encode)(&response), Body::empty()))
    }
}

// Deriving these would demand them of the messages too.
impl<Q, A> Copy for Endpoint<Q, A> {}

impl<Q, A> Clone for Endpoint<Q, A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Codec<T> {}

impl<T> Clone for Codec<T> {
    fn clone(&self) -> Self {
        *self
    }
}

type RawHandler<S> = Box<dyn Fn(Arc<S>, Bytes, Body) -> BoxFuture<'static, PeerResponse> + Send + Sync>;

/// The handlers of a server with the state `S`, by path.
pub struct Routes<S>(BTreeMap<&'static str, RawHandler<S>>);

impl<S> Default for Routes<S> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<S: Send + Sync + 'static> Routes<S> {
    /// Adds the handler of a call without payloads.
    pub fn serve<Q, A, F>(&mut self, endpoint: Endpoint<Q, A>, handler: fn(Arc<S>, Q) -> F)
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Future<Output = Result<A, CallError>> + Send + 'static,
    {
        self.raw(endpoint.route, move |state, head, _| endpoint.respond(head, move |request| handler(state, request)));
    }

    /// Like [`serve`](Self::serve), for a handler that never waits.
    pub fn serve_now<Q: 'static, A: 'static>(
        &mut self,
        endpoint: Endpoint<Q, A>,
        handler: fn(&S, Q) -> Result<A, CallError>,
    ) {
        self.raw(endpoint.route, move |state, head, _| async move {
            endpoint.respond_now(&head, |request| handler(&state, request))
        });
    }

    /// Adds a handler that decodes the head itself, and may read or return a payload.
    pub fn raw<F>(&mut self, route: Route, handler: impl Fn(Arc<S>, Bytes, Body) -> F + Send + Sync + 'static)
    where
        F: Future<Output = PeerResponse> + Send + 'static,
    {
        let boxed: RawHandler<S> = Box::new(move |state, head, payload| handler(state, head, payload).boxed());
        assert!(self.0.insert(route.path, boxed).is_none(), "{} has two handlers", route.path);
    }

    /// Handles one request.
    pub fn handle(&self, state: Arc<S>, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, PeerResponse> {
        match self.0.get(path) {
            Some(handler) => handler(state, head, payload),
            None => ready(Err(CallError::Malformed { reason: format!("no such path: {path}") })).boxed(),
        }
    }
}
