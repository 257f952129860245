//! Collects the state of the change feeds from the shards, and formats it as a table.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::FeedSettings;
use tokio::time::timeout;

use super::workers::duration;
use crate::admin::{Admin, AdminError};
use crate::cluster::status::ClusterStatus;
use crate::cluster::status::feeds::{FeedReports, FeedView, ReaderView};
use crate::command::table::table;
use crate::resource::remote;
use crate::text::is_invisible;

/// A shard that takes longer than this to respond is reported as unknown.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Adds the feeds of `buckets` and their problems to the status. Without a feed, it sends no request.
pub async fn add_to(status: &mut ClusterStatus, admin: &Admin, buckets: &[Bucket]) {
    let settings: Vec<_> = buckets.iter().filter_map(FeedSettings::of).collect();
    if settings.is_empty() {
        return;
    }
    let targets = settings.into_iter().flat_map(|feed| feed.readers.into_keys()).collect();
    let (reports, unusable) = tokio::join!(reports(admin), without_secret(admin, targets));
    status.feeds = reports.views(buckets);
    status.diagnose_feeds(&reports, admin.seams.clock.unix_millis());
    unusable.iter().for_each(|target| status.target_needs_secret(target));
}

/// The state of a bucket's targets as its owner may see it: without errors, which can contain addresses and responses.
pub async fn targets_of(admin: &Admin, bucket: &str) -> Result<Vec<ReaderView>, AdminError> {
    let bucket = admin.bucket(bucket).await?;
    if FeedSettings::of(&bucket).is_none() {
        return Ok(Vec::new());
    }
    let readers = reports(admin).await.views(&[bucket]).into_iter().flat_map(|feed| feed.readers);
    Ok(readers.map(|reader| ReaderView { error: None, ..reader }).collect())
}

async fn reports(admin: &Admin) -> FeedReports {
    let mut reports = FeedReports::default();
    for (group, result) in admin.cluster.router().feed_statuses(TIMEOUT).await {
        match result {
            Ok(shard) => reports.shards.push(shard),
            Err(_) => reports.unknown.push(group),
        }
    }
    reports
}

/// Those of `targets` whose secret has been cleared by a restore or a salvage.
async fn without_secret(admin: &Admin, mut targets: BTreeSet<String>) -> BTreeSet<String> {
    if !targets.is_empty() {
        let remotes = timeout(TIMEOUT, remote::all(admin)).await.ok().and_then(Result::ok).unwrap_or_default();
        targets.retain(|name| remotes.stores.get(name).is_some_and(|remote| remote.sealed.is_empty()));
    }
    targets
}

/// Formats one row for each target, or for the bucket if clients only pull its changes.
pub fn text(feeds: &[FeedView]) -> String {
    let count = |value: Option<u64>| value.map_or("unknown".to_owned(), |value| value.to_string());
    let mut rows = Vec::new();
    for feed in feeds {
        let row = |rest: &[String]| [&[feed.bucket.clone(), count(feed.changes)][..], rest].concat();
        if feed.readers.is_empty() {
            rows.push(row(&["–".to_owned()]));
        }
        rows.extend(feed.readers.iter().map(|reader| {
            row(&[
                reader.name.clone(),
                count(reader.backlog),
                reader.lag_ms.map_or("unknown".to_owned(), duration),
                count(reader.parked),
                count(reader.lost),
                reader.error.as_deref().map_or("–".to_owned(), printable),
            ])
        }));
    }
    let mut text = table(["BUCKET", "CHANGES", "TARGET", "BACKLOG", "LAG", "PARKED", "LOST", "LAST ERROR"], rows);
    let unknown: BTreeSet<_> = feeds.iter().flat_map(|feed| &feed.unknown_shards).collect();
    text.extend(unknown.iter().map(|shard| format!("shard {shard} did not report its feeds\n")));
    text
}

/// Keeps a target's response from breaking the line or controlling the terminal.
fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() || is_invisible(c), " ")
}

#[cfg(test)]
mod tests {
    use holdfast_wire::feed::ReaderStatus;
    use holdfast_wire::id::GroupId;

    use super::*;
    use crate::cluster::status::feeds::tests::{idle, photos, shard};

    fn lines(reports: &FeedReports) -> Vec<String> {
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        text(&reports.views(&[photos()])).lines().skip(1).map(words).collect()
    }

    #[test]
    fn a_target_takes_one_line_and_a_silent_shard_is_named() {
        let error = Some("status 500\n\u{1b}[2J".to_owned());
        let reader = ReaderStatus { backlog: 2, lag_ms: 5000, parked: 1, error, ..idle() };
        let mut reports = FeedReports { shards: vec![shard(1, reader)], unknown: Vec::new() };
        assert_eq!(lines(&reports), ["photos 3 thumbs 2 5 s 1 0 status 500 [2J"]);
        reports.unknown.push(GroupId(2));
        let row = "photos unknown thumbs unknown unknown unknown unknown status 500 [2J";
        assert_eq!(lines(&reports), [row, "shard 2 did not report its feeds"]);
    }
}
