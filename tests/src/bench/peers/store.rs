//! One running store, and the measurement of its turns.

use std::any::Any;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::aws::{AwsCli, FILE_SIZE};
use super::site::Site;
use super::workload::{BLOCK, LARGEST, Load};
use crate::bench::load::{Case, Kind};
use crate::bench::subject::Subject;
use crate::bench::{Measured, erasure, meter};
use crate::cluster::{CHANGE_WITHIN, Cluster, Options};
use crate::wait;

/// A store is quiet when it uses less than a tenth of a core for this long.
const QUIET_FOR: Duration = Duration::from_millis(100);
/// A turn ends after this long even if the store stays busy.
const QUIET_WITHIN: Duration = Duration::from_secs(3);
const CODED_WITHIN: Duration = Duration::from_secs(90);
/// Every store first takes this many bytes of the mixed workload's writes. A new store has one-time costs, such as
/// allocating its log, and does not yet have the lasting ones, such as reclaiming overwritten objects.
const AGING_BYTES: u64 = 768 << 20;
const AGING_WITHIN: Duration = Duration::from_secs(45);

/// What the table says about a store.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// A name that fits beside a bar.
    pub label: String,
    pub is_peer: bool,
    /// Whether it is Holdfast with erasure coding.
    pub is_coded: bool,
}

/// What a store did in one turn, and what that cost until its background work had ended.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    pub cpu_us_per_op: f64,
    /// As the clients see it, without background work.
    pub ops_per_s: f64,
    /// Bytes of objects that the clients sent.
    pub uploaded: u64,
    /// Bytes that any process wrote to the disk.
    pub written: Option<u64>,
    /// The sum of the peaks of all processes, in bytes.
    pub peak_memory: u64,
}

pub struct Store {
    pub column: Column,
    subject: Subject,
    /// The data directories, if the store is to keep fragments.
    coded: Vec<PathBuf>,
    /// The object sizes that have been preloaded.
    filled: Vec<u64>,
    /// Whether it has taken [`AGING_BYTES`].
    is_aged: bool,
    /// Dropping it stops the processes and removes their data.
    _servers: Box<dyn Any>,
}

