//! The progress lines and the report of `holdfast migrate`.

use std::time::Duration;

use holdfast_wire::migration::MigrationStage;

use super::MigrationView;

pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time between progress lines within one stage.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// A migration takes hours, so the command must survive an election or a restart of the node that it polls.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// What other stores accept from applications, and a cluster only with a setting.
pub const CLIENT_SETTINGS: &str = "If applications sign for another region than this cluster's, set other-regions.\n\
                                   If they presign URLs with Signature Version 2, as Quay does, set signature-v2.";

pub fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

pub fn progress(view: &MigrationView) -> String {
    let mut line = format!("{} from {}: {}", view.bucket, view.from, view.stage);
    if view.keys > 0 {
        line += &format!(", {} keys, {} versions, {}", view.keys, view.versions, mebibytes(view.bytes));
    }
    line + &view.waiting.as_ref().map(|why| format!(" (waiting: {why})")).unwrap_or_default()
}

/// The lines that follow the progress line in a report.
pub fn findings(view: &MigrationView) -> Vec<String> {
    let mut lines = Vec::new();
    for (keys, title) in [(&view.differences, "missing or different"), (&view.changes, "changed in this cluster")] {
        lines.extend((keys.count > 0).then(|| format!("{title}: {}", keys.count)));
        lines.extend(keys.named.iter().map(|(key, what)| format!("  \"{key}\": {what}")));
        lines.extend(
            (keys.count > keys.named.len() as u64).then(|| "  … see the gateway logs for the full list".to_owned()),
        );
    }
    lines.extend((view.accepted > 0).then(|| format!("differences accepted: {}", view.accepted)));
    lines.extend(view.refusal.iter().map(|why| format!("refused: {why}")));
    lines.extend(view.notes.iter().map(|note| format!("note: {note}")));
    lines
}

pub fn report(view: &MigrationView) -> String {
    let mut lines = vec![progress(view)];
    lines.extend(findings(view));
    if view.working || view.is_complete() {
        lines.push(CLIENT_SETTINGS.to_owned());
    }
    if view.is_complete() {
        lines.push(format!(
            "Everything is here. Run `holdfast migrate finish {}` to complete the migration.",
            view.bucket
        ));
    }
    lines.join("\n") + "\n"
}

/// The reason why the command has not achieved its goal, if any.
pub fn failure(aborting: bool, view: &MigrationView) -> Option<String> {
    let is = |stage: MigrationStage| view.stage == stage.as_str();
    let refusal = || view.refusal.clone().unwrap_or_else(|| format!("the migration is {}", view.stage));
    match (aborting, view.differences.count) {
        (true, _) => (!is(MigrationStage::Aborted)).then(refusal),
        _ if is(MigrationStage::Aborted) => Some(format!("the bucket stays in the remote: {}", refusal())),
        (_, 0) => None,
        (_, count) => Some(format!(
            "{count} keys are missing or different: fix them and run this command again, or list them in \
             `finish --accept FILE`"
        )),
    }
}
