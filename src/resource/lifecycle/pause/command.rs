//! `holdfast lifecycle pause` and `holdfast lifecycle resume`.

use clap::Args;
use indicatif::HumanBytes;
use serde_json::json;

use super::overdue::{OverdueBucket, OverdueView};
use super::{PAUSE_PATH, PauseReport, RESUME_PATH};
use crate::cluster::status::expiry::{ExpiryState, ExpiryView};
use crate::command::api::ApiConnection;
use crate::command::confirm::confirm;
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::table::table;
use crate::command::{CommandError, CommandResult, failed};
use crate::text::abridged;

/// The exit code for a pause that holds in this cluster, while a primary can still remove objects from it.
const INCOMPLETE: u8 = 3;

pub async fn pause(api: &ApiConnection) -> CommandResult {
    let report: PauseReport = api.client.request(PAUSE_PATH, &json!({})).await?;
    let success = api.output.print(&report, |report| report.expiry.describe() + "\n")?;

    if !report.primary_buckets.is_empty() {
        Stderr.line(format!(
            "warning: the pause does not reach the standby of {}; run `holdfast lifecycle pause` there too",
            abridged(&report.primary_buckets)
        ));
    }
    if !report.standby_buckets.is_empty() {
        let reason = format!(
            "whatever expires at the primary of {} is still removed from this cluster, unless you have run `holdfast \
             lifecycle pause` there too",
            abridged(&report.standby_buckets)
        );
        return Err(CommandError { code: INCOMPLETE, error: reason.into() });
    }
    Ok(success)
}

/// Preview what is overdue after a restore, a salvage or `pause`, and then resume removing it
#[derive(Debug, Args)]
pub struct ResumeArgs {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Only show the preview
    #[arg(long)]
    dry_run: bool,
}

impl ResumeArgs {
    pub async fn run(self, api: &ApiConnection) -> CommandResult {
        match api.client.get::<OverdueView>(RESUME_PATH).await {
            Ok(overdue) if self.dry_run || overdue.expiry.state == ExpiryState::Running => {
                return api.output.print(&overdue, preview);
            }
            Ok(overdue) if api.output.is_json() => Stderr.lines(&preview(&overdue)),
            Ok(overdue) => Stdout.lines(&preview(&overdue)),
            // A cluster that is too slow for the preview may need the space all the more.
            Err(error) if self.yes && !self.dry_run => Stderr.line(format!("warning: the preview has failed: {error}")),
            Err(error) => return Err(error.into()),
        }

        if !self.yes && !confirm("Resume, and remove what is overdue for good?") {
            return Err(failed(
                "nothing was changed. Resuming removes what is overdue for good; confirm it with --yes",
            ));
        }
        let expiry: ExpiryView = api.client.request(RESUME_PATH, &json!({})).await?;
        api.output.print(&OverdueView::empty(expiry), preview)
    }
}

fn preview(overdue: &OverdueView) -> String {
    if overdue.expiry.state == ExpiryState::Running {
        return overdue.expiry.describe() + "\n";
    }

    let mut text = String::new();
    if overdue.buckets.is_empty() {
        text += "Nothing is overdue under a lifecycle rule or in a history.\n";
    } else {
        let columns = ["BUCKET", "OBJECTS", "VERSIONS", "MARKERS", "UPLOADS", "HISTORY OBJECTS", "HISTORY CHANGES"];
        text += &format!("Resuming removes:\n\n{}\n", table(columns, overdue.buckets.iter().map(row)));
        if overdue.buckets.iter().any(|bucket| bucket.partial) {
            text += "A count with + is a lower bound, and the real number may be far higher.\n";
        }
        text += "`holdfast lifecycle dry-run BUCKET` lists the expirations. To keep something, first change the rules or \
                 lengthen the history.\n";
    }

    if overdue.deleted_objects > 0 {
        text += &format!(
            "{} objects ({}) can be undeleted. Resuming purges those older than `undelete-minutes`, and more if space \
             is short.\n",
            overdue.deleted_objects,
            HumanBytes(overdue.deleted_bytes)
        );
    }
    text
}

fn row(overdue: &OverdueBucket) -> Vec<String> {
    let OverdueBucket { bucket, objects, versions, markers, uploads, history_objects, history_changes, partial } =
        overdue;
    let sign = if *partial { "+" } else { "" };
    let counts = [objects, versions, markers, uploads, history_objects, history_changes];

    [bucket.clone()].into_iter().chain(counts.map(|count| format!("{count}{sign}"))).collect()
}
