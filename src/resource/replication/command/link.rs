//! `holdfast replicate start`, `stop` and `allow`.

use holdfast_wire::replication::SiteRole;

use super::batch::{ReplicateReport, statuses};
use crate::admin::client::AdminClient;
use crate::command::api::encode;
use crate::command::confirm::confirm;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, failed};
use crate::resource::replication::start::{OverwriteList, StartReplicationRequest, StartedReplication};
use crate::resource::replication::{AllowPartnerRequest, AllowedPartner, StopReplicationRequest};

/// The number of overwritten objects that the text output lists.
const LISTED_MAX: usize = 100;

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
    let suspended = status.filter(|status| status.role == SiteRole::Suspended.as_str());
    if let Some(status) = &suspended {
        let destination = format!("{}/{}", status.remote, status.destination);
        list_overwrites(client, report, &destination).await?;
        if !options.yes && options.may_ask {
            print!("{}", std::mem::take(&mut report.text));
        }
        if !(options.yes || options.may_ask && confirm(&format!("Resume replication to {destination}?"))) {
            return Err(failed("replication stays suspended after the restore or salvage; resume it with --yes"));
        }
    }
    let request = StartReplicationRequest { to: options.to.clone(), resume: suspended.is_some() };
    let started: StartedReplication = client.request(&report.path("start"), &request).await?;
    let to = format!("{}{}", if started.standby { "the standby " } else { "" }, started.to);
    report.say(match started.already {
        true => format!("The bucket already replicates to {to}."),
        false => format!("Replicating to {to}. `holdfast replicate status` shows when the first pass has ended."),
    });
    report.attach("replication", &started);
    Ok(())
}

async fn list_overwrites(
    client: &AdminClient,
    report: &mut ReplicateReport,
    destination: &str,
) -> Result<(), CommandError> {
    let (mut objects, mut compared, mut query) = (Vec::new(), 0, String::new());
    let mut throttle = ReportThrottle::default();
    loop {
        let page: OverwriteList = client.get(&format!("{}{query}", report.path("overwrites"))).await?;
        objects.extend(page.objects);
        compared += page.compared;
        let Some(next) = page.next else { break };
        query = format!("?after={}", encode(&next));
        let progress = format!("{}: compared {compared} keys with {destination}", report.bucket);
        if throttle.is_due(&progress) {
            eprintln!("{progress}");
        }
    }
    report.say(format!("Objects in {destination} that resuming overwrites with the restored ones: {}", objects.len()));
    for object in objects.iter().take(LISTED_MAX) {
        report.say(format!("  {}: {}", object.key, object.what));
    }
    if objects.len() > LISTED_MAX {
        report.say("  … --json lists all of them");
    }
    report.attach("overwrites", &objects);
    Ok(())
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
