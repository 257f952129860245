//! `holdfast migrate`: gives an order, tells how far it is, and ends with the report. The move goes on without it.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use holdfast_wire::id::BucketName;
use holdfast_wire::moving::MigrationStage;
use tokio::time::{Instant, sleep};

use super::client::{AdminClient, ClientError};
use super::{CommandError, CommandResult, admin, failed, misused, on_one_thread, print};
use crate::access::moving::{AbortMigrationRequest, FinishMigrationRequest, MigrationView};
use crate::cli::migrate::{Migrate, MigrateAction};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Between lines of progress within one stage.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// A move takes hours: the watching outlasts an election, or a restart of the node that is asked.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest file of exceptions; the admin API takes 64 KiB.
const ACCEPT_MAX: usize = 32 << 10;

/// Does what is asked.
pub fn run(Migrate { bucket, action, wait, json, flags }: Migrate) -> CommandResult {
    let client = admin(flags)?;
    let path = format!("/v1/buckets/{}/move", bucket.parse::<BucketName>().map_err(misused)?);
    on_one_thread(async {
        let answer = match &action {
            MigrateAction::Status => client.get(&path).await,
            MigrateAction::Begin(wish) => client.ask(&path, wish).await,
            MigrateAction::Finish(file) => {
                let accept = file.as_deref().map(exceptions).transpose()?.unwrap_or_default();
                client.ask(&format!("{path}/finish"), &FinishMigrationRequest { accept }).await
            }
            MigrateAction::Abort(accept) => {
                client.ask(&format!("{path}/abort"), &AbortMigrationRequest { accept: *accept }).await
            }
        };
        let mut view = answer.map_err(failed)?;
        if wait {
            view = watch(&client, &path, &action, view)
                .await
                .map_err(|error| failed(format!("{error}; the move goes on")))?;
        }
        print(json, &view, report);
        shortfall(&action, &view).filter(|_| wait).map_or(Ok(ExitCode::SUCCESS), |why| Err(failed(why)))
    })
}

fn exceptions(path: &Path) -> Result<Vec<String>, CommandError> {
    let wrong = |why: &dyn std::fmt::Display| misused(format!("{}: {why}", path.display()));
    let bytes =
        crate::read(path).and_then(|bytes| bytes.ok_or_else(crate::no_such_file)).map_err(|error| wrong(&error))?;
    if bytes.len() > ACCEPT_MAX {
        return Err(wrong(&"longer than 32 KiB: write PREFIX* for many keys"));
    }
    let text = String::from_utf8(bytes).map_err(|error| wrong(&error))?;
    Ok(text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

async fn watch(
    client: &AdminClient,
    path: &str,
    action: &MigrateAction,
    mut view: MigrationView,
) -> Result<MigrationView, ClientError> {
    let (mut stage, mut told, mut heard) = (String::new(), Instant::now(), Instant::now());
    // After an abort that was refused the copy goes on.
    while view.working && !(matches!(action, MigrateAction::Abort(_)) && view.refusal.is_some()) {
        if view.stage != stage || told.elapsed() > REPORT_INTERVAL {
            eprintln!("{}", progress(&view));
            (stage, told) = (view.stage.clone(), Instant::now());
        }
        sleep(POLL_INTERVAL).await;
        match client.get(path).await {
            Ok(now) => (view, heard) = (now, Instant::now()),
            Err(error) if heard.elapsed() > SILENCE_TIMEOUT => return Err(error),
            Err(_) => {}
        }
    }
    Ok(view)
}

fn progress(view: &MigrationView) -> String {
    let mut line = format!("{} from {}: {}", view.bucket, view.from, view.stage);
    if view.keys > 0 {
        line += &format!(
            ", {} keys, {} versions, {:.1} MiB",
            view.keys,
            view.versions,
            view.bytes as f64 / f64::from(1 << 20)
        );
    }
    line + &view.waiting.as_ref().map(|why| format!(" (waiting: {why})")).unwrap_or_default()
}

fn report(view: &MigrationView) -> String {
    let mut lines = vec![progress(view)];
    for (keys, title) in [(&view.differences, "missing or different"), (&view.changes, "changed here")] {
        lines.extend((keys.count > 0).then(|| format!("{title}: {}", keys.count)));
        lines.extend(keys.named.iter().map(|(key, what)| format!("  {key:?}: {what}")));
        lines.extend((keys.count > keys.named.len() as u64).then(|| "  … the gateways' logs name all".to_owned()));
    }
    lines.extend((view.accepted > 0).then(|| format!("differences accepted: {}", view.accepted)));
    lines.extend(view.refusal.iter().map(|why| format!("refused: {why}")));
    lines.extend(view.notes.iter().map(|note| format!("note: {note}")));
    if view.stage == MigrationStage::Compared.as_str() && view.differences.count == 0 {
        lines.push(format!("Everything is here. `holdfast migrate finish {}` ends the move.", view.bucket));
    }
    lines.join("\n") + "\n"
}

/// Why the order has not come to what it was given for.
fn shortfall(action: &MigrateAction, view: &MigrationView) -> Option<String> {
    let is = |stage: MigrationStage| view.stage == stage.as_str();
    let refusal = || view.refusal.clone().unwrap_or_else(|| format!("the move is {}", view.stage));
    match (action, view.differences.count) {
        (MigrateAction::Abort(_), _) => (!is(MigrationStage::Aborted)).then(refusal),
        _ if is(MigrationStage::Aborted) => Some(format!("the bucket stays elsewhere: {}", refusal())),
        (_, 0) => None,
        (_, count) => Some(format!(
            "{count} keys are missing or differ: see to them and repeat this, or name them in `finish --accept FILE`"
        )),
    }
}
