//! `holdfast salvage`: reports what one data directory contains, asks for confirmation, and bootstraps a new cluster
//! from it.

use std::fmt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::{
    LostObject, RebuildPreview, Salvage, SalvageError, SurvivingData, SurvivingGroup, format,
};
use holdfast_wire::expiry::PAUSE_NOTICE;
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::seam::Seams;
use indicatif::HumanBytes;
use serde::Serialize;

use crate::command::confirm::confirm;
use crate::command::flags::Flags;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stdout;
use crate::command::{AnyError, CommandError, CommandResult, Program, Run, failed, flags, usage_error};
use crate::config::key::CommandRole;
use crate::config::{Config, node_config};
use crate::data_dir::factor::FactorChange;
use crate::data_dir::index::{self, IndexForks};
use crate::data_dir::lock::DataLock;
use crate::host;
use crate::text::printable;
use crate::tls::{Tls, date};

/// The maximum number of objects that the preview names as text.
const LISTED_MAX: usize = 100;

/// Last resort after permanent loss of quorum: bootstrap a new cluster from one data directory
#[derive(Debug, Args)]
#[command(args = flags::of_role(CommandRole::Replica))]
pub struct SalvageCommand {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Also read shards, blobs and erasure-coded fragments from another node's data or blobs directory (repeatable)
    #[arg(long = "with", value_name = "DIR")]
    others: Vec<PathBuf>,
    /// Continue although erasure-coded objects cannot be rebuilt, and remove those objects
    #[arg(long)]
    lose_coded: bool,
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    output: OutputArgs,
}

impl Run for SalvageCommand {
    fn run(self, _: &Program) -> CommandResult {
        salvage(self).map_err(usage_error)?.map_or(Ok(ExitCode::SUCCESS), Err)
    }
}

/// The contents of the data directory, and the result of the salvage.
#[derive(Debug, Serialize)]
struct SalvageReport {
    /// The id of the old cluster.
    cluster: String,
    nodes: Vec<String>,
    /// The old nodes that are still running. They prevent the salvage.
    running: Vec<String>,
    #[serde(flatten)]
    factor: FactorChange,
    /// The data format of the old cluster.
    former_format: u8,
    /// Says that expiry is paused in the new cluster, and how to resume it.
    notice: &'static str,
    groups: Vec<SalvagedGroup>,
    /// The remotes, which lose their secrets and must be added again.
    remotes: Vec<String>,
    /// The number of blobs that are rebuilt from fragments or copied from the other directories.
    rebuilt_blobs: u64,
    /// The disk space that those copies need.
    needed_bytes: u64,
    /// The disk space that they may use.
    available_bytes: u64,
    /// The number of erasure-coded blobs that cannot be rebuilt.
    lost_coded_blobs: u64,
    /// The objects that are lost with those blobs.
    lost_coded: Vec<LostObjectView>,
    /// Where this node's fragments of those blobs are kept.
    #[serde(skip)]
    lost_fragments: PathBuf,
    /// Why a node would not start with its separate blobs directory.
    blobs_warning: Option<String>,
    /// What cannot be read in the other directories.
    warnings: Vec<String>,
    /// Whether the new cluster was bootstrapped.
    founded: bool,
    /// The objects that are lost although this directory has their metadata.
    lost: Vec<LostObjectView>,
}

impl SalvageReport {
    fn new(remains: SurvivingData, salvage: &Salvage, config: &Config) -> Self {
        let SurvivingData { cluster, nodes, running, replicas, format, groups, remotes, rebuild, warnings } = remains;
        let RebuildPreview { blobs, room, lost_blobs, lost, .. } = rebuild;
        let group = |SurvivingGroup { group, range, copy, source, missing_blobs }: SurvivingGroup| SalvagedGroup {
            id: group.0,
            range: range.map(|range| (format!("{:016x}", range.first), format!("{:016x}", range.last))),
            here: copy.is_some(),
            source: source.map(|path| path.display().to_string()),
            newest_ms: copy.flatten(),
            missing_blobs,
        };
        let groups = groups.into_iter().map(group).collect();
        Self {
            cluster: cluster.to_string(),
            nodes,
            running,
            factor: FactorChange { former_replicas: replicas, replicas: config.replicas },
            former_format: format,
            notice: PAUSE_NOTICE,
            groups,
            remotes,
            rebuilt_blobs: blobs,
            needed_bytes: room.needed,
            available_bytes: room.available,
            lost_coded_blobs: lost_blobs,
            lost_coded: lost.into_iter().map(LostObjectView::from).collect(),
            lost_fragments: salvage.lost_fragments(),
            blobs_warning: salvage.warning().map(str::to_owned),
            warnings,
            founded: false,
            lost: Vec::new(),
        }
    }

