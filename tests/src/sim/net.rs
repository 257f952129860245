//! The simulated network: streams between named hosts, with latency, partitions and dead peers.
//!
//! Streams are reliable and ordered, as in TCP. A lost segment arrives late, a partition delays everything until it
//! heals, a killed process resets its streams, and a host that loses power stops responding. Bytes move only in
//! [`SimNet::advance`], so nothing depends on the order in which hosts run within a tick.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use holdfast_wire::seam::{Connection, Listener, Net};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::rng::Rng;

pub const USUAL_LATENCY_US: (u64, u64) = (100, 1500);
/// An address that leads to the S3 port of any running node, as that of a Kubernetes Service does.
pub const SERVICE: &str = "service:9000";
/// The maximum number of bytes in flight in one direction of a stream.
const WINDOW: usize = 256 << 10;
/// A lost segment is sent again after this long.
const RETRANSMIT_US: u64 = 200_000;
/// The interval at which a pending connect checks whether its link has healed.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 1);

/// The network. Clones share their state.
#[derive(Clone, Default)]
pub struct SimNet(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    rng: Rng,
    now_us: u64,
    latency_us: (u64, u64),
    /// The segment loss rate, in thousandths.
    loss: u64,
    listeners: BTreeMap<String, Queue>,
    streams: BTreeMap<u64, Stream>,
    next: u64,
    /// Directed pairs of hosts.
    cut: BTreeSet<(String, String)>,
    /// A host whose segments take longer, and by how many microseconds.
    distant: Option<(String, u64)>,
}

#[derive(Default)]
struct Queue {
    accepted: VecDeque<End>,
    waker: Option<Waker>,
}

/// `pipes[0]` leads from `hosts[0]` to `hosts[1]`.
struct Stream {
    hosts: [String; 2],
    pipes: [Pipe; 2],
    /// The number of ends that are still open.
    ends: u8,
    /// Whether a host has lost power, which stalls the stream without notifying the peer.
    dead: bool,
}

#[derive(Default)]
struct Pipe {
    /// Segments and the times at which they are due. None overtakes another.
    under_way: VecDeque<(u64, Bytes)>,
    arrived: VecDeque<Bytes>,
    bytes: usize,
    /// The time at which the writer's close arrives.
    fin: Option<u64>,
    ended: bool,
    reset: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

impl SimNet {
    /// A network that draws latencies from `seed`.
    pub fn new(seed: u64) -> Self {
        let state = State { rng: Rng::new(seed), latency_us: USUAL_LATENCY_US, ..State::default() };
        Self(Arc::new(Mutex::new(state)))
    }

    /// The network as a host sees it. Addresses are `HOST:PORT`.
    pub fn host(&self, name: &str) -> Arc<dyn Net> {
        Arc::new(HostNet { net: self.clone(), host: name.to_owned() })
    }

    /// Advances time and delivers the segments that are due.
    pub fn advance(&self, us: u64) {
        let state = &mut *self.0.lock();
        state.now_us += us;
        let (now, cut) = (state.now_us, &state.cut);
        for stream in state.streams.values_mut().filter(|stream| !stream.dead) {
            for at in 0..2 {
                let pipe = &mut stream.pipes[at];
                let idle = pipe.under_way.is_empty() && (pipe.ended || pipe.fin.is_none());
                let (from, to) = (&stream.hosts[at], &stream.hosts[1 - at]);
                if idle || cut.iter().any(|link| link.0 == *from && link.1 == *to) {
                    continue;
                }
                while pipe.under_way.front().is_some_and(|(due, _)| *due <= now) {
                    pipe.arrived.extend(pipe.under_way.pop_front().map(|(_, bytes)| bytes));
                }
                pipe.ended |= pipe.under_way.is_empty() && pipe.fin.is_some_and(|due| due <= now);
                if pipe.ended || !pipe.arrived.is_empty() {
                    pipe.reader.take().into_iter().for_each(Waker::wake);
                }
            }
        }
    }

    /// Holds back everything from one host to another.
    pub fn cut(&self, from: &str, to: &str) {
        self.0.lock().cut.insert((from.to_owned(), to.to_owned()));
    }

    /// Heals one link that was [`cut`](Self::cut).
    pub fn mend(&self, from: &str, to: &str) {
        self.0.lock().cut.remove(&(from.to_owned(), to.to_owned()));
    }

    /// Heals every link.
    pub fn heal(&self) {
        self.0.lock().cut.clear();
    }

    /// Sets the latency range in microseconds, and the loss rate in thousandths.
    pub fn weather(&self, latency_us: (u64, u64), loss: u64) {
        let state = &mut *self.0.lock();
        state.latency_us = latency_us;
        state.loss = loss;
    }

    /// Adds `us` microseconds to everything that `host` sends to other hosts, also after healing.
    pub fn set_distance(&self, host: &str, us: u64) {
        self.0.lock().distant = Some((host.to_owned(), us));
    }

