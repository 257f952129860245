//! `holdfast replicate start`, `stop` and `allow`.

use std::collections::BTreeMap;

use holdfast_gateway_iam::root_only::RELEASED_SID;
use holdfast_wire::replication::SiteRole;

use super::batch::{ReplicateReport, statuses};
use crate::admin::client::AdminClient;
use crate::cluster::status::replication::NamedDifference;
use crate::command::api::encode;
use crate::command::confirm::confirm;
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, failed};
use crate::resource::replication::start::{OverwriteList, StartReplicationRequest, StartedReplication};
use crate::resource::replication::{AllowPartnerRequest, AllowedPartner, StopReplicationRequest};

/// The number of objects that the text output lists of those that are only copied or superseded.
const LISTED_MAX: usize = 100;

/// What starting does at the destination, by key. A standby can have several entries for one key.
#[derive(Default)]
struct StartPreview {
    destroyed: BTreeMap<String, Vec<String>>,
    superseded: BTreeMap<String, Vec<String>>,
    missing: BTreeMap<String, Vec<String>>,
    newest_ms: Option<u64>,
}

pub struct StartOptions {
    pub to: Option<String>,
    pub yes: bool,
    /// Whether a question may wait for the terminal, which would stall the work on other buckets.
    pub may_ask: bool,
}

pub async fn start(
    client: &AdminClient,
    report: &mut ReplicateReport,
    options: &StartOptions,
) -> Result<(), CommandError> {
    let status = statuses(client, Some(&report.bucket)).await?.pop();
    let has_role = |role: SiteRole| status.as_ref().is_some_and(|status| status.role == role.as_str());
    let is_suspended = has_role(SiteRole::Suspended);
    // A source parks the changes that would destroy something newer.
    let may_be_held = has_role(SiteRole::Source) && status.as_ref().is_some_and(|status| status.parked != Some(0));
    let mut request = StartReplicationRequest { to: options.to.clone(), ..StartReplicationRequest::default() };
    if status.is_none() || is_suspended || may_be_held {
        let preview = preview(client, report, options.to.as_deref()).await?;
        let must_ask = is_suspended || !preview.destroyed.is_empty();
        if must_ask {
            describe(report, &preview);
            if !options.yes && options.may_ask {
                Stdout.lines(&std::mem::take(&mut report.text));
            }
            if !(options.yes || options.may_ask && confirm("Make these changes at the destination?")) {
                return Err(failed(match is_suspended {
                    true => "replication stays suspended after the restore or salvage; resume it with --yes",
                    false => {
                        "nothing was changed; first copy what you need of the listed objects, then confirm with --yes"
                    }
                }));
            }
        }
        (request.resume, request.named_until_ms) = (true, preview.newest_ms);
    }
    let started: StartedReplication = client.request(&report.path("start"), &request).await?;
    let to = format!("{}{}", if started.standby { "the standby " } else { "" }, started.to);
    report.say(match started.already {
        true => format!("The bucket already replicates to {to}."),
        false => format!("Replicating to {to}. `holdfast replicate status` shows when the first pass has ended."),
    });
    report.warn(&started.warnings);
    report.attach("replication", &started);
    Ok(())
}

async fn preview(
    client: &AdminClient,
    report: &ReplicateReport,
    to: Option<&str>,
) -> Result<StartPreview, CommandError> {
    let (mut preview, mut compared, mut after) = (StartPreview::default(), 0, None);
    let mut throttle = ReportThrottle::default();
    loop {
        let parameters = [("to", to), ("after", after.as_deref())];
        let query: Vec<_> =
            parameters.iter().filter_map(|(name, value)| Some(format!("{name}={}", encode((*value)?)))).collect();
        let page: OverwriteList = client.get(&format!("{}?{}", report.path("overwrites"), query.join("&"))).await?;
        let lists = [
            (&mut preview.destroyed, page.objects),
            (&mut preview.superseded, page.superseded),
            (&mut preview.missing, page.missing),
        ];
        for (known, found) in lists {
            for NamedDifference { key, what } in found {
                let effects = known.entry(key).or_default();
                if effects.last() != Some(&what) {
                    effects.push(what);
                }
            }
        }
        (compared, preview.newest_ms) = (compared + page.compared, preview.newest_ms.max(page.newest_ms));
        after = page.next;
        if after.is_none() {
            return Ok(preview);
        }
        let progress = format!("{}: compared {compared} keys with the destination", report.bucket);
        if throttle.is_due(&progress) {
            Stderr.line(progress);
        }
    }
}

/// Whatever may be destroyed is listed in full, because the confirmation covers all of it.
fn describe(report: &mut ReplicateReport, preview: &StartPreview) {
    for (member, heading, keys, listed_max) in [
        ("overwrites", "that are overwritten or deleted, although they may be newer", &preview.destroyed, usize::MAX),
        ("superseded", "that are older copies from this bucket, and are replaced", &preview.superseded, LISTED_MAX),
        ("missing", "that are missing, and are copied or brought back", &preview.missing, LISTED_MAX),
    ] {
        let name =
            |(key, effects): (&String, &Vec<String>)| NamedDifference { key: key.clone(), what: effects.join("; ") };
        let objects: Vec<_> = keys.iter().map(name).collect();
        report.say(format!("Objects at the destination {heading}: {}", objects.len()));
        for object in objects.iter().take(listed_max) {
            report.say(format!("  {}: {}", object.key, object.what));
        }
        if objects.len() > listed_max {
            report.say("  … --json lists all of them");
        }
        report.attach(member, &objects);
    }
}

pub async fn stop(
    client: &AdminClient,
    report: &mut ReplicateReport,
    force: bool,
    yes: bool,
) -> Result<(), CommandError> {
    let Some(status) = statuses(client, Some(&report.bucket)).await?.pop() else {
        report.say("The bucket is not replicated.");
        return Ok(());
    };
    let other = format!("{}/{}", status.remote, status.destination);
    let effect = format!("Stopping ends the replication with {other}, and what has not arrived yet is never sent");
    if !yes && !confirm(&format!("{effect}.\nStop replicating bucket {}?", report.bucket)) {
        return Err(failed(format!("nothing was stopped. {effect}; confirm it with --yes")));
    }
    client.post(&report.path("stop"), &StopReplicationRequest { force }).await?;
    report.say(format!("Stopped the replication with {other}. Both buckets keep their objects."));
    if status.with_site && status.role == SiteRole::Fenced.as_str() {
        report.say(format!(
            "Only the root key has access to this copy until you replace its policy, or remove the statement \
             {RELEASED_SID} from it. Its other statements and its ACLs may be outdated."
        ));
    }
    Ok(())
}

pub async fn allow(client: &AdminClient, report: &mut ReplicateReport, key: &str) -> Result<(), CommandError> {
    let request = AllowPartnerRequest { key: key.to_owned() };
    let allowed: AllowedPartner = client.request(&report.path("allow"), &request).await?;
    report.say(format!("The other site may now call this bucket only with the access key {key}."));
    allowed.warning.iter().for_each(|warning| report.say(format!("Warning: {warning}")));
    report.attach("allowed", &allowed);
    Ok(())
}
