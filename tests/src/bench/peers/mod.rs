//! Compares Holdfast with other stores. Each runs three nodes on this machine, and they take turns on every workload.
//! Further workloads count the bytes that larger clusters of Holdfast send.

mod aws;
mod ceph;
mod garage;
mod minio;
pub(super) mod own;
mod seaweedfs;
pub(super) mod setup;
mod site;
mod store;
mod table;
mod workload;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures::future::try_join_all;
use tempfile::TempDir;

use self::aws::AwsCli;
use self::setup::{Certificate, Contender, Security, Setup, User};
use self::site::Site;
use self::store::Store;
use self::table::{Cell, Column, Table};
use self::workload::{Load, Rank, Section, Workload};
use super::least::{Conditions, Hashing, Steps};
use super::{Measured, meter};
use crate::cluster::{Options, tool};

/// Another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Peer {
    Minio,
    Seaweedfs,
    Garage,
    Ceph,
}

impl Peer {
    /// Prints a notice and returns `None` if it is not installed.
    fn column(self) -> io::Result<Option<Column>> {
        let (label, program, argument) = match self {
            Self::Minio => ("MinIO", "minio", "--version"),
            Self::Seaweedfs => ("SeaweedFS", "weed", "version"),
            Self::Garage => ("Garage", "garage", "--version"),
            Self::Ceph => ("Ceph", "radosgw", "--version"),
        };
        let output = match tool::run(program, &[argument]) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                println!("{label} is left out: `{program}` is not on the PATH");
                return Ok(None);
            }
            output => output?,
        };

        let mut numbers = output.split(|c: char| !c.is_ascii_digit() && c != '.' && c != '-');
        let version = numbers.find(|word| word.contains('.')).unwrap_or_default().trim_matches(['.', '-']);
        let name = format!("{label} {version}");
        Ok(Some(Column { contender: Contender::Peer(self), name, label: label.to_owned() }))
    }

    async fn start(self, name: &str, security: Security<'_>) -> Measured<Site> {
        let site = Site::new(name, security.net())?;
        match self {
            Self::Minio => minio::start(site, security).await,
            Self::Seaweedfs => seaweedfs::start(site, security).await,
            Self::Garage => garage::start(site).await,
            Self::Ceph => ceph::start(site).await,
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
    /// The MiB that `aws s3 cp` copies in a turn of a main workload.
    pub file_mib: u64,
    /// The turns of each store in a main workload.
    pub turns: usize,
    /// The turns in the other workloads.
    pub minor_turns: usize,
    pub has_floors: bool,
    /// The file to draw the main workloads into.
    pub plot: Option<PathBuf>,
}

impl Plan {
    fn turns_of(&self, workload: &Workload) -> usize {
        match workload.rank {
            Rank::Main => self.turns,
            Rank::Minor | Rank::Counted => self.minor_turns,
            Rank::Single => 1,
        }
    }

    /// The stores that are installed and take part in any of `sections`.
    fn columns(&self, sections: &[Section]) -> io::Result<Vec<Column>> {
        let is_needed = |contender| sections.iter().any(|section| section.needs(contender));
        let mut columns = Vec::new();
        for is_old in [false].into_iter().chain(self.old.is_some().then_some(true)) {
            columns.extend([false, true].map(|is_coded| Column::holdfast(is_old, is_coded)));
        }
        columns.retain(|column| is_needed(column.contender));

        for peer in self.peers.iter().filter(|peer| is_needed(Contender::Peer(**peer))) {
            columns.extend(peer.column()?);
        }
        Ok(columns)
    }
}

/// Prints a table of the workloads that are `chosen` by their name and object size. A store that fails a workload is
/// reported at once and the others go on, but the result is an error.
pub async fn table(plan: &Plan, chosen: impl Fn(&str, u64) -> bool) -> Measured<()> {
    let began = Instant::now();
    let stolen = meter::stolen_ms()?;
    let scratch = TempDir::with_prefix("holdfast-bench-")?;

    let mut sections = Section::all(plan.span, plan.file_mib << 20);
    for section in &mut sections {
        section.workloads.retain(|workload| chosen(&workload.name, workload.size()));
    }
    let needs_cli = sections.iter().flat_map(|section| &section.workloads).any(|workload| workload.case().is_none());
    let cli = if needs_cli { AwsCli::new(scratch.path())? } else { None };
    for section in &mut sections {
        section.workloads.retain(|workload| cli.is_some() || workload.case().is_some());
    }
    sections.retain(|section| !section.workloads.is_empty());
    if sections.is_empty() {
        return Err("no workload has such a name".into());
    }

    let columns = plan.columns(&sections)?;
    let certificate = Certificate::issue(&scratch.path().join("certs"), minio::host()?.as_deref())?;
    let user = User::default();
    rustix::fs::sync();
    let is_timed = sections.iter().flat_map(|section| &section.workloads).any(|it| it.rank != Rank::Counted);
    let steps = if plan.has_floors && is_timed { Some(Steps::measure(scratch.path()).await?) } else { None };
    if let Some(steps) = &steps {
        println!("{steps}");
    }

    let mut table = Table::begin(columns.clone());
    let mut failures = Vec::new();
    for section in &sections {
        let security = Security {
            certificate: section.setup.has_tls().then_some(&certificate),
            user: (section.setup == Setup::User).then_some(&user),
        };
        let mut stores = start(plan, section, &columns, security).await?;
        for workload in &section.workloads {
            let turns = plan.turns_of(workload);
            let mut cells: Vec<Cell> = columns.iter().map(|column| Cell::empty(section, workload, column)).collect();
            failures.extend(in_turns(&mut stores, &mut cells, workload, turns, cli.as_ref()).await);
            let floor = steps.as_ref().map(|steps| floor_us(steps, section.setup, workload)).transpose()?;
            table.add(workload, turns, &cells, floor.flatten());
        }
    }

    let chart = table.end();
    println!("\nCPU steal time was {} ms in {:.0?}", meter::stolen_ms()? - stolen, began.elapsed());
    if let Some(path) = &plan.plot {
        std::fs::write(path, chart)?;
    }
    if failures.is_empty() { Ok(()) } else { Err(format!("these failed: {}", failures.join("; ")).into()) }
}

/// Starts the stores that `section` needs. Each comes with the index of its column.
async fn start(
    plan: &Plan,
    section: &Section,
    columns: &[Column],
    security: Security<'_>,
) -> Measured<Vec<(usize, Store)>> {
    let start_one =
        |at: usize| async move { Store::start(plan, section, &columns[at], security).await.map(|it| (at, it)) };
    // Most stores wait for much of their start. These two block this thread, and so start afterwards.
    let is_blocking = |at: &usize| matches!(columns[*at].contender, Contender::Peer(Peer::Garage | Peer::Ceph));
    let needed = (0..columns.len()).filter(|at| section.needs(columns[*at].contender));
    let (blocking, waiting): (Vec<usize>, Vec<usize>) = needed.partition(is_blocking);

    let mut stores = try_join_all(waiting.into_iter().map(start_one)).await?;
    for at in blocking {
        stores.push(start_one(at).await?);
    }
    Ok(stores)
}

/// Fills the cell of each store, and returns the failures. A different store goes first in each round.
async fn in_turns(
    stores: &mut [(usize, Store)],
    cells: &mut [Cell],
    workload: &Workload,
    turns: usize,
    cli: Option<&AwsCli>,
) -> Vec<String> {
    let mut failures = Vec::new();
    for round in 0..turns {
        for at in (0..stores.len()).cycle().skip(round).take(stores.len()) {
            let (column, store) = &mut stores[at];
            let Cell::Turns(done) = &mut cells[*column] else { continue };
            let turn = async {
                store.prepare(&workload.load, round, cli).await?;
                store.turn(&workload.load, round, cli).await
            }
            .await;
            match turn {
                Ok(turn) => done.push(turn),
                Err(error) => {
                    let what = format!("{} on {}", workload.name, store.name);
                    eprintln!("FAILED: {what}: {error}");
                    failures.push(what);
                    cells[*column] = Cell::Failed;
                }
            }
        }
    }
    failures
}

/// The floor of one operation of a workload, if it has one.
fn floor_us(steps: &Steps, setup: Setup, workload: &Workload) -> io::Result<Option<f64>> {
    let conditions = Conditions { is_coded: setup != Setup::Plain, has_tls: setup.has_tls(), ..Conditions::default() };
    match &workload.load {
        _ if workload.rank == Rank::Counted => Ok(None),
        Load::Requests(case) => steps.least(case, conditions),
        Load::Cli(transfer) => {
            // The CLI sends all its parts to one gateway, and signs them only without TLS.
            let hashing = if setup.has_tls() { Hashing::Lanes } else { Hashing::SignedLanes };
            let conditions = Conditions { has_sse: transfer.has_sse, hashing, ..conditions };
            let part = transfer.requests();
            Ok(steps.least(&part, conditions)?.map(|floor| floor * transfer.size as f64 / part.size as f64))
        }
    }
}
