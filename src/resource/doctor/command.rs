//! `holdfast doctor`.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use holdfast_replica::file::RealFiles;
use holdfast_wire::seam::Seams;

use super::CheckStatus;
use crate::command::flags::RoleArgs;
use crate::command::output::OutputArgs;
use crate::command::{CommandResult, FAILED, Program, Run, examples, on_one_thread, usage_error};
use crate::config::Config;
use crate::host;

/// Check this machine's disk, clock, DNS, ports, certificates, LDAP, KMS and limits
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast doctor --role server --data /var/lib/holdfast"]))]
pub struct DoctorCommand {
    #[command(flatten)]
    of: RoleArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl Run for DoctorCommand {
    fn run(self, _: &Program) -> CommandResult {
        let settings = self.of.flags.load().map_err(usage_error)?;
        let config = Config::new(self.of.role, &settings, &host::read).map_err(usage_error)?;
        let seams = Seams::real();
        on_one_thread(async {
            let checks = super::examine(&config, Arc::new(RealFiles), seams.net.clone(), seams.clock.clone()).await;
            self.output.write(&checks, |checks| super::text(checks))?;
            let any_failed = checks.iter().any(|check| check.status == CheckStatus::Fail);
            Ok(if any_failed { ExitCode::from(FAILED) } else { ExitCode::SUCCESS })
        })
    }
}