    /// Describes what the directory contains and what may be missing.
    fn remains(&self) -> String {
        let mut text = format!("cluster {} of {}\n", self.cluster, self.nodes.join(", "));
        for group in &self.groups {
            let what = match &group.range {
                None => "root group: buckets, users, nodes".to_owned(),
                Some((first, last)) => {
                    format!("shard {}: keys whose hash is in {}…–{}…", group.id, &first[..4], &last[..4])
                }
            };
            let state = match (group.here, group.newest_ms) {
                (false, _) => "NO LOCAL COPY: all of its objects are lost".to_owned(),
                (true, Some(ms)) => format!("present, up to {}", date((ms / 1000) as i64)),
                (true, None) => "present".to_owned(),
            };
            let source = group.source.as_ref().map(|path| format!(", from {path}")).unwrap_or_default();
            text += &format!("  {what}: {state}{source}\n");
            if group.missing_blobs > 0 {
                text += &format!(
                    "    INCOMPLETE: {} blobs are not on this disk, and their objects would be lost. Check \
                     the other nodes first, and add their directories with --with.\n",
                    group.missing_blobs
                );
            }
        }
        if self.rebuilt_blobs > 0 {
            text += &format!(
                "{} blobs are rebuilt or copied from the other directories, which needs {} of disk space ({} \
                 available)\n",
                self.rebuilt_blobs,
                HumanBytes(self.needed_bytes),
                HumanBytes(self.available_bytes)
            );
        }
        if self.lost_coded_blobs > 0 {
            text += &format!("TOO FEW FRAGMENTS: {} erasure-coded blobs cannot be rebuilt\n", self.lost_coded_blobs);
            for lost in self.lost_coded.iter().take(LISTED_MAX) {
                text += &format!("  would be lost: {lost}\n");
            }
            if self.lost_coded.len() > LISTED_MAX {
                text += &format!("  and {} more, which --json lists\n", self.lost_coded.len() - LISTED_MAX);
            }
        }
        text.extend(self.blobs_warning.iter().chain(&self.warnings).map(|warning| format!("Warning: {warning}.\n")));
        text += &self.factor.warning();
        if self.former_format < EXPIRY_PAUSE_FORMAT {
            text += &format!(
                "Warning: the salvage raises the data format from {} to {EXPIRY_PAUSE_FORMAT} to pause expiry. Older \
                 releases cannot run the new cluster's nodes or gateways.\n",
                self.former_format
            );
        }
        text + "Writes that other nodes acknowledged after these times without this node are lost, and cannot be \
         listed.\n"
    }

    /// Describes the result, and the next steps.
    fn outcome(&self, config: &Config) -> String {
        let mut text = String::new();
        for lost in &self.lost {
            text += &format!("lost: {}: its data had not reached this node\n", printable(&lost.to_string()));
        }
        if self.lost_coded_blobs > 0 {
            text += &format!(
                "This node's fragments of the lost objects are kept in {}. Nothing reads or deletes them.\n",
                self.lost_fragments.display()
            );
        }
        if !self.lost.is_empty() || self.groups.iter().any(|group| !group.here) {
            text += "Keep the old directories of the other nodes: they may have the only copies of the lost \
                 objects.\n";
        }
        for remote in &self.remotes {
            text += &format!("remote {remote} is not contacted until you add it again with `holdfast remote add`\n");
        }
        text += &format!("{}\n", self.notice);
        text + &format!(
            "{} is now node {} ({}) of a new cluster: start it first, and then the other nodes on empty \
             directories\n",
            config.data.display(),
            config.name,
            config.peer_address
        )
    }
}

#[derive(Debug, Serialize)]
struct SalvagedGroup {
    id: u32,
    /// The first and last value of its hash range. The root group has none.
    range: Option<(String, String)>,
    /// Whether any of the directories has a copy.
    here: bool,
    /// The `--with` directory that has the newest copy; null if `--data` has it.
    source: Option<String>,
    /// The time of the newest local log entry, in Unix milliseconds.
    newest_ms: Option<u64>,
    /// The number of blobs that its entries refer to but that are not on this disk.
    missing_blobs: u64,
}

#[derive(Debug, Serialize)]
struct LostObjectView {
    bucket: String,
    key: String,
    version: Option<String>,
    upload: bool,
    deleted: bool,
}

impl From<LostObject> for LostObjectView {
    fn from(LostObject { bucket, key, version, upload, deleted }: LostObject) -> Self {
        Self { bucket, key: key.as_str().to_owned(), version, upload, deleted }
    }
}

