//! One peer port for all nodes of a machine. The address of such a node is `host:port/disk`.
//!
//! ```text
//! client   0xD1 | length u8 | name of the disk
//! machine  0 if the node takes the connection, otherwise 1
//! ```
//! The machine then passes the socket to the node's process, and takes no further part. TLS and the handshake follow as
//! on any other peer port, so the name of the disk is neither secret nor trusted. A connection that begins with another
//! byte is for the machine itself.
#![expect(clippy::disallowed_types, reason = "this is the network seam")]

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::net::{Accepted, Connection, tcp};

/// Neither a TLS record nor the handshake begins with this byte.
const SELECT: u8 = 0xD1;
const TAKEN: u8 = 0;
const NOT_RUNNING: u8 = 1;

/// Splits a peer address into `host:port` and the name of the disk, if it has one.
pub fn split_disk(address: &str) -> (&str, Option<&str>) {
    address.split_once('/').map_or((address, None), |(port, disk)| (port, Some(disk)))
}

/// Asks the machine at the other end of `stream` for the node of `disk`.
pub(super) async fn select_disk(stream: &mut dyn Connection, disk: &str) -> io::Result<()> {
    let length = u8::try_from(disk.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&[SELECT, length], disk.as_bytes()].concat()).await?;
    match stream.read_u8().await? {
        TAKEN => Ok(()),
        _ => Err(io::Error::new(io::ErrorKind::ConnectionRefused, "the machine runs no node on this disk")),
    }
}

/// The listening socket of a machine.
pub struct SharedPort(TcpListener);

impl SharedPort {
    /// Binds `address` like [`Net::listen`](super::Net::listen).
    pub async fn bind(address: &str) -> io::Result<Self> {
        tcp::bind(address).await.map(Self)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    pub async fn accept(&self) -> io::Result<UnroutedConnection> {
        self.0.accept().await.map(|(stream, _)| UnroutedConnection(stream))
    }
}

/// A connection to a [`SharedPort`] that has not been given to a node yet.
pub struct UnroutedConnection(TcpStream);

impl UnroutedConnection {
    /// Reads which disk the client wants; `None` if it wants the machine. Has no deadline of its own.
    pub async fn disk(&mut self) -> io::Result<Option<String>> {
        let mut head = [0; 2];
        if self.0.peek(&mut head[..1]).await? == 0 || head[0] != SELECT {
            return Ok(None);
        }
        self.0.read_exact(&mut head).await?;
        let mut name = vec![0; head[1].into()];
        self.0.read_exact(&mut name).await?;
        Ok(Some(String::from_utf8_lossy(&name).into_owned()))
    }

    /// Tells the client that the node is not running.
    pub async fn refuse(mut self) -> io::Result<()> {
        self.0.write_u8(NOT_RUNNING).await
    }

    /// Tells the client to go on, and returns the socket for the node's process to [`adopt`].
    pub async fn release(mut self) -> io::Result<OwnedFd> {
        self.0.write_u8(TAKEN).await?;
        Ok(self.0.into_std()?.into())
    }

    /// Keeps the connection in this process.
    pub fn keep(self) -> io::Result<Accepted> {
        let from = self.0.peer_addr()?;
        tcp::taken(self.0, from)
    }
}

/// Takes over a socket that the machine has [released](UnroutedConnection::release).
pub fn adopt(socket: OwnedFd) -> io::Result<Accepted> {
    UnroutedConnection(TcpStream::from_std(socket.into())?).keep()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seam::{Net, TcpNet};

    #[tokio::test]
    async fn a_connection_reaches_its_disk_or_the_machine_with_all_its_bytes() {
        let port = SharedPort::bind("127.0.0.1:0").await.unwrap();
        let address = port.local_addr().unwrap();
        for (suffix, disk) in [("/disk1", Some("disk1")), ("", None)] {
            let client = async {
                let name = format!("a-name.invalid:{}{suffix}", address.port());
                let mut stream = TcpNet.connect_at(&name, address.ip()).await.unwrap();
                stream.write_u8(b'H').await.unwrap();
                stream
            };
            let machine = async {
                let mut connection = port.accept().await.unwrap();
                assert_eq!(connection.disk().await.unwrap().as_deref(), disk);
                let kept = if disk.is_some() { adopt(connection.release().await.unwrap()) } else { connection.keep() };
                kept.unwrap().0.read_u8().await.unwrap()
            };
            assert_eq!(tokio::join!(client, machine).1, b'H');
        }
        let machine = async {
            let mut connection = port.accept().await.unwrap();
            connection.disk().await.unwrap();
            connection.refuse().await.unwrap();
        };
        let dead = format!("{address}/dead");
        let (refused, ()) = tokio::join!(TcpNet.connect(&dead), machine);
        assert_eq!(refused.err().unwrap().kind(), io::ErrorKind::ConnectionRefused);
    }
}
