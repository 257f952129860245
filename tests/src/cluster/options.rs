//! The options of a test cluster, and the command lines derived from them.

use std::path::PathBuf;

use crate::cluster::node::Node;
use crate::cluster::{Cluster, SECRET, TOKEN};

/// The default listen address.
const LOOPBACK: &str = "127.0.0.1";

#[derive(Clone, Debug)]
pub struct Options {
    /// Nodes at the start.
    pub nodes: usize,
    pub shards: u32,
    /// Further environment of every node.
    pub env: Vec<(String, String)>,
    /// Names nodes like StatefulSet pods, with this prefix and a number from 0. The default is `n1`, `n2`, ….
    pub series: Option<&'static str>,
    /// Further environment of node number N (from 0).
    pub env_of: Vec<(usize, String, String)>,
    /// Where node number N (from 0) keeps its data, if not in the temporary directory.
    pub data: Vec<(usize, PathBuf)>,
    /// The address (`host:port`) at which peers dial each node, if it is behind a proxy. Set it for all nodes or none.
    pub dialled: Vec<String>,
    /// The listen address of each node, if not loopback. Set it for all nodes or none.
    pub hosts: Vec<String>,
    /// A wrapper command for node N that execs the node's command, such as `ip netns exec n1`.
    pub wraps: Vec<(usize, Vec<String>)>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 3,
            shards: 4,
            env: Vec::new(),
            series: None,
            env_of: Vec::new(),
            data: Vec::new(),
            dialled: Vec::new(),
            hosts: Vec::new(),
            wraps: Vec::new(),
        }
    }
}

impl Options {
    fn host(&self, at: usize) -> String {
        self.hosts.get(at).map_or(LOOPBACK, String::as_str).to_owned()
    }
}

impl Cluster {
    pub(super) fn name(&self, at: usize) -> String {
        self.options.series.map_or_else(|| format!("n{}", at + 1), |series| format!("{series}-{at}"))
    }

    /// `--peers`: the first nodes by name.
    fn peers(&self) -> String {
        let of = |at| {
            let own = || format!("{}:{}", self.options.host(at), self.ports.of(at).peer);
            format!("{}={}", self.name(at), self.options.dialled.get(at).cloned().unwrap_or_else(own))
        };
        (0..self.options.nodes).map(of).collect::<Vec<_>>().join(",")
    }

    fn environment(&self) -> Vec<(String, String)> {
        let mut env = vec![
            ("HOLDFAST_CLUSTER_SECRET".into(), SECRET.into()),
            ("HOLDFAST_ADMIN_TOKEN".into(), TOKEN.into()),
            ("HOLDFAST_ROOT_ACCESS_KEY".into(), self.keys.access.clone()),
            ("HOLDFAST_ROOT_SECRET_KEY".into(), self.keys.secret.clone()),
            // There is no load balancer to wait for at shutdown.
            ("HOLDFAST_LINGER_SECONDS".into(), "0".into()),
        ];
        env.extend(self.options.env.iter().cloned());
        env
    }

    /// Prepares node `at`. A node that is added later is not in `peers`, and advertises its own address.
    pub(super) fn make(&self, at: usize, name: &str) -> Node {
        let (ports, host) = (self.ports.of(at), self.options.host(at));
        let chosen = self.options.data.iter().find(|(of, _)| *of == at).map(|(_, path)| path.clone());
        let mut node = Node::new(&self.binary, name, chosen.unwrap_or_else(|| self.dir.path().join(name)), ports);
        node.log = self.dir.path().join(format!("{name}.log"));
        let own = |port: u16| format!("{host}:{port}");
        node.args = vec!["server".into(), "--name".into(), name.into(), "--peers".into(), self.peers()];
        for (flag, value) in [
            ("--data", node.data.display().to_string()),
            ("--peer-listen", own(ports.peer)),
            ("--s3-listen", own(ports.s3)),
            ("--admin-listen", own(ports.admin)),
            ("--ops-listen", own(ports.ops)),
            // Outside loopback, its URL would have to be configured.
            ("--console-listen", format!("{LOOPBACK}:{}", ports.console)),
            ("--shards", self.options.shards.to_string()),
        ] {
            node.args.extend([flag.to_owned(), value]);
        }
        if at >= self.options.nodes {
            node.args.extend(["--peer-address".to_owned(), own(ports.peer)]);
        }
        node.env = self.environment();
        let further = self.options.env_of.iter().filter(|(of, ..)| *of == at);
        node.env.extend(further.map(|(_, name, value)| (name.clone(), value.clone())));
        node.wrap =
            self.options.wraps.iter().find(|(of, _)| *of == at).map(|(_, wrap)| wrap.clone()).unwrap_or_default();
        node.host = host;
        node
    }

    /// Prepares a standalone gateway without starting it. It uses the ports of node `at`, which must not exist.
    pub fn gateway(&self, at: usize) -> Node {
        assert!(at >= self.nodes.len(), "node number {at} has these ports");
        let (ports, dir) = (self.ports.of(at), self.dir.path());
        let mut gateway = Node::new(&self.binary, "gateway", dir.join(format!("gateway{at}")), ports);
        gateway.args = vec!["gateway".into(), "--peers".into(), self.peers()];
        for (flag, port) in [
            ("--s3-listen", ports.s3),
            ("--admin-listen", ports.admin),
            ("--ops-listen", ports.ops),
            ("--console-listen", ports.console),
        ] {
            gateway.args.extend([flag.to_owned(), gateway.at(port)]);
        }
        gateway.env = self.environment();
        gateway
    }
}
