//! `holdfast replicate demote`.

use futures::StreamExt;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::batch::ReplicateReport;
use crate::admin::client::AdminClient;
use crate::command::print::Stream::Stderr;
use crate::command::progress::ReportThrottle;
use crate::command::table::table;
use crate::command::{CommandError, failed};
use crate::resource::replication::demotion::{
    DemoteRequest, DemotionKind, DemotionLine, DemotionView, NamedVersion, SILENCE_MAX, VersionDifference,
};

const UNKNOWN_OUTCOME: &str = "the connection ended before the result was known: run the command again";

pub async fn demote(
    client: &AdminClient,
    report: &mut ReplicateReport,
    request: &DemoteRequest,
) -> Result<(), CommandError> {
    let mut versions: Vec<NamedVersion> = Vec::new();
    let result = follow(client, &report.path("demote"), &report.bucket, request, &mut versions).await;
    // After a broken connection the bucket may have rejoined, and then this list cannot be made again.
    if !versions.is_empty() {
        report.say(format!("Versions and delete markers in which the two sites differ: {}", versions.len()));
        report.text += &listing(&versions);
    }
    report.attach("versions", &versions);
    let view: DemotionView = result?;
    report.attach("demotion", &view);
    conclude(report, &view, request.keep_in.as_deref())
}

/// Reads the response to its last line. Reports of progress begin with `subject`.
pub async fn follow<Version: DeserializeOwned, View: DeserializeOwned>(
    client: &AdminClient,
    path: &str,
    subject: &str,
    request: &DemoteRequest,
    versions: &mut Vec<Version>,
) -> Result<View, CommandError> {
    let mut body = client.request_stream(path, request).await?;
    let (mut buffer, mut throttle) = (Vec::new(), ReportThrottle::default());
    while let Ok(Some(Ok(bytes))) = timeout(3 * SILENCE_MAX, body.next()).await {
        buffer.extend_from_slice(&bytes);
        let complete = buffer.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        for line in serde_json::Deserializer::from_slice(&buffer[..complete]).into_iter::<DemotionLine<Version, View>>()
        {
            match line.map_err(|_| client.unexpected_response())? {
                DemotionLine::Version(version) => versions.push(version),
                DemotionLine::Working {} => {
                    let progress = format!("{subject}: still working; {} versions differ so far", versions.len());
                    if throttle.is_due(&progress) {
                        Stderr.line(progress);
                    }
                }
                DemotionLine::Done(view) => return Ok(view),
                DemotionLine::Error(error) => return Err(failed(error)),
            }
        }
        buffer.drain(..complete);
    }
    Err(failed(UNKNOWN_OUTCOME))
}

pub fn listing<'a>(versions: impl IntoIterator<Item = &'a NamedVersion>) -> String {
    let row = |version: &NamedVersion| {
        let size = if version.delete_marker { "marker".to_owned() } else { version.size.to_string() };
        let late = version.after_complete.map_or("unknown", |late| if late { "yes" } else { "no" });
        let lock = match (&version.retained_until, version.locked) {
            (Some(until), _) => format!("compliance until {until}"),
            (None, true) => "locked".to_owned(),
            (None, false) => "–".to_owned(),
        };
        let difference = match version.difference {
            VersionDifference::OnlyHere => "only at this site",
            VersionDifference::Differs => "tags, lock or ACL differ",
            VersionDifference::OnlyThere => "missing at this site; the primary sends it",
        };
        let (key, id, time) = (version.key.clone(), version.version_id.clone(), version.time.clone());
        vec![key, id, time, size, late.to_owned(), lock, difference.to_owned()]
    };
    table(["KEY", "VERSION ID", "TIME", "SIZE", "AFTER LAST SYNC", "LOCK", "DIFFERENCE"], versions.into_iter().map(row))
}

fn conclude(report: &mut ReplicateReport, view: &DemotionView, keep_in: Option<&str>) -> Result<(), CommandError> {
    if let Some(time) = view.complete_until.as_ref().filter(|_| view.named > 0) {
        report.say(format!("The last sync, up to which both sites had every write, was at {time}."));
    }
    report.warn(&view.warnings);
    if view.retained > 0 {
        let next = match view.outcome {
            DemotionKind::Diverged => "--keep-in moves them to its bucket with their locks, under new version IDs.",
            _ => {
                "They were copied but not moved, so their keys stay parked at the primary. Repeat the command when all \
                 nodes and gateways of this site are upgraded and running."
            }
        };
        report.say(format!(
            "Versions with a compliance retention that the primary cannot lift: {}. {next}",
            view.retained
        ));
    }
    match view.outcome {
        DemotionKind::AlreadyStandby => report.say("The bucket is already a standby."),
        DemotionKind::Switched => {
            let seconds = view.paused_ms.unwrap_or(0) as f64 / 1000.0;
            report.say(format!("Demoted to standby in {seconds:.1} s. The other site has every write."));
            report.say("Neither site takes writes until you run `holdfast replicate promote` at the other site.");
        }
        DemotionKind::Rejoined => {
            match (view.named, keep_in) {
                (0, _) => report.say("The other site has everything that this site has."),
                (_, Some(target)) => report.say(format!("Object versions kept in bucket {target}: {}", view.kept)),
                (_, None) => report.say("The listed differences are given up."),
            }
            if let Some(target) = keep_in.filter(|_| view.moved > 0) {
                report.say(format!(
                    "Versions that were moved there with their compliance retention: {}. {target} is not replicated. \
                     If the primary has parked their keys, run `holdfast parked BUCKET --retry` there.",
                    view.moved
                ));
            }
            if let Some(target) = keep_in.filter(|_| view.kept > 0) {
                report.say(format!(
                    "The policy of {target} denies everything to everyone but the root user. Check whose own policies \
                     allow that bucket, and then replace or delete its policy with the root key."
                ));
            }
            report.say("Rejoined as the standby. The primary now makes this bucket equal to its own.");
        }
        DemotionKind::Diverged => {
            let accept = if view.locked == 0 { ", or with --accept to give them up" } else { " and their locks" };
            return Err(failed(format!(
                "the bucket stays fenced, because the sites differ in the listed versions. Run the command again with \
                 --keep-in BUCKET to copy them{accept}"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_sync::replication::control::{Demotion, DemotionOutcome};

    use super::*;

    #[test]
    fn a_version_is_named_with_its_id_time_and_size() {
        let version = NamedVersion {
            key: "a\nb".to_owned(),
            version_id: "null".to_owned(),
            time: "2027-01-31T00:00:00Z".to_owned(),
            size: 7,
            delete_marker: false,
            difference: VersionDifference::OnlyHere,
            after_complete: Some(true),
            locked: true,
            retained_until: None,
        };
        let text = listing(&[version]);
        let words: Vec<_> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(words.join(" "), r"a\nb null 2027-01-31T00:00:00Z 7 yes locked only at this site");
    }

    #[test]
    fn a_divergence_fails_and_offers_accept_only_without_locks() {
        let (mut report, view) =
            (ReplicateReport::default(), DemotionView::from(Demotion::from(DemotionOutcome::Diverged)));
        let error = conclude(&mut report, &view, None).unwrap_err().error.to_string();
        assert!(error.contains("--keep-in") && error.contains("--accept"), "{error}");
        let locked = DemotionView { locked: 1, retained: 1, ..view };
        let error = conclude(&mut report, &locked, None).unwrap_err().error.to_string();
        assert!(error.contains("--keep-in") && !error.contains("--accept"), "{error}");
        assert!(report.text.contains("--keep-in moves them"), "{}", report.text);
    }
}
