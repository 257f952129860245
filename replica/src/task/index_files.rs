//! Reports files of the index that vanish while the node runs.
//!
//! The node then accepts no writes and gives up its leaderships. It does not stop, because its open files may be all
//! that is left of the data, and a backup can still read them.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};

use crate::file::Lane;
use crate::index::engine::Engine;
use crate::member::NodeHealth;

const INTERVAL: Duration = Duration::from_secs(2);

pub struct IndexFileMonitor {
    health: Arc<NodeHealth>,
    engine: Arc<dyn Engine>,
    lane: Lane,
    is_reporting: bool,
}

impl IndexFileMonitor {
    pub fn new(health: Arc<NodeHealth>, engine: Arc<dyn Engine>, lane: Lane) -> Self {
        Self { health, engine, lane, is_reporting: false }
    }
}

impl Worker for IndexFileMonitor {
    const NAME: &'static str = "index-files";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let engine = self.engine.clone();
        let vanished = self.lane.run(move || engine.vanished_file()).await;
        let loss = vanished.map(|path| format!("index file {} is missing or empty", path.display()));

        if loss.is_some() != self.is_reporting {
            self.is_reporting = loss.is_some();
            self.health.set_vanished_file(loss.as_deref());
            if let Some(loss) = loss {
                tracing::error!(
                    loss,
                    "a file of the index has vanished; this node accepts no writes while it is missing"
                );
                activity.failed(loss);
            }
        }
        Next::Interval
    }
}
