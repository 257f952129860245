//! Compares Holdfast with other stores. Each runs three nodes on this machine, and they take turns on every workload.

mod aws;
mod ceph;
mod garage;
mod minio;
mod seaweedfs;
mod site;
mod store;
mod table;
mod workload;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use tempfile::TempDir;

use self::aws::AwsCli;
use self::site::Site;
use self::store::Store;
use self::table::{Cell, Table};
use self::workload::{BLOCK, Workload};
use super::least::Steps;
use super::{Measured, meter};
use crate::cluster::Options;

/// Another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Peer {
    Minio,
    Seaweedfs,
    Garage,
    Ceph,
}

impl Peer {
    /// Returns `None` if it is not installed.
    async fn start(self) -> Measured<Option<Site>> {
        match self {
            Self::Minio => minio::start().await,
            Self::Seaweedfs => seaweedfs::start().await,
            Self::Garage => garage::start().await,
            Self::Ceph => ceph::start().await,
        }
    }
}

pub struct Plan {
    pub options: Options,
    /// An older build of Holdfast.
    pub old: Option<PathBuf>,
    pub peers: Vec<Peer>,
    /// The length of a turn.
    pub span: Duration,
    /// The turns of each store in a main workload. `aws s3 cp` has one.
    pub turns: usize,
    /// The turns in the other workloads.
    pub minor_turns: usize,
    pub has_floors: bool,
    /// The file to draw the main workloads into.
    pub plot: Option<PathBuf>,
}

/// Prints a table of the workloads that are `chosen` by their name and object size. A store that fails a workload is
/// reported at once and the others go on, but the result is an error.
pub async fn table(plan: &Plan, chosen: impl Fn(&str, u64) -> bool) -> Measured<()> {
    let (began, stolen, scratch) = (Instant::now(), meter::stolen_ms()?, TempDir::with_prefix("holdfast-bench-")?);
    let mut sections = Workload::sections(plan.span);
    for section in &mut sections {
        section.retain(|workload| chosen(&workload.name, workload.size()));
    }
    let needs_cli = sections.iter().flatten().any(|workload| workload.case().is_none());
    let cli = if needs_cli { AwsCli::new(scratch.path())? } else { None };
    for section in &mut sections {
        section.retain(|workload| cli.is_some() || workload.case().is_some());
    }
    rustix::fs::sync();
    let steps = if plan.has_floors { Some(Steps::measure(scratch.path()).await?) } else { None };
    if let Some(steps) = &steps {
        println!("{steps}");
    }

    let (mut table, mut failures, mut peers) = (None, Vec::new(), plan.peers.clone());
    for section in sections.iter().filter(|section| !section.is_empty()) {
        let mut stores = start(plan, &mut peers).await?;
        let table = table.get_or_insert_with(|| Table::begin(stores.iter().map(|it| it.column.clone()).collect()));
        for workload in section {
            let turns = match workload.case() {
                None => 1,
                Some(_) if workload.is_main => plan.turns,
                Some(_) => plan.minor_turns,
            };
            let cells = in_turns(&mut stores, workload, turns, cli.as_ref(), &mut failures).await;
            let floor = steps.as_ref().zip(workload.case()).map(|(steps, case)| steps.least(case)).transpose()?;
            table.add(workload, turns, &cells, floor.flatten());
        }
    }
    let chart = table.ok_or("no workload has such a name")?.end();
    println!("\nCPU steal time was {} ms in {:.0?}", meter::stolen_ms()? - stolen, began.elapsed());
    if let Some(path) = &plan.plot {
        std::fs::write(path, chart)?;
    }
    if failures.is_empty() { Ok(()) } else { Err(format!("these failed: {}", failures.join("; ")).into()) }
}

/// Starts all stores, and removes from `peers` those that are not installed.
async fn start(plan: &Plan, peers: &mut Vec<Peer>) -> Measured<Vec<Store>> {
    let own = async {
        let mut stores = Vec::new();
        for build in [None].into_iter().chain(plan.old.clone().map(Some)) {
            for is_coded in [false, true] {
                stores.push(Store::holdfast(build.clone(), plan.options.clone(), is_coded).await?);
            }
        }
        Measured::Ok(stores)
    };
    // SeaweedFS waits for most of its start. Some of the other peers block this thread, and so start afterwards.
    let slow = async { if peers.contains(&Peer::Seaweedfs) { Peer::Seaweedfs.start().await } else { Ok(None) } };
    let (mut stores, mut seaweedfs) = tokio::try_join!(own, slow)?;
    for peer in std::mem::take(peers) {
        let site = if peer == Peer::Seaweedfs { seaweedfs.take() } else { peer.start().await? };
        if let Some(site) = site {
            stores.push(Store::peer(site).await?);
            peers.push(peer);
        }
    }
    Ok(stores)
}

/// Returns the cell of each store, and adds to `failures`. A different store goes first in each round.
async fn in_turns(
    stores: &mut [Store],
    workload: &Workload,
    turns: usize,
    cli: Option<&AwsCli>,
    failures: &mut Vec<String>,
) -> Vec<Cell> {
    let is_small = workload.size() <= BLOCK;
    let empty =
        |store: &Store| if store.column.is_coded && is_small { Cell::AsCopies } else { Cell::Turns(Vec::new()) };
    let mut cells: Vec<Cell> = stores.iter().map(empty).collect();
    for round in 0..turns {
        for at in (0..stores.len()).cycle().skip(round).take(stores.len()) {
            let (store, Cell::Turns(done)) = (&mut stores[at], &mut cells[at]) else { continue };
            let turn = async {
                store.prepare(&workload.load, cli).await?;
                store.turn(&workload.load, cli).await
            }
            .await;
            match turn {
                Ok(turn) => done.push(turn),
                Err(error) => {
                    let what = format!("{} on {}", workload.name, store.column.name);
                    eprintln!("FAILED: {what}: {error}");
                    failures.push(what);
                    cells[at] = Cell::Failed;
                }
            }
        }
    }
    cells
}
