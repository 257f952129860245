//! The machine's peer port: passes each connection to the node that it names, and serves those that name none.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all, select_ok};
use holdfast_replica::node::Hello;
use holdfast_replica::node::protocol::HELLO;
use holdfast_replica::protocol::{ANNOUNCE, INVITE};
use holdfast_wire::endpoint::Route;
use holdfast_wire::error::CallError;
use holdfast_wire::handshake::PeerIdentity;
use holdfast_wire::id::ClusterId;
use holdfast_wire::seam::{Accepted, Listener, SharedPort, UnroutedConnection};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{
    AddressBook, Client, HEARTBEATS, IdentityProvider, PeerHandler, PeerTarget, WaitingRoom, decode, encode,
};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Machine, descriptor};
use crate::cluster::Cluster;
use crate::cluster::machines::MACHINE;

/// Connections that have not been passed on yet. Without a limit, they could take all file descriptors.
const UNROUTED_MAX: usize = 256;
const ROUTE_TIMEOUT: Duration = Duration::from_secs(2);
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// A machine sends no heartbeats, but everyone who has it in `peers` subscribes again as soon as it refuses.
const HEARTBEATS_DELAY: Duration = Duration::from_secs(5);

pub struct PeerPort {
    socket: SharedPort,
    own: mpsc::Sender<Accepted>,
}

impl PeerPort {
    /// Also returns the listener for the connections that name no node.
    pub async fn bind(address: &str) -> io::Result<(Self, OwnConnections)> {
        let (socket, (own, queue)) = (SharedPort::bind(address).await?, mpsc::channel(1));
        let listener = OwnConnections { queue: Mutex::new(queue), address: socket.local_addr()? };
        Ok((Self { socket, own }, listener))
    }
}

pub struct OwnConnections {
    queue: Mutex<mpsc::Receiver<Accepted>>,
    address: SocketAddr,
}

impl Listener for OwnConnections {
    fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>> {
        async { self.queue.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into()) }.boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// Accepts connections until it is dropped.
pub async fn route(machine: Arc<Machine>) {
    let (room, mut tasks) = (WaitingRoom::new(UNROUTED_MAX), JoinSet::new());
    loop {
        while tasks.try_join_next().is_some() {}
        let connection = match machine.port.socket.accept().await {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a peer connection; will retry");
                sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let (seat, machine) = (room.enter().await, machine.clone());
        tasks.spawn(async move {
            if let Ok(Some(Err(error))) = timeout(ROUTE_TIMEOUT, seat.unless_evicted(pass(&machine, connection))).await
            {
                tracing::debug!(%error, "failed to pass a peer connection to its node");
            }
        });
    }
}

async fn pass(machine: &Machine, mut connection: UnroutedConnection) -> io::Result<()> {
    let Some(disk) = connection.disk().await? else {
        return machine.port.own.send(connection.keep()?).await.map_err(|_| io::ErrorKind::BrokenPipe.into());
    };
    let Some(node) = machine.slots.iter().find(|slot| slot.name == disk).and_then(|slot| slot.connections()) else {
        return connection.refuse().await;
    };
    let socket = connection.release().await?;
    // This fails if the node's queue is full. Waiting for a hung node would take the seats of the other nodes.
    descriptor::send(node.as_fd(), socket.as_fd())
}

/// Calls the nodes that have no identity in the name of the cluster that has called the machine, if one has. A node that
/// an existing cluster has called never bootstraps another.
pub async fn call_new_nodes(machine: &Machine, client: &Client, route: Route, head: Bytes) {
    let Some(cluster) = *machine.caller.lock() else { return };
    let calls = machine.slots.iter().filter(|slot| !slot.is_member()).map(|slot| {
        let target =
            PeerTarget { address: slot.address(&machine.config.peer_address), cluster: Some(cluster), node: None };
        let head = head.clone();
        // Both kinds of call are repeated.
        async move { client.ask(&target, route, head, Bytes::new(), HELLO_TIMEOUT).await.is_ok() }
    });
    join_all(calls).await;
}

/// Answers the peers that have dialled the machine's address in `peers`.
#[derive(Clone)]
pub struct MachineHandler {
    pub machine: Arc<Machine>,
    pub cluster: Cluster,
    pub client: Client,
    pub addresses: Arc<AddressBook>,
}

impl MachineHandler {
    /// The hello of a node that is in a running cluster, so that a new node can join through this address.
    async fn hello(&self) -> Result<Bytes, CallError> {
        let members = self.machine.slots.iter().filter(|slot| slot.is_member());
        let hellos = members.map(|slot| {
            let address = slot.address(&self.machine.config.peer_address);
            async move {
                let target = PeerTarget { address, cluster: None, node: None };
                let (head, _) =
                    self.client.ask(&target, HELLO.route, Bytes::new(), Bytes::new(), HELLO_TIMEOUT).await.ok()?;
                decode::<Hello>(&head).ok()?.begun.then_some(head)
            }
            .map(|hello| hello.ok_or(()))
            .boxed()
        });
        let hellos: Vec<_> = hellos.collect();
        if !hellos.is_empty()
            && let Ok((hello, _)) = select_ok(hellos).await
        {
            return Ok(hello);
        }
        Err(CallError::unavailable(
            "it is a machine with `disks`, which bootstraps a cluster only with such machines, under its name in `peers`",
        ))
    }

    async fn respond(&self, path: &str, head: Bytes) -> Result<Bytes, CallError> {
        match path {
            _ if MACHINE.has_path(path) => Ok((MACHINE.response.encode)(&self.machine.report())),
            _ if HELLO.has_path(path) => self.hello().await,
            _ if INVITE.has_path(path) => {
                call_new_nodes(&self.machine, &self.client, INVITE.route, head).map(|()| Ok(Bytes::new())).await
            }
            _ if ANNOUNCE.has_path(path) => Ok(encode(&self.addresses.answer(decode(&head)?))),
            _ => {
                if path == HEARTBEATS.path {
                    self.machine.stop_servers.run_until_cancelled(sleep(HEARTBEATS_DELAY)).await;
                }
                Err(CallError::unavailable("this is the address of a machine, not of one of its nodes"))
            }
        }
    }
}

impl PeerHandler for MachineHandler {
    fn handle(&self, path: &str, head: Bytes, _: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let (handler, path) = (self.clone(), path.to_owned());
        async move { Ok((handler.respond(&path, head).await?, Body::empty())) }.boxed()
    }
}

impl IdentityProvider for MachineHandler {
    fn identity(&self) -> PeerIdentity {
        PeerIdentity { cluster: self.cluster.router().cluster().or(self.machine.layout.cluster), node: None }
    }

    fn called_by(&self, cluster: ClusterId) {
        *self.machine.caller.lock() = Some(cluster);
    }
}
