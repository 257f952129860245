//! `holdfast salvage`: the last resort where a majority is lost for good. Says what one data directory still has, asks, and
//! founds the cluster anew from it.

use std::process::ExitCode;
use std::sync::Arc;

use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::{LostObject, Salvage, SurvivingData, SurvivingGroup, format};
use holdfast_wire::seam::{Net, Seams};
use serde::Serialize;

use super::confirm::confirm;
use super::{CommandError, CommandResult, failed, misused};
use crate::cli::Flags;
use crate::config::Config;
use crate::config::key::CommandRole;
use crate::process::lock::DataLock;
use crate::process::{compose, index};
use crate::tls::{Tls, TlsNet, date};
use crate::{AnyError, settings};

/// What there was, and what became of it.
#[derive(Debug, Serialize)]
struct SalvageReport {
    /// The cluster that is lost.
    cluster: String,
    /// Its nodes.
    nodes: Vec<String>,
    /// Those that still run: nothing is founded while there are any.
    running: Vec<String>,
    groups: Vec<SalvagedGroup>,
    /// Whether the new cluster is founded.
    founded: bool,
    /// What is gone although its group was here.
    lost: Vec<LostObjectView>,
}

#[derive(Debug, Serialize)]
struct SalvagedGroup {
    id: u32,
    /// First and last point of its hash range; none for root.
    range: Option<(String, String)>,
    /// Whether this directory has a copy.
    here: bool,
    /// When the newest entry that is here was written, Unix milliseconds.
    newest_ms: Option<u64>,
    /// How many blobs its entries name that are not on this disk.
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

impl From<SurvivingData> for SalvageReport {
    fn from(remains: SurvivingData) -> Self {
        let SurvivingData { cluster, nodes, running, groups } = remains;
        let group = |SurvivingGroup { group, range, copy, missing_blobs }: SurvivingGroup| SalvagedGroup {
            id: group.0,
            range: range.map(|range| (format!("{:016x}", range.first), format!("{:016x}", range.last))),
            here: copy.is_some(),
            newest_ms: copy.flatten(),
            missing_blobs,
        };
        let groups = groups.into_iter().map(group).collect();
        Self { cluster: cluster.to_string(), nodes, running, groups, founded: false, lost: Vec::new() }
    }
}

impl From<LostObject> for LostObjectView {
    fn from(LostObject { bucket, key, version, upload, deleted }: LostObject) -> Self {
        Self { bucket, key: key.as_str().to_owned(), version, upload, deleted }
    }
}

impl SalvageReport {
    /// What is here and what may be missing.
    fn remains(&self) -> String {
        let mut text = format!("cluster {} of {}\n", self.cluster, self.nodes.join(", "));
        for group in &self.groups {
            let what = match &group.range {
                None => "root: buckets, users, nodes".to_owned(),
                Some((first, last)) => {
                    format!("shard {}: keys whose hash is in {}…–{}…", group.id, &first[..4], &last[..4])
                }
            };
            let state = match (group.here, group.newest_ms) {
                (false, _) => "NO COPY HERE: all of its objects are lost".to_owned(),
                (true, Some(ms)) => format!("here, up to {}", date((ms / 1000) as i64)),
                (true, None) => "here".to_owned(),
            };
            text += &format!("  {what}: {state}\n");
            if group.missing_blobs > 0 {
                text += &format!(
                    "    INCOMPLETE: {} blobs are not on this disk, and their objects would be lost. Check the other nodes first.\n",
                    group.missing_blobs
                );
            }
        }
        text + "What the others had acknowledged after these times without this node is missing, and nobody can name it.\n"
    }

    /// What became of it.
    fn outcome(&self, config: &Config) -> String {
        let mut text = String::new();
        for LostObjectView { bucket, key, version, upload, deleted } in &self.lost {
            let version = version.as_ref().map_or(String::new(), |version| format!(" version {version}"));
            let what = match (upload, deleted) {
                (true, _) => "open upload",
                (_, true) => "deleted object",
                _ => "object",
            };
            text += &format!("lost: {what} {bucket}/{key}{version}: its bytes had not come here\n");
        }
        if !self.lost.is_empty() || self.groups.iter().any(|group| !group.here) {
            text +=
                "Keep the old directories of the other nodes: they may have the only copies of what is lost here.\n";
        }
        text + &format!(
            "{} is node {} ({}) of a new cluster: start it, and then the other nodes on empty directories\n",
            config.data.display(),
            config.name,
            config.peer_address
        )
    }
}

/// Looks, asks and founds. 0: founded; 1: not; 2: the directory cannot be looked at.
pub fn run(flags: Flags, yes: bool, json: bool) -> CommandResult {
    match salvage(flags, yes, json) {
        Ok(None) => Ok(ExitCode::SUCCESS),
        Ok(Some(refused)) => Err(refused),
        Err(error) => Err(misused(error)),
    }
}

/// Why nothing was founded, if the directory could be looked at.
fn salvage(flags: Flags, yes: bool, json: bool) -> Result<Option<CommandError>, AnyError> {
    let config = Config::new(CommandRole::Replica, &settings(flags)?, &crate::read)?;
    if !config.data.join("identity").exists() {
        return Err(format!("{}: no data directory of a node", config.data.display()).into());
    }
    let files: Arc<dyn Files> = Arc::new(RealFiles);
    let _lock = DataLock::take(&*files, &config.data)?;
    format::check(&*files, &config.data, config.release.format)?;
    let certificates = Tls::load(&config.tls, crate::sources())?;
    let plain = Seams::real();
    let net: Arc<dyn Net> = match certificates.dialer() {
        Some(dialer) => Arc::new(TlsNet { inner: plain.net.clone(), dialer }),
        None => plain.net.clone(),
    };
    let seams = Seams { net, ..plain };
    let node = compose::node_config(&config);
    let engine = index::open_as_it_is(config.index.as_ref(), config.memory.index, &node, &*seams.random, &files)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let salvage = Salvage::open(node, &seams, files, engine).await?;
        let mut report = SalvageReport::from(salvage.look().await?);
        let show = |report: &SalvageReport| {
            if json {
                println!("{}", serde_json::to_string_pretty(report).expect("a report is always serializable"));
            }
        };
        if !json {
            print!("{}", report.remains());
        }
        if !report.running.is_empty() {
            show(&report);
            let running = report.running.join(", ");
            let text = format!(
                "still running: {running}. Nothing is changed: if a majority can come back with its disks, bring it back; \
                 otherwise stop these first"
            );
            return Ok(Some(failed(text)));
        }
        if !yes && !confirm("Found a new cluster from this directory? There is no way back to the old one.") {
            show(&report);
            return Ok(Some(failed("nothing is changed; --yes founds the cluster without a question")));
        }
        report.lost = salvage.found().await?.into_iter().map(LostObjectView::from).collect();
        report.founded = true;
        show(&report);
        if !json {
            print!("{}", report.outcome(&config));
        }
        Ok(None)
    })
}
