//! The processes of another store. They listen on loopback, use their own directory, and are killed on drop.

use std::io;
use std::path::Path;
use std::time::Duration;

use http::{Method, StatusCode};
use tempfile::TempDir;

use crate::bench::Measured;
use crate::bench::load::Target;
use crate::bench::subject::Subject;
use crate::client::raw::{Call, Raw, Signing, Wire};
use crate::client::sign::Keys;
use crate::cluster::CHANGE_WITHIN;
use crate::cluster::node::Node;
use crate::cluster::ports::Ports;
use crate::wait;

/// Nodes per store.
pub const NODES: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// The network over which clients reach the gateways.
    net: Wire,
    daemons: Vec<Node>,
    dir: TempDir,
}

impl Site {
    pub fn new(name: &str, net: Wire) -> io::Result<Self> {
        Ok(Self {
            name: name.to_owned(),
            // Garage accepts only this format.
            keys: Keys { access: format!("GK{:024}", 1), secret: format!("{:064}", 2) },
            ports: Ports::take()?,
            host: "127.0.0.1".to_owned(),
            gateways: NODES,
            env: Vec::new(),
            net,
            daemons: Vec::new(),
            dir: TempDir::with_prefix("holdfast-peer-")?,
        })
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
        self.until_gateways("/", |_, _| true).await
    }

    /// Like [`until`](Self::until), for every gateway.
    pub async fn until_gateways(&self, path: &str, expected: fn(StatusCode, &str) -> bool) -> Measured<()> {
        for at in 0..self.gateways {
            self.until(&self.net, &self.gateway(at), path, expected).await?;
        }
        Ok(())
    }

    /// Repeats a GET until its status and body are `expected`. After a timeout, it prints the ends of the logs.
    pub async fn until(
        &self,
        net: &Wire,
        address: &str,
        path: &str,
        expected: fn(StatusCode, &str) -> bool,
    ) -> Measured<()> {
        let mut client = Raw::over(net.clone(), address, self.keys.clone(), PROBE_TIMEOUT);
        let call = Call { path: path.to_owned(), signing: Signing::Anonymous, ..Call::bucket(Method::GET, "") };
        let probe = async || match client.call(call.clone()).await {
            Ok(reply) if expected(reply.status, &reply.text()) => Ok(()),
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
