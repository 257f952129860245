//! A private test network: one namespace per node, joined by a bridge that this process can also reach. The bridge has
//! its own namespace, so that the host's firewall rules do not apply (Docker blocks forwarding). Packets can really be
//! dropped and slowed. Requires root, `ip`, `nsenter`, `iptables` and `tc`. Dropping the network removes it.
//!
//! ```text
//! machine            switch              one for each node
//! hfNh 10.x.y.254 ── here ─ bridge ─ v1 ── net0 10.x.y.1
//!                              └── v2 ── net0 10.x.y.2
//! ```

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::cluster::tool;

static MADE: AtomicU32 = AtomicU32::new(0);

pub struct Network {
    /// The bridge's namespace. Names of the others begin with it.
    switch: String,
    nodes: Vec<NodeNamespace>,
}

struct NodeNamespace {
    namespace: String,
    address: String,
    /// The bridge's end of the node's veth pair.
    port: String,
}

/// Takes the arguments as one string, because none contains a space.
fn run(program: &str, arguments: &str) -> io::Result<String> {
    tool::run(program, &arguments.split_whitespace().collect::<Vec<_>>())
}

/// The `nsenter` argument that enters a namespace. `ip netns exec` would also copy all mounts, and so keep the disks of
/// other tests mounted.
fn entering(namespace: &str) -> String {
    format!("--net=/run/netns/{namespace}")
}

fn run_in(namespace: &str, program: &str, arguments: &str) -> io::Result<String> {
    run("nsenter", &format!("{} {program} {arguments}", entering(namespace)))
}

impl Network {
    /// Creates the namespaces of `nodes` nodes.
    ///
    /// # Errors
    /// If that is not permitted or a tool is missing, so that this machine cannot inject the fault.
    pub fn make(nodes: usize) -> io::Result<Self> {
        let number = std::process::id().wrapping_add(MADE.fetch_add(1, Ordering::Relaxed)) % 16_000;
        let (switch, net) = (format!("hf{number}"), format!("10.{}.{}", 64 + number / 250, number % 250));
        run("ip", &format!("netns add {switch}"))?;
        let mut made = Self { switch, nodes: Vec::new() };
        made.on_switch("link add bridge type bridge")?;
        made.on_switch("link set bridge up")?;
        let here = made.here();
        run("ip", &format!("link add {here} type veth peer name here netns {}", made.switch))?;
        made.on_switch("link set here master bridge up")?;
        run("ip", &format!("addr add {net}.254/24 dev {here}"))?;
        run("ip", &format!("link set {here} up"))?;
        for at in 1..=nodes {
            made.place(at, &net)?;
        }
        Ok(made)
    }

    /// The address of this process on the network.
    fn here(&self) -> String {
        format!("{}h", self.switch)
    }

    fn on_switch(&self, words: &str) -> io::Result<()> {
        run_in(&self.switch, "ip", words).map(drop)
    }

    fn place(&mut self, at: usize, net: &str) -> io::Result<()> {
        let (namespace, port, address) = (format!("{}n{at}", self.switch), format!("v{at}"), format!("{net}.{at}"));
        run("ip", &format!("netns add {namespace}"))?;
        self.nodes.push(NodeNamespace { namespace: namespace.clone(), address: address.clone(), port: port.clone() });
        self.on_switch(&format!("link add {port} type veth peer name net0 netns {namespace}"))?;
        self.on_switch(&format!("link set {port} master bridge up"))?;
        for words in ["link set lo up", &format!("addr add {address}/24 dev net0"), "link set net0 up"] {
            run_in(&namespace, "ip", words)?;
        }
        self.iptables(self.nodes.len() - 1, "-L INPUT").map(drop)
    }

    /// The address of each node.
    pub fn hosts(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    /// The command prefixes that run each node in its namespace.
    pub fn wraps(&self) -> Vec<(usize, Vec<String>)> {
        let words = |node: &NodeNamespace| vec!["nsenter".to_owned(), entering(&node.namespace)];
        self.nodes.iter().map(words).enumerate().collect()
    }

    fn inside(&self, at: usize, program: &str, arguments: &str) -> io::Result<String> {
        run_in(&self.nodes[at].namespace, program, arguments)
    }

    fn iptables(&self, at: usize, arguments: &str) -> io::Result<String> {
        self.inside(at, "iptables", &format!("-w {arguments}"))
    }

    /// Every packet from node `from` is dropped as it arrives at node `to`.
    pub fn drop_from(&self, from: usize, to: usize) -> io::Result<()> {
        self.iptables(to, &format!("-I INPUT -s {} -j DROP", self.nodes[from].address)).map(drop)
    }

    /// Drops this percentage of all packets that arrive at node `at`.
    pub fn lose(&self, at: usize, percent: u32) -> io::Result<()> {
        let share = f64::from(percent) / 100.0;
        self.iptables(at, &format!("-I INPUT -m statistic --mode random --probability {share} -j DROP")).map(drop)
    }

    /// Limits the egress of node `at` to `bits` per second.
    pub fn slow(&self, at: usize, bits: u64) -> io::Result<()> {
        let shape = format!("qdisc replace dev net0 root tbf rate {bits}bit burst 32kb latency 400ms");
        self.inside(at, "tc", &shape).map(drop)
    }

    /// Brings the link of node `at` up or down.
    pub fn plug(&self, at: usize, plugged: bool) -> io::Result<()> {
        let state = if plugged { "up" } else { "down" };
        self.on_switch(&format!("link set {} {state}", self.nodes[at].port))
    }

    /// How many packets have been dropped by all rules since the last [`heal`](Self::heal).
    pub fn dropped(&self) -> io::Result<u64> {
        let mut sum = 0;
        for at in 0..self.nodes.len() {
            let table = self.iptables(at, "-L INPUT -n -v -x")?;
            let rules = table.lines().filter(|line| line.contains(" DROP "));
            sum += rules.filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok()).sum::<u64>();
        }
        Ok(sum)
    }

    /// Removes all faults and rate limits.
    pub fn heal(&self) -> io::Result<()> {
        for at in 0..self.nodes.len() {
            self.iptables(at, "-F INPUT")?;
            self.plug(at, true)?;
            // This fails unless the link was rate-limited.
            let _ = self.inside(at, "tc", "qdisc del dev net0 root");
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Deleting either end of a veth pair deletes both.
        let _ = run("ip", &format!("link del {}", self.here()));
        for namespace in self.nodes.iter().map(|node| &node.namespace).chain([&self.switch]) {
            let _ = run("ip", &format!("netns del {namespace}"));
        }
    }
}
