//! `holdfast health`.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use holdfast_wire::seam::TcpNet;

use super::HealthProbe;
use crate::command::flags::Flags;
use crate::command::print::Stream::Stdout;
use crate::command::{CommandResult, Program, Run, failed, flags, on_one_thread, usage_error};
use crate::resource::cluster::report::exit_code;
use crate::{config, host};

/// Check whether the process on this machine is ready, for container health checks
#[derive(Debug, Args)]
#[command(args = flags::named(&["config", "ops-listen", "tls-cert", "tls-plain"]))]
pub struct HealthCommand {
    /// Check liveness instead of readiness
    #[arg(long)]
    live: bool,
    /// Check the whole cluster; exits with 0 if ok, 3 if degraded, and 4 if unavailable
    #[arg(long, conflicts_with = "live")]
    cluster: bool,
    #[command(flatten)]
    flags: Flags,
}

impl Run for HealthCommand {
    fn run(self, _: &Program) -> CommandResult {
        let probe = match (self.live, self.cluster) {
            (true, _) => HealthProbe::Live,
            (_, true) => HealthProbe::Cluster,
            _ => HealthProbe::Ready,
        };
        let endpoint = config::ops(&self.flags.load().map_err(usage_error)?).map_err(usage_error)?;
        on_one_thread(async {
            let report = super::query(Arc::new(TcpNet), &host::sources(), &endpoint, probe).await;
            let report = report.map_err(|error| failed(error.to_string()))?;
            if let Some(text) = report.text() {
                Stdout.line(text);
            }
            Ok(if probe == HealthProbe::Cluster { exit_code(report.health) } else { ExitCode::SUCCESS })
        })
    }
}
