//! One running store, and the measurement of its turns.

use std::any::Any;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::Plan;
use super::aws::{AwsCli, Remote, Transfer};
use super::own::OwnStore;
use super::setup::{Contender, Security};
use super::table::Column;
use super::workload::{BLOCK, Load, Section};
use crate::bench::load::{Case, Kind};
use crate::bench::subject::Subject;
use crate::bench::{Measured, erasure, meter};
use crate::cluster::{CHANGE_WITHIN, binary};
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
/// The size of the objects that show that a store accepts writes. They are large enough to be coded.
const PROBE_SIZE: u64 = 2 * BLOCK;

/// What a store did in one turn, and what that cost until its background work had ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turn {
    pub cpu_us_per_op: f64,
    /// As the clients see it, without background work.
    pub ops_per_s: f64,
    /// Bytes of objects that the clients sent.
    pub uploaded: u64,
    /// Bytes of objects that the clients sent or received, if every operation moves one object or part.
    pub moved: u64,
    /// Bytes that any process sent over loopback, including the clients.
    pub sent: u64,
    /// TCP connections that any process opened, including the clients.
    pub connections: u64,
    /// Bytes that any process wrote to the disk.
    pub written: Option<u64>,
    /// The sum of the peaks of all processes, in bytes.
    pub peak_memory: u64,
}

pub struct Store {
    pub name: String,
    subject: Subject,
    /// The CA bundle, if the store uses TLS.
    ca: Option<String>,
    /// The data directories, if the store is to keep fragments.
    coded: Vec<PathBuf>,
    /// The object sizes that have been preloaded.
    filled: Vec<u64>,
    /// The rounds whose file `aws s3 cp` has uploaded.
    uploaded_rounds: Vec<usize>,
    /// Whether it has taken [`AGING_BYTES`].
    is_aged: bool,
    /// Dropping it stops the processes and removes their data.
    _servers: Box<dyn Any>,
}

impl Store {
    pub async fn start(plan: &Plan, section: &Section, column: &Column, security: Security<'_>) -> Measured<Self> {
        let largest = section.largest().max(PROBE_SIZE);
        let mut store = match column.contender {
            Contender::Holdfast { is_old, is_coded } => {
                let program = plan.old.clone().filter(|_| is_old).map_or_else(binary::find, Ok)?;
                let layout = section.setup.layout();
                let own = OwnStore::start(program, plan.options.clone(), layout, is_coded, security).await?;
                let coded = if is_coded { own.data_directories() } else { Vec::new() };
                Self { coded, ..Self::new(column, own.subject(largest), security, Box::new(own)) }
            }
            Contender::Peer(peer) => {
                let site = peer.start(&column.name, security).await?;
                Self::new(column, site.subject(largest), security, Box::new(site))
            }
        };

        store.until_writable().await?;
        if let Some(user) = security.user {
            store.subject.target.keys = user.keys.clone();
            store.until_writable().await?;
        }
        // New keys start after the ones that are read.
        store.subject.target.first = 10_000;
        store.settle(0).await?;
        Ok(store)
    }

    fn new(column: &Column, mut subject: Subject, security: Security<'_>, servers: Box<dyn Any>) -> Self {
        subject.target.net = security.net();
        Self {
            name: column.name.clone(),
            subject,
            ca: security.certificate.map(|certificate| certificate.ca.clone()),
            coded: Vec::new(),
            filled: Vec::new(),
            uploaded_rounds: Vec::new(),
            is_aged: false,
            _servers: servers,
        }
    }

    /// Waits until concurrent writes succeed through every gateway.
    async fn until_writable(&self) -> Measured<()> {
        let span = Duration::ZERO;
        let case = Case { kind: Kind::Create, size: PROBE_SIZE, clients: 16, objects: 64, span, operations: None };
        let writes = async || {
            let made = self.subject.make_buckets().await;
            self.subject.fill(&case).await.map_err(|error| format!("{error}; creating the bucket: {made:?}"))
        };
        wait::until(&format!("{} to accept writes", self.name), CHANGE_WITHIN, writes).await?;
        Ok(())
    }

    /// Uploads what `load` reads in this round, unless the store has it.
    pub async fn prepare(&mut self, load: &Load, round: usize, cli: Option<&AwsCli>) -> Measured<()> {
        match load {
            Load::Requests(case) if case.objects > 0 && !self.filled.contains(&case.size) => {
                let (copies, mut subject) = (self.copies().await, self.subject_of(case));
                subject.fill(case).await?;
                self.filled.push(case.size);
                self.settle(copies).await?;
                subject.run(&Case { span: case.span / 4, ..case.clone() }).await?;
            }
            Load::Cli(transfer) => {
                cli.ok_or("`aws` is missing")?.prepare(transfer.size)?;
                if !transfer.is_upload && !self.uploaded_rounds.contains(&round) {
                    self.turn(&Load::Cli(Transfer { is_upload: true, ..*transfer }), round, cli).await?;
                }
            }
            Load::Requests(_) => {}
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
    pub async fn turn(&mut self, load: &Load, round: usize, cli: Option<&AwsCli>) -> Measured<Turn> {
        let (copies, disk) = (self.copies().await, std::env::temp_dir());
        rustix::fs::sync();
        self.subject.pids.iter().try_for_each(|&pid| meter::reset_peak(pid))?;
        let (before, device) = (self.subject.usage()?, meter::device_written(&disk));
        let sent = meter::loopback_sent()?;
        let connections = meter::connections_accepted()?;

        let (operations, turn) = match load {
            Load::Requests(case) => {
                let mut subject = self.subject_of(case);
                let row = subject.run(case).await?;
                self.subject.target.first = subject.target.first;
                let moved = row.operations * case.size;
                (row.operations, Turn { ops_per_s: row.ops_per_s, uploaded: row.uploaded, moved, ..Turn::default() })
            }
            Load::Cli(transfer) => {
                let remote = Remote { target: &self.subject.target, ca: self.ca.as_deref(), round };
                let took = cli.ok_or("`aws` is missing")?.copy(*transfer, &remote).await?;
                self.uploaded_rounds.extend(transfer.is_upload.then_some(round));
                let uploaded = if transfer.is_upload { transfer.size } else { 0 };
                (1, Turn { ops_per_s: 1.0 / took.as_secs_f64(), uploaded, moved: transfer.size, ..Turn::default() })
            }
        };
        self.settle(copies).await?;

        let after = self.subject.usage()?;
        let cpu_ms: u64 = before.iter().zip(&after).map(|(from, to)| to.cpu_ms.saturating_sub(from.cpu_ms)).sum();
        Ok(Turn {
            cpu_us_per_op: cpu_ms as f64 * 1e3 / operations.max(1) as f64,
            sent: meter::loopback_sent()? - sent,
            connections: meter::connections_accepted()? - connections,
            written: meter::device_written(&disk).zip(device).map(|(after, before)| after - before),
            peak_memory: after.iter().map(|usage| usage.peak_rss).sum(),
            ..turn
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
