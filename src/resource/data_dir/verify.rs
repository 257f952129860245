//! `holdfast verify`.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::NodeConfig;
use holdfast_replica::verify::{VerifyReport, verify_with};
use holdfast_wire::seam::Seams;

use crate::command::flags::Flags;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stdout;
use crate::command::{AnyError, CommandResult, FAILED, Program, Run, flags, usage_error};
use crate::config::Config;
use crate::config::key::CommandRole;
use crate::data_dir::index;
use crate::data_dir::lock::DataLock;
use crate::{config, host};

/// Check a stopped node's data directory without repairing it; exits with 1 if it is damaged
#[derive(Debug, Args)]
#[command(args = flags::of_role(CommandRole::Replica))]
pub struct VerifyCommand {
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    output: OutputArgs,
}

impl Run for VerifyCommand {
    fn run(self, _: &Program) -> CommandResult {
        let report = check(self.flags).map_err(usage_error)?;
        print(&report, self.output.is_json());
        Ok(if report.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) })
    }
}

fn check(flags: Flags) -> Result<VerifyReport, AnyError> {
    let settings = flags.load()?;
    let data = settings.get("data").map(config::text).unwrap_or_default();
    let data = std::path::PathBuf::from(data);
    if !data.join("log.salt").exists() {
        return Err(format!("{} is not a node's data directory", data.display()).into());
    }
    let config = Config::new(CommandRole::Replica, &settings, &host::read)?;
    let _lock = DataLock::as_found(&RealFiles, &data, config.blobs.as_deref())?;
    let files: Arc<dyn Files> = Arc::new(RealFiles);
    let node = NodeConfig { name: config.name.clone(), data: data.clone(), ..NodeConfig::default() };
    let seams = Seams::real();
    let engine = index::open_as_it_is(config.index.as_ref(), config.memory.index, &node, &*seams.random, &files)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    Ok(runtime.block_on(verify_with(files, &data, config.blobs.as_deref(), engine, seams.clock)))
}

pub fn print(report: &VerifyReport, json: bool) {
    let VerifyReport { problems, groups, entries, blobs, bytes, orphans, states } = report;
    if json {
        let states = states.iter().map(|state| {
            serde_json::json!({
                "group": state.group.0, "applied": state.applied, "hash": format!("{:016x}", state.hash),
            })
        });
        let states: Vec<_> = states.collect();
        let object = serde_json::json!({
            "sound": problems.is_empty(), "problems": problems, "groups": groups, "entries": entries,
            "blobs": blobs, "bytes": bytes, "orphans": orphans, "states": states,
        });
        Stdout.json(format!("{object:#}"));
        return;
    }
    for problem in problems {
        Stdout.line(problem);
    }
    let verdict = if problems.is_empty() { "intact" } else { "DAMAGED" };
    Stdout.line(format!(
        "{verdict}: {groups} groups, {entries} log entries, {blobs} blobs of {bytes} bytes, {orphans} orphans"
    ));
}
