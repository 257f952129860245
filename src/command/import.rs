//! `holdfast import`

use std::process::ExitCode;

use aws_sdk_s3::config::Credentials;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{CommandResult, failed, misused, on_two_threads, print};
use crate::cli::{Flags, ImportArguments};
use crate::config::ImportConfig;
use crate::import::{Import, Imported, RESPONSE_TIMEOUT};
use crate::{AnyError, sdk, settings};

/// Copies the objects of another S3 here.
pub fn run(asked: ImportArguments, json: bool, flags: Flags) -> CommandResult {
    let import = prepare(asked, flags).map_err(misused)?;
    on_two_threads(async {
        let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let mut asked = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        let stopping = async {
            asked().await;
            import.stop.cancel();
            eprintln!("import: ending, and taking open uploads back; once more ends it at once");
            asked().await;
        };
        let imported = tokio::select! {
            imported = import.run() => imported.map_err(failed)?,
            () = stopping => return Err(failed("ended at once: uploads that were open here are open still")),
        };
        print(json, &imported, Imported::text);
        if imported.whole() {
            return Ok(ExitCode::SUCCESS);
        }
        if imported.interrupted {
            return Err(failed("interrupted: the same command goes on from here"));
        }
        let missing: u64 = imported.buckets.values().map(|counts| counts.failed).sum();
        Err(failed(format!("{missing} objects were not copied; the same command tries them again")))
    })
}

fn prepare(asked: ImportArguments, flags: Flags) -> Result<Import, AnyError> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let ImportConfig { key, region, ca } = ImportConfig::new(&settings(flags)?, &crate::read)?;
    let attempt_within = Some(RESPONSE_TIMEOUT);
    let from = sdk::S3Endpoint { ca: ca.clone(), attempt_within, ..sdk::S3Endpoint::of(Some(asked.from), &variable)? };
    let keys = Credentials::new(key.access, key.secret.reveal(), None, None, "configuration");
    let to = sdk::S3Endpoint { endpoint: Some(asked.to), region: Some(region), keys, ca, attempt_within };
    let ImportArguments { buckets, prefix, jobs, overwrite, dry_run, .. } = asked;
    let stop = CancellationToken::new();
    Ok(Import { from: from.client(), to: to.client(), buckets, prefix, jobs, overwrite, dry_run, stop })
}