impl fmt::Display for LostObjectView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.upload, self.deleted) {
            (true, _) => "incomplete upload",
            (_, true) => "deleted object",
            _ => "object",
        };
        write!(f, "{what} {}/{}", self.bucket, self.key)?;
        self.version.as_ref().map_or(Ok(()), |version| write!(f, " version {version}"))
    }
}

/// What is wrong with the `--with` directories. Each supplies whatever can be read of it.
#[derive(Default)]
struct OtherDirectories {
    warnings: Vec<String>,
    /// The error for a data directory whose blob disk was not found, which matters only if blobs are missing.
    without_blobs: Option<SalvageError>,
}

impl OtherDirectories {
    fn add(
        salvage: &mut Salvage,
        paths: &[PathBuf],
        files: &Arc<dyn Files>,
        forks: &IndexForks,
    ) -> Result<Self, SalvageError> {
        let mut found = Self::default();
        for (number, path) in paths.iter().enumerate() {
            match salvage.add_directory(files.clone(), path) {
                Err(error @ SalvageError::BlobsElsewhere { .. }) => found.without_blobs = Some(error),
                added => added?,
            }
            if !path.join("identity").exists() {
                continue;
            }

            let engine = forks.open(number, path, &**files).map_err(AnyError::from);
            if let Err(error) = engine.and_then(|engine| Ok(salvage.add_replicas(files.clone(), path, engine)?)) {
                found.warnings.push(format!("the log and index in {} are left out: {error}", path.display()));
            }
        }
        Ok(found)
    }
}

/// Fails if the directory cannot be read. Otherwise returns the reason why no cluster was bootstrapped, if any.
fn salvage(command: SalvageCommand) -> Result<Option<CommandError>, AnyError> {
    let SalvageCommand { yes, others, lose_coded, flags, output } = command;
    let json = output.is_json();
    let config = Config::new(CommandRole::Replica, &flags.load()?, &host::read)?;
    if !config.data.join("identity").exists() {
        return Err(format!("{} is not a node's data directory", config.data.display()).into());
    }
    let files: Arc<dyn Files> = Arc::new(RealFiles);
    let _lock = DataLock::as_found(&*files, &config.data, config.blobs.as_deref())?;
    format::check(&*files, &config.data, config.release.format)?;
    let certificates = Tls::load(&config.tls, host::sources())?;
    let plain = Seams::real();
    let seams = Seams { net: certificates.peer_net(plain.net.clone()), ..plain };
    let node = node_config(&config);
    let engine = index::open_as_it_is(config.index.as_ref(), config.memory.index, &node, &*seams.random, &files)?;
    let forks = IndexForks::new(&config.data)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let mut salvage = Salvage::open(node, &seams, files.clone(), engine).await?;
        let OtherDirectories { warnings, without_blobs } =
            OtherDirectories::add(&mut salvage, &others, &files, &forks)?;
        let with_warnings = |error: SalvageError| [&warnings[..], &[error.to_string()]].concat().join("; ");
        let preview = salvage.look().await.map_err(with_warnings)?;
        let mut report = SalvageReport::new(preview.clone(), &salvage, &config);
        report.warnings.extend(warnings);
        let show = |report: &SalvageReport| {
            if json {
                Stdout.json(serde_json::to_string_pretty(report).expect("a report is always serializable"));
            }
        };
        if !json {
            Stdout.lines(&report.remains());
        }
        if !report.running.is_empty() {
            show(&report);
            let running = report.running.join(", ");
            let text = format!(
                "still running: {running}. Nothing was changed. If a quorum of nodes can be restarted with \
                 their disks, do that; otherwise stop these nodes first"
            );
            return Ok(Some(failed(text)));
        }
        let loses_blobs = !lose_coded && preview.groups.iter().any(|group| group.missing_blobs > 0);
        if let Some(refusal) = preview.check(lose_coded).err().or(without_blobs.filter(|_| loses_blobs)) {
            show(&report);
            return Ok(Some(failed(format!("{refusal}. Nothing was changed"))));
        }
        if !yes
            && !confirm("Bootstrap a new cluster from this directory? You cannot return to the old cluster afterwards.")
        {
            show(&report);
            return Ok(Some(failed("nothing was changed; use --yes to bootstrap the cluster without confirmation")));
        }
        report.lost = salvage.found(&preview, lose_coded).await?.into_iter().map(LostObjectView::from).collect();
        report.founded = true;
        show(&report);
        if !json {
            Stdout.lines(&report.outcome(&config));
        }
        Ok(None)
    })
}
