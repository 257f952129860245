//! An S3 store whose processes are measured under load.

use std::time::Duration;

use futures::future::try_join_all;
use http::Method;

use super::Measured;
use super::load::{self, Case, Kind, Outcome, Target};
use super::meter::{self, Usage};
use super::report::{Cost, Row};
use crate::client::raw::Call;
use crate::cluster::Cluster;
use crate::cluster::node::Node;

/// Buckets that are created concurrently.
const MAKERS: u64 = 32;

/// The target of the load, and the processes that serve it.
pub struct Subject {
    pub target: Target,
    /// The server processes whose resource usage is measured.
    pub pids: Vec<u32>,
}

impl Subject {
    /// Wraps a cluster, for objects of up to `largest` bytes.
    pub fn of(cluster: &Cluster, largest: u64) -> Self {
        let target = Target::new(cluster.gateways(), cluster.keys().clone(), "bench", largest);
        Self { target, pids: cluster.nodes().filter_map(Node::pid).collect() }
    }

    pub async fn make_buckets(&self) -> Measured<()> {
        let make = async |first: u64| -> Measured<()> {
            let mut raw = self.target.client(0, Duration::from_secs(60));
            for number in (first..self.target.buckets).step_by(MAKERS as usize) {
                let made = raw.call(Call::bucket(Method::PUT, &self.target.bucket_of(number))).await?;
                if !made.status.is_success() {
                    return Err(format!("cannot create a bucket: {} {}", made.status, made.text()).into());
                }
            }
            Ok(())
        };
        try_join_all((0..MAKERS).map(make)).await.map(drop)
    }

    /// The counters of each process.
    pub fn usage(&self) -> std::io::Result<Vec<Usage>> {
        self.pids.iter().map(|&pid| meter::read(pid)).collect()
    }

    /// Runs a case. A case that creates or deletes objects continues where the previous one stopped.
    pub async fn run(&mut self, case: &Case) -> Measured<Row> {
        let row = self.metered(case, load::run(&self.target, case)).await?;
        if matches!(case.kind, Kind::Create | Kind::Parts | Kind::Delete) {
            self.target.first += row.operations;
        }
        Ok(row)
    }

    /// Preloads the objects that a case reads.
    pub async fn fill(&self, case: &Case) -> Measured<Row> {
        let mut target = self.target.clone();
        target.first = 0;
        self.metered(case, load::fill(&target, case.size, case.objects)).await
    }

    /// A result is valid only if every response was correct.
    async fn metered(&self, case: &Case, load: impl Future<Output = Outcome>) -> Measured<Row> {
        let before = self.usage()?;
        let outcome = load.await;
        let Outcome { errors, wrong, first_error, .. } = &outcome;
        if errors + wrong > 0 {
            return Err(format!("{}: {wrong} wrong responses, {errors} errors: {first_error:?}", case.name()).into());
        }
        Ok(Row::new(case, &outcome, &Cost { before, after: self.usage()?, ..Cost::default() }))
    }
}
