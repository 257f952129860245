//! `holdfast site demote`.

use std::process::ExitCode;

use clap::Args;
use holdfast_gateway_sync::site::keep_name;
use holdfast_wire::id::BucketName;
use serde::{Deserialize, Serialize};

use crate::admin::client::AdminClient;
use crate::command::output::OutputArgs;
use crate::command::table::table;
use crate::command::{CommandResult, failed};
use crate::resource::replication::command::demote::{follow, listing};
use crate::resource::replication::demotion::{DemoteRequest, DemotionKind};
use crate::resource::site::demotion::{
    BucketDemotion, BucketVersion, SettingDifference, SettingPresence, SiteDemotionView,
};

#[derive(Debug, Args)]
pub struct DemoteArgs {
    /// First copy the listed object versions of each bucket, with tags and locks, to the new bucket PREFIX-BUCKET,
    /// which only the root user can use. The listed settings are given up
    #[arg(long, value_name = "PREFIX")]
    keep_in: Option<BucketName>,
    /// Give up the listed versions and settings; refused if a version has a legal hold or an active retention
    #[arg(long, conflicts_with = "keep_in")]
    accept: bool,
}

/// What the command has found. It is printed even if the command then fails.
#[derive(Serialize, Deserialize)]
struct DemotionReport {
    versions: Vec<BucketVersion>,
    demotion: Option<SiteDemotionView>,
}

impl DemoteArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let request = DemoteRequest { keep_in: self.keep_in.map(|name| name.to_string()), accept: self.accept };
        let mut versions: Vec<BucketVersion> = Vec::new();
        let result = follow::<_, SiteDemotionView>(client, "/v1/site/demote", "site", &request, &mut versions).await;
        // After a broken connection the site may have rejoined, and then this list cannot be made again.
        versions.sort_by(|a, b| a.bucket.cmp(&b.bucket));
        let report = DemotionReport { versions, demotion: result.as_ref().ok().cloned() };
        output.write(&report, |report| text(report, request.keep_in.as_deref()))?;
        refusal(&result?).map_or(Ok(ExitCode::SUCCESS), |refusal| Err(failed(refusal)))
    }
}

fn text(DemotionReport { versions, demotion }: &DemotionReport, keep_in: Option<&str>) -> String {
    let mut text = String::new();
    for all in versions.chunk_by(|a, b| a.bucket == b.bucket) {
        let (bucket, table) = (&all[0].bucket, listing(all.iter().map(|it| &it.version)));
        text += &format!("Versions and delete markers of bucket {bucket} that differ: {}\n{table}\n", all.len());
    }
    let Some(view) = demotion else { return text };
    if !view.differences.is_empty() {
        let table = table(["KIND", "NAME", "DIFFERENCE"], view.differences.iter().map(row));
        text += &format!("Identities and buckets that differ: {}\n{table}\n", view.differences.len());
    }
    for warning in &view.warnings {
        text += &format!("Warning: {warning}.\n");
    }
    text + &conclusion(view, keep_in)
}

fn row(SettingDifference { kind, name, difference }: &SettingDifference) -> Vec<String> {
    let how = match (difference, kind == "bucket") {
        (SettingPresence::OnlyHere, true) => "only at this site; unless it is empty, it is kept for the root user",
        (SettingPresence::OnlyHere, false) => "only at this site; rejoining removes it",
        (SettingPresence::OnlyThere, true) => "only at the primary; rejoining creates it",
        (SettingPresence::OnlyThere, false) => "only at the primary; if it was removed here, remove it there too",
        (SettingPresence::Differs, _) => "settings differ; rejoining takes the primary's",
        (SettingPresence::Unrelated, true) => {
            "another one has this name at the primary; unless this one is empty, it is kept for the root user, and \
             blocks a failback until you release it with `replicate stop --force` and delete it"
        }
        (SettingPresence::Unrelated, false) => "another one has this name at the primary",
    };
    vec![kind.clone(), name.clone(), how.to_owned()]
}

fn conclusion(view: &SiteDemotionView, keep_in: Option<&str>) -> String {
    let mut text = String::new();
    match view.outcome {
        DemotionKind::Diverged => {}
        DemotionKind::AlreadyStandby => text += "This site is already a standby.\n",
        DemotionKind::Switched => {
            text += &format!(
                "Demoted to standby in {:.1} s. The other site has every replicated write and setting.\nNeither site \
                 takes writes until you run `holdfast site promote` at the other site.\n",
                view.paused_ms.unwrap_or(0) as f64 / 1000.0
            );
        }
        DemotionKind::Rejoined => {
            let kept: Vec<_> = view.buckets.iter().filter(|it| it.demotion.kept > 0).collect();
            for BucketDemotion { bucket, demotion } in &kept {
                let (name, count) = (keep_name(keep_in.unwrap_or_default(), bucket), demotion.kept);
                text += &format!("Object versions kept in bucket {name}: {count}\n");
            }
            text += match (kept.is_empty(), view.buckets.is_empty() && view.differences.is_empty()) {
                (false, _) => {
                    "Kept versions are not replicated, and only the root user can read them until you replace the \
                     policy of their bucket.\n"
                }
                (true, true) => "The other site has everything that this site has.\n",
                (true, false) => "The listed differences are given up.\n",
            };
            text += "Rejoined as the standby. `holdfast site status` shows when this site is complete.\n";
        }
    }
    text
}

/// Why the site stays fenced.
fn refusal(view: &SiteDemotionView) -> Option<String> {
    let is_locked = view.buckets.iter().any(|it| it.demotion.locked > 0);
    let next = match (view.buckets.is_empty(), is_locked) {
        (true, _) => "--accept to take the primary's settings",
        (false, true) => "--keep-in PREFIX to copy the versions and their locks",
        (false, false) => "--keep-in PREFIX to copy the versions, or with --accept to give them up",
    };
    (view.outcome == DemotionKind::Diverged).then(|| {
        format!(
            "the site stays fenced, because the sites differ as listed. Repeat at the primary the changes that you \
             need, and run the command again with {next}"
        )
    })
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_sync::replication::control::{Demotion, DemotionOutcome};

    use super::*;
    use crate::resource::replication::demotion::DemotionView;

    #[test]
    fn a_lost_revocation_is_named_and_locked_versions_cannot_be_accepted() {
        let (kind, name) = ("key".to_owned(), "AKIA1".to_owned());
        let differences = vec![SettingDifference { kind, name, difference: SettingPresence::OnlyThere }];
        let outcome = DemotionKind::Diverged;
        let mut view =
            SiteDemotionView { outcome, paused_ms: None, differences, buckets: Vec::new(), warnings: Vec::new() };
        let printed = text(&DemotionReport { versions: Vec::new(), demotion: Some(view.clone()) }, None);
        assert!(printed.contains("AKIA1") && printed.contains("remove it there too"), "{printed}");
        assert!(refusal(&view).unwrap().contains("--accept"));
        let demotion = DemotionView { locked: 1, ..Demotion::from(DemotionOutcome::Diverged).into() };
        view.buckets.push(BucketDemotion { bucket: "photos".to_owned(), demotion });
        assert!(!refusal(&view).unwrap().contains("--accept"));
        assert_eq!(refusal(&SiteDemotionView { outcome: DemotionKind::Rejoined, ..view }), None);
    }
}
