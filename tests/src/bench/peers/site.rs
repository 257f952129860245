//! The processes of another store. They listen on loopback, use their own directory, and are killed on drop.

use std::io;
use std::path::Path;

use tempfile::TempDir;

use crate::bench::Measured;
use crate::bench::load::Target;
use crate::bench::subject::Subject;
use crate::client::plain;
use crate::client::sign::Keys;
use crate::cluster::node::Node;
use crate::cluster::ports::Ports;
use crate::cluster::{CHANGE_WITHIN, tool};
use crate::wait;

/// Nodes per store.
pub const NODES: usize = 3;

pub struct Site {
    /// The store's name and version.
    pub name: String,
    pub keys: Keys,
    pub ports: Ports,
    daemons: Vec<Node>,
    dir: TempDir,
}

impl Site {
    /// Prints a notice and returns `None` if `program` is not installed.
    pub fn new(name: &str, program: &str) -> io::Result<Option<Self>> {
        let said = match tool::run(program, &["--version"]) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                println!("{name} is left out: `{program}` is not on the PATH");
                return Ok(None);
            }
            said => said?,
        };
        let version = said.split(|c: char| !c.is_ascii_digit() && c != '.').find(|word| word.contains('.'));
        Ok(Some(Self {
            name: format!("{name} {}", version.unwrap_or_default()),
            // Garage accepts only this format.
            keys: Keys { access: format!("GK{:024}", 1), secret: format!("{:064}", 2) },
            ports: Ports::take()?,
            daemons: Vec::new(),
            dir: TempDir::with_prefix("holdfast-peer-")?,
        }))
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// The S3 address of node `at`.
    pub fn gateway(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self.ports.of(at).s3)
    }

    pub fn start(&mut self, program: &str, arguments: &[&str]) -> io::Result<()> {
        let name = format!("{program}-{}", self.daemons.len());
        let mut daemon = Node::new(Path::new(program), &name, self.dir.path().join(&name), self.ports.of(0));
        daemon.args = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        daemon.start()?;
        self.daemons.push(daemon);
        Ok(())
    }

    /// Waits until every gateway sends any response.
    pub async fn answers(&self) -> Measured<()> {
        for gateway in (0..NODES).map(|at| self.gateway(at)) {
            let probe = async || plain::get(&gateway, "/", None).await.map_err(|error| error.to_string());
            wait::until(&self.name, CHANGE_WITHIN, probe).await?;
        }
        Ok(())
    }

    pub fn subject(&self, largest: u64) -> Subject {
        let target = Target::new((0..NODES).map(|at| self.gateway(at)).collect(), self.keys.clone(), "bench", largest);
        Subject { target, pids: self.daemons.iter().filter_map(Node::pid).collect() }
    }
}
