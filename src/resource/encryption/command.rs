//! `holdfast encryption`.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use holdfast_gateway_store::encryption::key_name;
use tokio::time::{Instant, sleep_until};

use super::MasterKey;
use super::report::{PassCounts, RewrapReport, status_failure, status_text};
use super::rewrap::{RewrapRequest, RewrapStep};
use super::status::EncryptionStatus;
use crate::admin::client::AdminClient;
use crate::admin::slow_json;
use crate::command::api::{ApiArgs, encode};
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, Program, Run, examples, failed};

/// A rename, an undelete or a new version can move an object behind the cursor, so passes are repeated until one finds
/// nothing to do.
const PASSES_MAX: u32 = 5;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Rotate master keys, and show which ones objects need
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast encryption status",
    "holdfast encryption rewrap reports",
    "holdfast encryption rewrap --all --dry-run",
    "holdfast encryption rewrap reports --from finance --to audit",
]))]
pub struct EncryptionCommand {
    #[command(subcommand)]
    action: EncryptionAction,
    /// Print JSON, like --output json
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum EncryptionAction {
    /// Count objects by master key, and show which keys are missing or no longer needed
    Status {
        /// Count only this bucket
        name: Option<String>,
        /// Also decide on the versions of KMS keys, which waits for the longest kms-cache-ttl of all gateways
        #[arg(long, conflicts_with = "name")]
        wait: bool,
        /// With --wait, also decide on this KMS key if no object uses it
        #[arg(long = "key", value_name = "KEY", requires = "wait")]
        keys: Vec<String>,
    },
    /// Move all objects to the newest master key without copying their data; safe to interrupt and repeat
    Rewrap(RewrapArgs),
}

#[derive(Debug, Args)]
struct RewrapArgs {
    /// Bucket name
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Rewrap every bucket
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// Also give the SSE-KMS objects that name this key the key of --to, which changes who may read them
    #[arg(long, value_name = "KEY", requires = "to")]
    from: Option<String>,
    /// The new key of the objects that --from selects
    #[arg(long, value_name = "KEY", requires = "from")]
    to: Option<String>,
    /// Check that the objects can be rewrapped, without changing them
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for kms-cache-ttl; a recent rotation may then be missed, and no KMS key is reported as unneeded
    #[arg(long)]
    no_wait: bool,
}

impl Run for EncryptionCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { action, json, api } = self;
        api.run(async |api| {
            let output = api.output.or_json(json);
            let failure = match action {
                EncryptionAction::Status { name, wait, keys } => {
                    let status = status(&api.client, name.as_deref(), wait, keys.into_iter().collect()).await?;
                    output.write(&status, status_text)?;
                    let lacks_keys =
                        "keys are missing or wrong (docs/runbooks.md, \"Objects or secrets cannot be decrypted\")";
                    status_failure(&status)
                        .or_else(|| (!status.undecryptable.is_empty()).then(|| lacks_keys.to_owned()))
                }
                EncryptionAction::Rewrap(arguments) => {
                    let report = rewrap(&api.client, arguments, output.is_json()).await?;
                    output.write(&report, RewrapReport::text)?;
                    report.failure()
                }
            };
            failure.map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
        })
    }
}

async fn rewrap(client: &AdminClient, arguments: RewrapArgs, quiet: bool) -> Result<RewrapReport, CommandError> {
    let RewrapArgs { name, all, from, to, dry_run, no_wait } = arguments;
    let mut request = RewrapRequest { bucket: name.filter(|_| !all), from, to, dry_run, cursor: None };
    let mut report = RewrapReport { dry_run, ..RewrapReport::default() };
    let note = |text: String| {
        if !quiet {
            Stderr.line(text);
        }
    };
    let (started, mut cache) = (Instant::now(), Duration::ZERO);
    let mut noted = started;
    for pass in 1..=PASSES_MAX {
        report.last = PassCounts::default();
        let mut from_refused = None;
        loop {
            let mut step: RewrapStep = client.request("/v1/encryption/rewrap", &request).await?;
            request.cursor = step.cursor.take();
            cache = Duration::from_millis(if no_wait { 0 } else { step.cache_ms });
            from_refused = from_refused.or(step.from_refused.take());
            report.add(step);
            if request.cursor.is_none() {
                break;
            }
            if noted.elapsed() >= PROGRESS_INTERVAL {
                note(format!("pass {pass}: {} objects so far, {} current", report.rewrapped, report.last.current));
                noted = Instant::now();
            }
        }
        let is_from = |key: &MasterKey| request.from.as_deref().is_some_and(|id| key_name(id) == Ok(&key.name));
        if let Some(error) =
            from_refused.filter(|_| report.last.failed == 0 && !report.previous_keys.iter().any(is_from))
        {
            return Err(failed(format!("no object names the key of --from, and {error}")));
        }
        if dry_run {
            return Ok(report);
        }
        // The first pass may have used a cached version from before the rotation, and so may any gateway.
        if pass == 1 && !cache.is_zero() {
            note(format!("waiting up to {} s until every gateway uses the newest key versions", cache.as_secs()));
            sleep_until(started + cache).await;
        } else if report.last.unsettled == 0 {
            break;
        }
    }
    let kms_keys = report.previous_keys.iter().filter(|key| key.version.is_some()).map(|key| key.name.clone());
    if !cache.is_zero() {
        note(format!("checking which keys are still needed, which can take another {} s", cache.as_secs() + 10));
    }
    report.status = Some(status(client, None, !no_wait, kms_keys.collect()).await?);
    Ok(report)
}

async fn status(
    client: &AdminClient,
    bucket: Option<&str>,
    wait: bool,
    keys: BTreeSet<String>,
) -> Result<EncryptionStatus, CommandError> {
    let (keys, bucket) = (Vec::from_iter(keys).join(","), bucket.map(|name| format!("&bucket={}", encode(name))));
    let path = format!("/v1/encryption?wait={wait}&keys={}{}", encode(&keys), bucket.unwrap_or_default());
    Ok(slow_json::read(client, client.stream(&path).await?.1).await?)
}
