//! An S3 whose processes are watched while it is under load.

use std::time::Duration;

use futures::future::try_join_all;
use http::Method;

use super::Measured;
use super::load::{self, Case, Kind, Outcome, Target};
use super::meter::{self, Usage};
use super::report::{Cost, Row};
use crate::client::raw::{Call, Raw};
use crate::cluster::Cluster;
use crate::cluster::node::Node;

/// Buckets that are made at once.
const MAKERS: u64 = 32;

/// Where load goes, and who pays for it.
pub struct Subject {
    pub target: Target,
    /// The server processes whose resource usage is measured.
    pub pids: Vec<u32>,
}

impl Subject {
    /// A cluster, for objects of up to `largest` bytes.
    pub fn of(cluster: &Cluster, largest: u64) -> Self {
        let target = Target::new(cluster.gateways(), cluster.keys().clone(), "bench", largest);
        Self { target, pids: cluster.nodes().filter_map(Node::pid).collect() }
    }

    /// Makes the target's buckets.
    pub async fn make_buckets(&self) -> Measured<()> {
        let make = async |first: u64| -> Measured<()> {
            let mut raw = Raw::new(&self.target.gateways[0], self.target.keys.clone(), Duration::from_secs(60));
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

    /// Runs a case; one that creates or deletes goes on where the last one ended.
    pub async fn run(&mut self, case: &Case) -> Measured<Row> {
        let row = self.metered(case, load::run(&self.target, case)).await?;
        if matches!(case.kind, Kind::Create | Kind::Parts | Kind::Delete) {
            self.target.first += row.operations;
        }
        Ok(row)
    }

    /// Puts what a case reads.
    pub async fn fill(&self, case: &Case) -> Measured<Row> {
        let mut target = self.target.clone();
        target.first = 0;
        self.metered(case, load::fill(&target, case.size, case.objects)).await
    }

    /// A figure counts only if every answer was right.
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
