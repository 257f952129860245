//! Listening and connecting as an input.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use super::shared_port::{select_disk, split_disk};

/// A two-way byte stream.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// An accepted connection and its peer address.
pub type Accepted = (Box<dyn Connection>, SocketAddr);

/// A bound socket.
pub trait Listener: Send + Sync {
    /// The next connection.
    fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>>;
    /// Returns a connection that is already established, if any. These must be served before the listener is closed.
    fn accepted(&self) -> Option<io::Result<Accepted>> {
        self.accept().now_or_never()
    }
    /// The bound address, with the actual port even if port 0 was requested.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// Makes connections and listeners. Addresses are `host:port`, or `host:port/disk` for a node behind a
/// [`SharedPort`](super::SharedPort). Names are resolved at every connect.
pub trait Net: Send + Sync + 'static {
    /// Connects to `address`. No deadline of its own: callers set one.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;
    /// Like [`connect`](Self::connect), as if the host name in `address` resolved to `ip`. A network that wraps another
    /// one or uses the name, as TLS does, must override this.
    fn connect_at<'a>(&'a self, address: &'a str, ip: IpAddr) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let (endpoint, disk) = address.split_at(split_disk(address).0.len());
        let port = endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        Box::pin(async move {
            let resolved = SocketAddr::new(ip, port.ok_or(io::ErrorKind::InvalidInput)?);
            self.connect(&format!("{resolved}{disk}")).await
        })
    }
    /// Binds `address`. `[::]` means all interfaces on both IPv4 and IPv6, or on whichever of them the machine
    /// supports.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
}

/// TCP with `TCP_NODELAY`. Dropping an outgoing connection discards its unsent data, so that an abandoned write cannot
/// arrive after a network partition heals. The peer may therefore never see the close, so both ends start keepalive
/// probes after a minute.
pub struct TcpNet;

/// Like [`TcpNet`], for connections to external systems. Operators configure their host names, which can resolve to
/// anything, so cloud metadata addresses are blocked.
pub struct OutsideNet;

/// Whether an address may belong to an external service. This excludes link-local addresses, also when embedded in an
/// IPv6 address, and two other cloud metadata addresses.
pub fn is_outside(address: IpAddr) -> bool {
    let v4 = |address: Ipv4Addr| !address.is_link_local() && address != Ipv4Addr::new(100, 100, 100, 200);
    let v6 = match address {
        IpAddr::V4(address) => return v4(address),
        IpAddr::V6(address) => address,
    };
    let [first, second, third, fourth, fifth, sixth, high, low] = v6.segments();
    let within = |high: u16, low: u16| Ipv4Addr::from(u32::from(high) << 16 | u32::from(low));
    let carried = match (first, second, third, fourth, fifth, sixth) {
        // Mapped and compatible, translated (RFC 6052, RFC 8215), and 6to4 (RFC 3056).
        (0, 0, 0, 0, 0, 0 | 0xffff) | (0, 0, 0, 0, 0xffff, 0) | (0x64, 0xff9b, ..) => Some(within(high, low)),
        (0x2002, high, low, ..) => Some(within(high, low)),
        _ => None,
    };
    let metadata = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);
    !v6.is_unicast_link_local() && v6 != metadata && carried.is_none_or(v4)
}

pub use tcp::local_ip_towards;

#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is the network seam")]
pub(super) mod tcp {
    use std::time::Duration;

    use socket2::{SockRef, TcpKeepalive};
    use tokio::net::{TcpListener, TcpSocket, TcpStream, ToSocketAddrs, UdpSocket, lookup_host};

    use super::*;
    use crate::seam::slow_reader::SlowReaderSocket;

