//! A wide-area link in front of a cluster's gateways. Its conditions apply to every caller, in both directions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::pump::Connection;
use super::{Counts, LinkConditions};

/// Forwards connections to several addresses in turn, until it is dropped.
pub struct Relay {
    address: String,
    conditions: watch::Sender<LinkConditions>,
    is_cut: watch::Sender<bool>,
    counts: Arc<Counts>,
    _task: JoinSet<()>,
}

impl Relay {
    /// Starts a relay to these addresses (`host:port`).
    pub async fn start(backs: Vec<String>) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (conditions, is_cut) = (watch::Sender::new(LinkConditions::FINE), watch::Sender::new(false));
        let (counts, mut task) = (Arc::<Counts>::default(), JoinSet::new());
        task.spawn(accept(listener, backs, conditions.subscribe(), is_cut.subscribe(), counts.clone()));
        Ok(Self { address, conditions, is_cut, counts, _task: task })
    }

    /// The URL, as `http://host:port`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sets the conditions of each direction, so a round trip takes twice the latency.
    pub fn set(&self, conditions: LinkConditions) {
        self.conditions.send_replace(conditions);
    }

    /// Resets all connections, and every new one. Unlike with [`LinkConditions::SHUT`], callers notice at once.
    pub fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    /// Undoes [`cut`](Self::cut) and [`set`](Self::set).
    pub fn heal(&self) {
        self.set(LinkConditions::FINE);
        self.is_cut.send_replace(false);
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }
}

async fn accept(
    listener: TcpListener,
    backs: Vec<String>,
    conditions: watch::Receiver<LinkConditions>,
    is_cut: watch::Receiver<bool>,
    counts: Arc<Counts>,
) {
    let mut connections = JoinSet::new();
    for back in backs.into_iter().cycle() {
        let Ok((near, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        if *is_cut.borrow() {
            let _ = near.set_zero_linger();
            continue;
        }
        let (conditions, mut is_cut, counts) = (conditions.clone(), is_cut.clone(), counts.clone());
        connections.spawn(async move {
            let reset = async move { is_cut.wait_for(|is_cut| *is_cut).await.is_ok() };
            Connection::new(near, conditions.clone(), conditions, &counts).run(&back, reset).await;
        });
    }
}