impl Store {
    /// Starts this build, or the `old` one.
    pub async fn holdfast(old: Option<PathBuf>, mut options: Options, is_coded: bool) -> Measured<Self> {
        let label = format!("{}{}", if old.is_some() { "old " } else { "" }, if is_coded { "coded" } else { "copies" });
        let column = Column { name: format!("Holdfast, {label}"), label, is_peer: false, is_coded };
        options.env.extend(is_coded.then(|| ("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned())));
        let cluster = match old {
            Some(program) => Cluster::start_of(program, options).await?,
            None => Cluster::start_with(options).await?,
        };
        if is_coded {
            cluster.turn_erasure_on("2+1", CHANGE_WITHIN).await?;
        }
        let coded = cluster.nodes().filter(|_| is_coded).map(|node| node.data.clone()).collect();
        let subject = Subject::of(&cluster, LARGEST);
        Self { column, subject, coded, filled: Vec::new(), is_aged: false, _servers: Box::new(cluster) }.ready().await
    }

    pub async fn peer(site: Site) -> Measured<Self> {
        let label = site.name.split(' ').next().unwrap_or_default().to_owned();
        let column = Column { name: site.name.clone(), label, is_peer: true, is_coded: false };
        let subject = site.subject(LARGEST);
        Self { column, subject, coded: Vec::new(), filled: Vec::new(), is_aged: false, _servers: Box::new(site) }
            .ready()
            .await
    }

    /// Waits until concurrent writes succeed through every gateway.
    async fn ready(mut self) -> Measured<Self> {
        let span = Duration::ZERO;
        let case = Case { kind: Kind::Create, size: 2 * BLOCK, clients: 16, objects: 64, span, operations: None };
        let writes = async || {
            let made = self.subject.make_buckets().await;
            self.subject.fill(&case).await.map_err(|error| format!("{error}; creating the bucket: {made:?}"))
        };
        wait::until(&format!("{} to accept writes", self.column.name), CHANGE_WITHIN, writes).await?;
        // New keys start after the ones that are read.
        self.subject.target.first = 10_000;
        self.settle(0).await?;
        Ok(self)
    }

    /// Uploads what `load` reads, unless the store has it.
    pub async fn prepare(&mut self, load: &Load, cli: Option<&AwsCli>) -> Measured<()> {
        match load {
            Load::Requests(case) if case.objects > 0 && !self.filled.contains(&case.size) => {
                let (copies, mut subject) = (self.copies().await, self.subject_of(case));
                subject.fill(case).await?;
                self.filled.push(case.size);
                self.settle(copies).await?;
                subject.run(&Case { span: case.span / 4, ..case.clone() }).await?;
            }
            Load::CliDownload if !self.filled.contains(&FILE_SIZE) => {
                self.turn(&Load::CliUpload, cli).await?;
            }
            _ => {}
        }
        if let Load::Requests(case @ Case { kind: Kind::Mixed, .. }) = load
            && !std::mem::replace(&mut self.is_aged, true)
        {
            let operations = Some(AGING_BYTES / case.size);
            self.subject.run(&Case { kind: Kind::Put, span: AGING_WITHIN, operations, ..case.clone() }).await?;
            self.settle(self.copies().await).await?;
        }
        Ok(())
    }

    /// The objects for [`Kind::Prefixes`] are in 100 directories below a common one.
    fn subject_of(&self, case: &Case) -> Subject {
        let mut target = self.subject.target.clone();
        if case.kind == Kind::Prefixes {
            (target.root, target.directories) = ("tree/", 100);
        }
        Subject { target, pids: self.subject.pids.clone() }
    }

    /// Fails if any request fails or returns wrong bytes.
    pub async fn turn(&mut self, load: &Load, cli: Option<&AwsCli>) -> Measured<Turn> {
        let (copies, disk) = (self.copies().await, std::env::temp_dir());
        rustix::fs::sync();
        self.subject.pids.iter().try_for_each(|&pid| meter::reset_peak(pid))?;
        let (before, device) = (self.subject.usage()?, meter::device_written(&disk));
        let (operations, ops_per_s, uploaded) = match load {
            Load::Requests(case) => {
                let mut subject = self.subject_of(case);
                let row = subject.run(case).await?;
                self.subject.target.first = subject.target.first;
                (row.operations, row.ops_per_s, row.uploaded)
            }
            Load::CliUpload => {
                let took = cli.ok_or("`aws` is missing")?.upload(&self.subject.target).await?;
                self.filled.push(FILE_SIZE);
                (1, 1.0 / took.as_secs_f64(), FILE_SIZE)
            }
            Load::CliDownload => {
                let took = cli.ok_or("`aws` is missing")?.download(&self.subject.target).await?;
                (1, 1.0 / took.as_secs_f64(), 0)
            }
        };
        self.settle(copies).await?;
        let after = self.subject.usage()?;
        let cpu_ms: u64 = before.iter().zip(&after).map(|(from, to)| to.cpu_ms.saturating_sub(from.cpu_ms)).sum();
        Ok(Turn {
            cpu_us_per_op: cpu_ms as f64 * 1e3 / operations.max(1) as f64,
            ops_per_s,
            uploaded,
            written: meter::device_written(&disk).zip(device).map(|(after, before)| after - before),
            peak_memory: after.iter().map(|usage| usage.peak_rss).sum(),
        })
    }

    /// The number of files that are still to be coded.
    async fn copies(&self) -> usize {
        let blobs = erasure::list(self.coded.clone()).await;
        blobs.iter().flatten().filter(|blob| !blob.is_fragment && blob.len > BLOCK).count()
    }

    /// Waits until at most `copies` files are left to code, the store is quiet and its writes are on the disk. Its
    /// background work thus counts for it, and does not disturb the next store.
    async fn settle(&self, copies: usize) -> Measured<()> {
        let is_coded = async || match self.copies().await {
            left if left <= copies => Ok(()),
            left => Err(format!("{left} copies are left")),
        };
        wait::until("new objects to be coded", CODED_WITHIN, is_coded).await?;
        let cpu_us = || self.subject.usage().map(|all| all.iter().map(|usage| usage.cpu_us).sum::<u64>());
        let began = Instant::now();
        while began.elapsed() < QUIET_WITHIN {
            let before = cpu_us()?;
            tokio::time::sleep(QUIET_FOR).await;
            if Duration::from_micros(cpu_us()?.saturating_sub(before)) < QUIET_FOR / 10 {
                break;
            }
        }
        rustix::fs::sync();
        Ok(())
    }
}