    fn alive() -> TcpKeepalive {
        TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10)).with_retries(6)
    }

    /// The listen backlog, which is the most that Linux allows by default. When it is full, one client's burst of
    /// connections makes every other client repeat its SYN a second later.
    const BACKLOG: u16 = 4096;

    /// The most unsent bytes in an accepted socket. A paused download would otherwise keep 4 MiB, and a few hundred of
    /// them would make the kernel shrink the buffers of all connections. Bytes in flight do not count.
    #[cfg(target_os = "linux")]
    const UNSENT_MAX: u32 = 1 << 20;

    fn everywhere(port: u16) -> io::Result<TcpListener> {
        let bind = |socket: io::Result<TcpSocket>, address: IpAddr| {
            let socket = socket?;
            if address.is_ipv6() {
                SockRef::from(&socket).set_only_v6(false)?;
            }
            socket.set_reuseaddr(true)?;
            socket.bind((address, port).into())?;
            socket.listen(BACKLOG.into())
        };
        match bind(TcpSocket::new_v6(), Ipv6Addr::UNSPECIFIED.into()) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                bind(TcpSocket::new_v4(), Ipv4Addr::UNSPECIFIED.into())
            }
            bound => bound,
        }
    }

    async fn connect(addresses: impl ToSocketAddrs) -> io::Result<Box<dyn Connection>> {
        let stream = TcpStream::connect(addresses).await?;
        stream.set_nodelay(true)?;
        stream.set_zero_linger()?;
        SockRef::from(&stream).set_tcp_keepalive(&alive())?;
        Ok(Box::new(stream))
    }

    /// The IP address from which this machine would connect to `address`. Nothing is sent there.
    pub fn local_ip_towards(address: &str) -> BoxFuture<'_, io::Result<IpAddr>> {
        Box::pin(async move {
            let remote = lookup_host(split_disk(address).0).await?.next().ok_or(io::ErrorKind::NotFound)?;
            let any: IpAddr =
                if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let socket = UdpSocket::bind((any, 0)).await?;
            socket.connect(remote).await?;
            Ok(socket.local_addr()?.ip())
        })
    }

    impl Net for OutsideNet {
        fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
            Box::pin(async move {
                // Connect to the addresses that were checked, because a second DNS lookup could return others.
                let found: Vec<_> = lookup_host(address).await?.filter(|found| is_outside(found.ip())).collect();
                match found.is_empty() {
                    true => Err(io::Error::new(
                        io::ErrorKind::PermissionDenied,
                        "link-local and metadata addresses are not allowed",
                    )),
                    false => connect(&found[..]).await,
                }
            })
        }

        fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
            Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
        }
    }

    impl Net for TcpNet {
        fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
            Box::pin(async move {
                let (endpoint, disk) = split_disk(address);
                let mut stream = connect(endpoint).await?;
                if let Some(disk) = disk {
                    select_disk(&mut *stream, disk).await?;
                }
                Ok(stream)
            })
        }

        fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
            Box::pin(async move { Ok(Box::new(bind(address).await?) as Box<dyn Listener>) })
        }
    }

    pub async fn bind(address: &str) -> io::Result<TcpListener> {
        match address.strip_prefix("[::]:").map(str::parse) {
            Some(Ok(port)) => everywhere(port),
            _ => {
                let listener = TcpListener::bind(address).await?;
                // tokio has set a backlog of 128.
                SockRef::from(&listener).listen(BACKLOG.into())?;
                Ok(listener)
            }
        }
    }

    pub fn taken(stream: TcpStream, from: SocketAddr) -> io::Result<Accepted> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&alive())?;
        // Some sandboxes lack this option, and the connection works without it.
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_MAX);
        Ok((Box::new(SlowReaderSocket::new(stream)), (from.ip().to_canonical(), from.port()).into()))
    }

    impl Listener for TcpListener {
        fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>> {
            Box::pin(async move {
                let (stream, from) = TcpListener::accept(self).await?;
                taken(stream, from)
            })
        }

        /// Calls the operating system directly, because tokio notices a connection slightly later.
        fn accepted(&self) -> Option<io::Result<Accepted>> {
            let taken = || {
                let (socket, from) = SockRef::from(self).accept()?;
                socket.set_nonblocking(true)?;
                let from = from.as_socket().ok_or(io::ErrorKind::Unsupported)?;
                taken(TcpStream::from_std(socket.into())?, from)
            };
            Some(taken()).filter(|taken| !matches!(taken, Err(error) if error.kind() == io::ErrorKind::WouldBlock))
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            TcpListener::local_addr(self)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_address_leads_to_what_a_cloud_tells_its_machines() {
        for inside in [
            "169.254.169.254",
            "169.254.0.1",
            "100.100.100.200",
            "fe80::1",
            "fd00:ec2::254",
            "::ffff:169.254.169.254",
            "::169.254.169.254",
            "::ffff:0:169.254.169.254",
            "64:ff9b::169.254.169.254",
            "64:ff9b:1::169.254.169.254",
            "2002:a9fe:a9fe::1",
            "::ffff:100.100.100.200",
        ] {
            assert!(!is_outside(inside.parse().unwrap()), "{inside}");
        }
        for outside in ["127.0.0.1", "10.0.0.1", "192.0.2.1", "::1", "2001:db8::1", "fd00::1", "::ffff:10.0.0.1"] {
            assert!(is_outside(outside.parse().unwrap()), "{outside}");
        }
    }

    #[tokio::test]
    async fn who_has_connected_is_there_at_once() {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        assert!(listener.accepted().is_none());
        let connected = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (_, from) = listener.accepted().expect("it is there").unwrap();
        assert_eq!(from, connected.local_addr().unwrap());
        assert!(listener.accepted().is_none());
    }

    #[tokio::test]
    async fn a_burst_of_connections_fits_into_the_backlog() {
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for number in 0..300 {
            // A connection stays in the backlog after its client has closed it.
            let connected = std::net::TcpStream::connect_timeout(&address, std::time::Duration::from_secs(5));
            assert!(connected.is_ok(), "connection {number}: {connected:?}");
        }
    }

    #[tokio::test]
    async fn every_interface_is_reached_by_both_protocols() {
        let listener = TcpNet.listen("[::]:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let v6 = TcpNet.listen("[::1]:0").await.is_ok();
        for host in ["127.0.0.1", "[::1]"].into_iter().take(if v6 { 2 } else { 1 }) {
            let address = format!("{host}:{port}");
            let (connected, accepted) = tokio::join!(TcpNet.connect(&address), listener.accept());
            connected.unwrap();
            let from = accepted.unwrap().1;
            assert_eq!(from.ip().to_string(), host.trim_matches(['[', ']']), "as the other side is called");
        }
        assert_eq!(TcpNet.listen(&format!("[::]:{port}")).await.err().unwrap().kind(), io::ErrorKind::AddrInUse);
    }
}
