//! The processes of another store. They listen on loopback, use their own directory, and are killed on drop.

use std::io;
use std::path::Path;

use http::StatusCode;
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
    /// The address of the gateways.
    pub host: String,
    /// The number of gateways.
    pub gateways: usize,
    /// The environment of the processes that are started from now on.
    pub env: Vec<(String, String)>,
    daemons: Vec<Node>,
    dir: TempDir,
}

impl Site {
    /// Prints a notice and returns `None` if `program` is not installed. `version` is the argument that prints its
    /// version.
    pub fn new(name: &str, program: &str, version: &str) -> io::Result<Option<Self>> {
        let said = match tool::run(program, &[version]) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                println!("{name} is left out: `{program}` is not on the PATH");
                return Ok(None);
            }
            said => said?,
        };
        let mut numbers = said.split(|c: char| !c.is_ascii_digit() && c != '.' && c != '-');
        let version = numbers.find(|word| word.contains('.')).unwrap_or_default().trim_matches(['.', '-']);
        Ok(Some(Self {
            name: format!("{name} {version}"),
            // Garage accepts only this format.
            keys: Keys { access: format!("GK{:024}", 1), secret: format!("{:064}", 2) },
            ports: Ports::take()?,
            host: "127.0.0.1".to_owned(),
            gateways: NODES,
            env: Vec::new(),
            daemons: Vec::new(),
            dir: TempDir::with_prefix("holdfast-peer-")?,
        }))
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// The S3 address of node `at`.
    pub fn gateway(&self, at: usize) -> String {
        format!("{}:{}", self.host, self.ports.of(at).s3)
    }

    pub fn start(&mut self, program: &str, arguments: &[&str]) -> io::Result<()> {
        let name = format!("{program}-{}", self.daemons.len());
        let mut daemon = Node::new(Path::new(program), &name, self.dir.path().join(&name), self.ports.of(0));
        daemon.args = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        daemon.env.clone_from(&self.env);
        daemon.start()?;
        self.daemons.push(daemon);
        Ok(())
    }

    /// Waits until every gateway sends any response.
    pub async fn answers(&self) -> Measured<()> {
        for at in 0..self.gateways {
            self.until(&self.gateway(at), "/", |_, _| true).await?;
        }
        Ok(())
    }

    /// Repeats a GET until its status and body are `expected`. After a timeout, it prints the ends of the logs.
    pub async fn until(&self, address: &str, path: &str, expected: fn(StatusCode, &str) -> bool) -> Measured<()> {
        let probe = async || match plain::get(address, path, None).await {
            Ok((status, body)) if expected(status, &body) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        let waited = wait::until(&format!("{path} of {}", self.name), CHANGE_WITHIN, probe).await;
        if waited.is_err() {
            for daemon in &self.daemons {
                eprintln!("---- end of the log of {} ----\n{}", daemon.name, daemon.log_tail(20));
            }
        }
        Ok(waited?)
    }

    pub fn subject(&self, largest: u64) -> Subject {
        let gateways = (0..self.gateways).map(|at| self.gateway(at)).collect();
        let target = Target::new(gateways, self.keys.clone(), "bench", largest);
        Subject { target, pids: self.daemons.iter().filter_map(Node::pid).collect() }
    }
}
