//! Reserved ports. They are outside the ephemeral range, so a restarted node can bind them again, and a lock file
//! protects them from other test processes.

use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use tokio::net::TcpSocket;

const FIRST: u16 = 12_000;
const LAST: u16 = 32_000;
const BLOCK: u16 = 40;

/// The ports of one node.
#[derive(Clone, Copy, Debug)]
pub struct NodePorts {
    pub peer: u16,
    pub s3: u16,
    pub admin: u16,
    /// Metrics and health.
    pub ops: u16,
    /// The web console.
    pub console: u16,
}

/// Blocks of ports, each for eight nodes, that are reserved until dropped.
pub struct Ports(Vec<(u16, File)>);

impl Ports {
    /// Takes a free block: enough for eight nodes.
    pub fn take() -> io::Result<Self> {
        Self::take_for(8)
    }

    /// Takes enough free blocks for this many nodes, and at least one.
    pub fn take_for(nodes: usize) -> io::Result<Self> {
        let dir = std::env::temp_dir().join("holdfast-test-ports");
        std::fs::create_dir_all(&dir)?;
        let blocks = (LAST - FIRST) / BLOCK;
        let first = std::process::id() as u16 % blocks;
        let bases = (0..blocks).map(|step| FIRST + (first + step) % blocks * BLOCK);
        let wanted = nodes.div_ceil(8).max(1);
        let taken: Vec<_> = bases.filter_map(|base| Self::take_block(&dir, base)).take(wanted).collect();
        match taken.len() == wanted {
            true => Ok(Self(taken)),
            false => Err(io::Error::new(io::ErrorKind::AddrInUse, "no free block of ports")),
        }
    }

    fn take_block(dir: &Path, base: u16) -> Option<(u16, File)> {
        let lock = File::options().create(true).append(true).open(dir.join(base.to_string())).ok()?;
        lock.try_lock().ok()?;
        let free = (base..base + BLOCK).all(|port| probe(port).is_ok());
        free.then_some((base, lock))
    }

    /// The ports of node `at`, from 0.
    pub fn of(&self, at: usize) -> NodePorts {
        let (block, _) = self.0.get(at / 8).expect("a block has ports for eight nodes");
        let base = block + (at % 8) as u16 * 5;
        NodePorts { peer: base, s3: base + 1, admin: base + 2, ops: base + 3, console: base + 4 }
    }
}

/// Binds `port` without listening on it, which fails if a server has it.
///
/// A process that another thread starts has a copy of the socket until it executes its program. A copy that listens would
/// keep the port from its server, but one that is only bound shares it through `SO_REUSEADDR`.
fn probe(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_finds_a_server_and_does_not_keep_one_from_starting() {
        let ports = Ports::take().unwrap();
        let port = ports.of(0).s3;

        let _lingering = probe(port).unwrap();
        let _server = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();

        assert_eq!(probe(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
