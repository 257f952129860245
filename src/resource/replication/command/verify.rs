//! `holdfast replicate verify`: requests a pass and waits for it. The pass runs in the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::replication::PassCause;
use tokio::time::{Instant, sleep};

use super::batch::{ReplicateReport, statuses};
use super::sends;
use crate::admin::client::AdminClient;
use crate::cluster::status::replication::{PassStatus, ReplicationStatus};
use crate::command::print::Stream::Stderr;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandError, failed};
use crate::resource::replication::VerifyReplicationRequest;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A pass can take hours, so the command must survive an election or a restart of the node that it polls.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The buckets that `--all` selects. It reports those that this site does not send, and fails if there are no others,
/// because success would claim a comparison that never ran.
pub fn sent_buckets(replicated: Vec<ReplicationStatus>) -> Result<Vec<String>, CommandError> {
    let (sent, skipped): (Vec<_>, Vec<_>) = replicated.into_iter().partition(sends);

    if !skipped.is_empty() {
        let roles = BTreeSet::from_iter(skipped.iter().map(|status| status.role.as_str()));
        let roles = Vec::from_iter(roles).join(" or ");
        let reason = format!("only the sending site can verify, and their role here is {roles}");
        if sent.is_empty() {
            return Err(failed(format!("no buckets were verified: {reason}")));
        }
        Stderr.line(format!("{} of the buckets are skipped: {reason}.", skipped.len()));
    }
    Ok(sent.into_iter().map(|status| status.bucket).collect())
}

pub async fn verify(client: &AdminClient, report: &mut ReplicateReport, bytes_ppm: u32) -> Result<(), CommandError> {
    let status = sending(statuses(client, Some(&report.bucket)).await?)?;
    let mut differences = 0;
    if status.pass.is_some() {
        // It repairs what it finds, so the next pass would report none of it.
        let is_check =
            |pass: &PassStatus| [PassCause::Verify, PassCause::Weekly].map(PassCause::as_str).contains(&&*pass.cause);
        if let Some(earlier) = wait(client, &report.bucket).await?.filter(|pass| is_check(pass) && pass.differences > 0)
        {
            report.say("The pass that was already running has found differences.");
            differences += describe(report, &earlier);
            report.attach("earlier_pass", &earlier);
        }
    }
    client.post(&report.path("verify"), &VerifyReplicationRequest { bytes_ppm }).await?;
    let pass = wait(client, &report.bucket).await?.filter(|pass| pass.cause == PassCause::Verify.as_str());
    let pass = pass.ok_or_else(|| failed("a gap or a change of the rules has replaced the pass: verify again"))?;
    differences += describe(report, &pass);
    report.attach("pass", &pass);
    match differences {
        0 => Ok(()),
        count => Err(failed(format!(
            "differences were found: {count}. Those that the rules select are sent again, and `holdfast parked` lists \
             any that fail"
        ))),
    }
}

fn sending(mut found: Vec<ReplicationStatus>) -> Result<ReplicationStatus, CommandError> {
    let status = found.pop().ok_or_else(|| failed("the bucket is not replicated"))?;
    match sends(&status) {
        true => Ok(status),
        false => Err(failed(format!("only the sending site can verify, and this bucket's role is {}", status.role))),
    }
}

/// Waits until no pass runs, and returns the last one.
async fn wait(client: &AdminClient, name: &str) -> Result<Option<PassStatus>, CommandError> {
    let (mut throttle, mut answered) = (ReportThrottle::default(), Instant::now());
    loop {
        sleep(POLL_INTERVAL).await;
        let status = match statuses(client, Some(name)).await {
            Ok(found) => sending(found)?,
            Err(error) if answered.elapsed() > RECONNECT_TIMEOUT => {
                return Err(failed(format!("{error}; the pass continues")));
            }
            Err(_) => continue,
        };
        answered = Instant::now();
        let Some(pass) = status.pass else { return Ok(status.last_pass) };
        let error = status.error.map(|error| format!(" (waiting: {error})")).unwrap_or_default();
        let progress = format!("{name}: running pass: {pass}{error}");
        if throttle.is_due(&progress) {
            Stderr.line(progress);
        }
    }
}

/// Adds a pass to the text output, and returns its number of differences.
fn describe(report: &mut ReplicateReport, pass: &PassStatus) -> u64 {
    let PassStatus { versions, bytes_read, differences, named, .. } = pass;
    report.say(format!("Compared {versions} versions and read {bytes_read} bytes: {differences} differences."));
    named.iter().for_each(|difference| report.say(format!("  {}: {}", difference.key, difference.what)));
    if *differences > named.len() as u64 {
        report.say(format!("  … and {} more", differences - named.len() as u64));
    }
    *differences
}
