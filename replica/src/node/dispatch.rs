//! Passes the requests of peers and of the local gateway to the host, and serves those that need no host.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use holdfast_wire::endpoint::Route;
use holdfast_wire::error::CallError;
use holdfast_wire::fault::{FaultCommand, FaultResponse};
use holdfast_wire::handshake;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::ClusterId;
use holdfast_wire::request::Request;
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::transport::{HEARTBEATS, IdentityProvider, PeerHandler, serve_heartbeats};
use tokio_util::sync::CancellationToken;

use super::host::Host;
use super::host_factory::repeated;
use super::protocol::{BEGIN, BOOTSTRAP, HELLO, RESTORE_PLAN};
use super::{NodeInner, faults};
use crate::protocol::{ANNOUNCE, FAULT, INVITE};

impl NodeInner {
    /// The host, unless a hung disk would keep a request waiting.
    fn serving_host(&self) -> Result<Arc<Host>, CallError> {
        self.watchdog.hang().map_or_else(|| self.host(), |reason| Err(CallError::Unavailable { reason }))
    }

    fn answer(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        match self.serving_host() {
            Ok(host) => crate::service::call(host.handler.clone(), request, body).boxed(),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    fn answer_peer(
        &self,
        path: &str,
        head: Bytes,
        payload: Body,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let early = match path {
            _ if HELLO.has_path(path) => Some(HELLO.respond_now(&head, |()| Ok(self.stamp.hello()))),
            _ if BOOTSTRAP.has_path(path) => Some(BOOTSTRAP.respond_now(&head, |offer| self.stamp.found(offer))),
            _ if BEGIN.has_path(path) => Some(BEGIN.respond_now(&head, |()| self.stamp.begin())),
            _ if RESTORE_PLAN.has_path(path) => Some(RESTORE_PLAN.respond_now(&head, |()| self.stamp.restore_plan())),
            _ if ANNOUNCE.has_path(path) => Some(ANNOUNCE.respond_now(&head, |hints| Ok(self.addresses.answer(hints)))),
            _ if INVITE.has_path(path) => Some(INVITE.respond_now(&head, |address| {
                self.invited_by(address);
                Ok(())
            })),
            _ => None,
        };
        if let Some(answer) = early {
            return futures::future::ready(answer).boxed();
        }
        if let Some(disk) = self.former_disk.clone() {
            return disk.respond(path.to_owned(), head).boxed();
        }
        let host = if path == HEARTBEATS.path { self.host() } else { self.serving_host() };
        match host {
            Ok(host) => crate::service::handle_peer(host.handler.clone(), path, head, payload),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    /// A node with an identity needs the address too if none of its `peers` is a running member any more.
    fn invited_by(&self, address: String) {
        match self.host() {
            Ok(host) => host.member().router().membership().listen_to(&address),
            Err(_) => self.stamp.invited_by(address),
        }
    }

    fn fault(&self, head: Bytes) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let faults = self.faults.clone();
        let execute = |order: FaultCommand| async move {
            let Some(faults) = faults else {
                tracing::warn!(?order, "refused a fault injection request: fault injection is disabled");
                return Ok(FaultResponse::Refused);
            };
            faults.execute_fault_command(order).await
        };
        FAULT.respond(head, execute).boxed()
    }
}

impl IdentityProvider for NodeInner {
    fn identity(&self) -> handshake::PeerIdentity {
        if let Some(disk) = &self.former_disk {
            return disk.identity();
        }
        self.stamp.identity().map(|identity| identity.handshake()).unwrap_or_default()
    }

    fn called_by(&self, cluster: ClusterId) {
        self.stamp.called_by(cluster);
    }
}

impl Service for NodeInner {
    fn call(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        let Some(faults) = &self.faults else { return self.answer(request, body) };
        match faults.life() {
            Ok(life) => until(life, self.answer(request, body)).boxed(),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    fn exchange(
        &self,
        route: Route,
        head: Bytes,
        payload: Body,
        _within: Duration,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        PeerHandler::handle(self, route.path, head, payload)
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        if let Some(faults) = self.faults.as_ref().filter(|faults| faults.life().is_err()) {
            let Some(last_heartbeat) = self.last_heartbeat.read().clone() else {
                return Box::pin(futures::stream::empty());
            };
            return repeated(last_heartbeat).take_until(Box::pin(faults.risen())).boxed();
        }
        match self.host() {
            Ok(host) => host.reporter().heartbeats(),
            Err(_) => Box::pin(futures::stream::empty()),
        }
    }
}

impl PeerHandler for NodeInner {
    fn handle(&self, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        if FAULT.has_path(path) {
            return self.fault(head);
        }
        let Some(faults) = &self.faults else { return self.answer_peer(path, head, payload) };
        match faults.life() {
            Ok(life) => until(life, self.answer_peer(path, head, payload)).boxed(),
            // A crashed node still reports its identity.
            Err(_) if path == HEARTBEATS.path => {
                futures::future::ready(Ok(serve_heartbeats(self.heartbeats()))).boxed()
            }
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }
}

/// Aborts a response, including its body, when a crash is injected.
async fn until<T>(
    life: CancellationToken,
    answer: BoxFuture<'static, Result<(T, Body), CallError>>,
) -> Result<(T, Body), CallError> {
    let (head, body) = life.run_until_cancelled(answer).await.ok_or_else(faults::crashed)??;
    let cut_off = Box::pin(life.cancelled_owned());
    Ok((head, Body { len: body.len, stream: body.stream.take_until(cut_off).boxed() }))
}