    /// Closes the listeners of a killed process and resets its streams. After a power cut (`silent`), the streams stall
    /// instead.
    pub fn kill(&self, host: &str, silent: bool) {
        // Unaccepted streams take the lock when they are dropped, so they must be dropped after the guard below.
        let _gone: Vec<_> = self.0.lock().listeners.extract_if(.., |address, _| host_of(address) == host).collect();
        let state = &mut *self.0.lock();
        for stream in state.streams.values_mut().filter(|stream| stream.hosts.iter().any(|name| name == host)) {
            stream.dead = true;
            if !silent {
                for pipe in &mut stream.pipes {
                    pipe.reset = true;
                    pipe.wake();
                }
            }
        }
    }
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

impl State {
    fn resolve(&mut self, address: &str) -> String {
        let serves =
            |listener: &&String| address == SERVICE && listener.starts_with('n') && listener.ends_with(":9000");
        let backends: Vec<&String> = self.listeners.keys().filter(serves).collect();
        if backends.is_empty() { address.to_owned() } else { (*self.rng.pick(&backends)).clone() }
    }

    fn delay(&mut self) -> u64 {
        let (min, max) = self.latency_us;
        let late = if self.loss > 0 && self.rng.below(1000) < self.loss { RETRANSMIT_US } else { 0 };
        min + self.rng.below(max - min + 1) + late
    }
}

struct HostNet {
    net: SimNet,
    host: String,
}

impl Net for HostNet {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let address = &self.net.0.lock().resolve(address);
            let to = host_of(address).to_owned();
            let pair = (self.host.clone(), to.clone());
            let latency = self.net.0.lock().delay();
            tokio::time::sleep(Duration::from_micros(latency)).await;
            while self.net.0.lock().cut.contains(&pair) {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            let state = &mut *self.net.0.lock();
            let Some(queue) = state.listeners.get_mut(address) else {
                return Err(io::ErrorKind::ConnectionRefused.into());
            };
            let id = state.next;
            state.next += 1;
            let hosts = [self.host.clone(), to];
            state.streams.insert(id, Stream { hosts, pipes: Default::default(), ends: 2, dead: false });
            queue.accepted.push_back(End { net: self.net.clone(), id, side: 1 });
            queue.waker.take().into_iter().for_each(Waker::wake);
            Ok(Box::new(End { net: self.net.clone(), id, side: 0 }) as Box<dyn Connection>)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listeners = &mut self.net.0.lock().listeners;
            if listeners.insert(address.to_owned(), Queue::default()).is_some() {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            Ok(Box::new(SimListener { net: self.net.clone(), address: address.to_owned() }) as Box<dyn Listener>)
        })
    }
}

struct SimListener {
    net: SimNet,
    address: String,
}

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Connection>, SocketAddr)>> {
        Box::pin(std::future::poll_fn(|cx| {
            // If the queue is gone, the process is dead and no connection will arrive.
            let state = &mut *self.net.0.lock();
            let Some(queue) = state.listeners.get_mut(&self.address) else { return Poll::Pending };
            let Some(end) = queue.accepted.pop_front() else {
                queue.waker = Some(cx.waker().clone());
                return Poll::Pending;
            };
            Poll::Ready(Ok((Box::new(end) as Box<dyn Connection>, NOWHERE)))
        }))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(NOWHERE)
    }
}

/// One end of a stream.
struct End {
    net: SimNet,
    id: u64,
    side: usize,
}

impl AsyncRead for End {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.net.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id) else { return Poll::Ready(Ok(())) };
        let pipe = &mut stream.pipes[1 - self.side];
        if pipe.reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let Some(first) = pipe.arrived.front_mut() else {
            if pipe.ended {
                return Poll::Ready(Ok(()));
            }
            pipe.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let count = first.len().min(buf.remaining());
        buf.put_slice(&first[..count]);
        first.advance(count);
        if first.is_empty() {
            pipe.arrived.pop_front();
        }
        pipe.bytes -= count;
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let state = &mut *self.net.0.lock();
        let due = state.now_us + state.delay();
        let broken = || Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        let Some(stream) = state.streams.get_mut(&self.id) else { return broken() };
        let [from, to] = [self.side, 1 - self.side].map(|side| &stream.hosts[side]);
        let due = due + state.distant.as_ref().filter(|(host, _)| host == from && host != to).map_or(0, |(_, us)| *us);
        let pipe = &mut stream.pipes[self.side];
        if pipe.reset || pipe.fin.is_some() {
            return broken();
        }
        let count = buf.len().min(WINDOW.saturating_sub(pipe.bytes));
        if count == 0 {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        pipe.under_way.push_back((due, Bytes::copy_from_slice(&buf[..count])));
        pipe.bytes += count;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}

impl End {
    fn end(&self) {
        let state = &mut *self.net.0.lock();
        let due = state.now_us + state.delay();
        if let Some(stream) = state.streams.get_mut(&self.id) {
            stream.pipes[self.side].fin.get_or_insert(due);
        }
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.end();
        let state = &mut *self.net.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id) else { return };
        stream.ends -= 1;
        // Data for a closed end causes a reset.
        let pipe = &mut stream.pipes[1 - self.side];
        pipe.reset |= !stream.dead;
        pipe.wake();
        if stream.ends == 0 {
            state.streams.remove(&self.id);
        }
    }
}
