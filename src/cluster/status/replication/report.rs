//! A bucket's replication as the admin API returns it and the command line prints it.

use std::fmt;

use holdfast_wire::replication::{Era, ReplicationPass, SiteRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ObservedReplication;
use crate::text::printable;
use crate::text::timestamp;

/// The replication of one bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationStatus {
    pub bucket: String,
    /// `source`, `suspended`, `primary`, `demoting`, `standby` or `fenced`.
    pub role: String,
    /// Whether the bucket is paired with its whole site, so that only `holdfast site` changes its role.
    #[serde(default)]
    pub with_site: bool,
    /// The remote that has the other bucket.
    pub remote: String,
    /// The name of the other bucket. For a standby, that is its primary.
    pub destination: String,
    /// It rises with every promotion.
    pub era: u16,
    /// Every write that is older than this has arrived. Until the first pass ends, it is the time since the start.
    pub lag_seconds: f64,
    /// Every write before this time (RFC 3339) has arrived. It is `null` until the first pass ends.
    pub complete_until: Option<String>,
    /// The number of changes that are neither confirmed nor parked; `null` for a standby, or if a shard does not
    /// respond.
    pub backlog: Option<u64>,
    /// The number of changes that were set aside after failures or for a long transfer; `null` like `backlog`.
    pub parked: Option<u64>,
    /// At least this many SSE-KMS objects are left out by the rules, and not covered by the lag. A pass counts them all.
    /// It is `null` unless the destination is an ordinary bucket.
    pub skipped_objects: Option<u64>,
    /// Up to this many deletes were dropped by gaps since the start. They never arrive, and are not covered by the lag.
    /// It is `null` unless the destination is an ordinary bucket and every shard has responded.
    pub dropped_deletes: Option<u64>,
    /// Whether a pass has ended since the start or the last gap. For a standby: whether it has been complete once.
    pub complete: bool,
    /// The last successful announcement between the two sites, in RFC 3339.
    pub last_contact: Option<String>,
    /// The role that the other site last reported to this primary.
    pub partner_role: Option<String>,
    /// Why replication currently fails.
    pub error: Option<String>,
    /// The pass that is requested or running.
    pub pass: Option<PassStatus>,
    /// The last pass that has ended.
    pub last_pass: Option<PassStatus>,
}

/// A comparison of both sides, which repairs the differences that it finds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassStatus {
    /// `start`, `gap`, `weekly` or `verify`.
    pub cause: String,
    /// When it was requested, in RFC 3339.
    pub began: String,
    /// When it ended, in RFC 3339.
    pub ended: Option<String>,
    /// The number of versions that were compared.
    pub versions: u64,
    /// The number of bytes that were read at the destination.
    pub bytes_read: u64,
    /// The number of differences, including those that are not in `named`.
    pub differences: u64,
    /// The first differences.
    pub named: Vec<NamedDifference>,
}

/// A key that differed at the destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamedDifference {
    pub key: String,
    /// How it differed.
    pub what: String,
}

impl ReplicationStatus {
    pub fn of(observed: &ObservedReplication) -> Self {
        let ObservedReplication { bucket, link, progress, backlog, asked_ms, .. } = observed;
        let complete_ms = progress.complete_until(link, backlog.as_ref(), *asked_ms);
        Self {
            bucket: bucket.name.to_string(),
            role: link.role.to_string(),
            with_site: bucket.configuration.relations.site.is_some(),
            remote: link.other.remote.clone(),
            destination: link.other.bucket.clone(),
            era: Era::of(bucket).0,
            lag_seconds: observed.lag_ms() as f64 / 1000.0,
            complete_until: complete_ms.map(timestamp::format),
            backlog: backlog.as_ref().map(|backlog| backlog.changes),
            parked: backlog.as_ref().map(|backlog| backlog.parked),
            skipped_objects: observed.skipped_objects(),
            dropped_deletes: observed.dropped_deletes(),
            complete: match link.role {
                SiteRole::Standby => complete_ms.is_some(),
                _ => link.complete && !backlog.as_ref().is_some_and(|backlog| backlog.gap),
            },
            last_contact: progress.contact_ms.map(timestamp::format),
            partner_role: observed.partner_role().map(|role| role.to_string()),
            error: observed.error().map(str::to_owned),
            pass: progress.pass.as_ref().map(PassStatus::of),
            last_pass: progress.last_pass.as_ref().map(PassStatus::of),
        }
    }

    /// Formats `backlog` or `parked`. A standby has neither, which is not the same as not knowing them.
    pub fn count_text(&self, count: Option<u64>) -> String {
        let absent = if self.role == SiteRole::Standby.as_str() { "–" } else { "unknown" };
        count.map_or_else(|| absent.to_owned(), |count| count.to_string())
    }
}

/// One line for each fact that applies.
impl fmt::Display for ReplicationStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_standby = self.role == SiteRole::Standby.as_str();
        let until = self.complete_until.as_deref().unwrap_or("never: the first pass has not ended");
        let skipped = self.skipped_objects.filter(|count| *count > 0);
        let dropped = self.dropped_deletes.filter(|count| *count > 0);
        let lines = [
            ("bucket", Some(self.bucket.clone())),
            ("role", Some(format!("{} (era {})", self.role, self.era))),
            (if is_standby { "primary" } else { "destination" }, Some(format!("{}/{}", self.remote, self.destination))),
            ("partner's role", self.partner_role.clone()),
            ("lag", Some(format!("{:.1} s", self.lag_seconds))),
            ("complete until", Some(until.to_owned())),
            ("backlog", (!is_standby).then(|| self.count_text(self.backlog))),
            ("parked", (!is_standby).then(|| self.count_text(self.parked))),
            ("skipped", skipped.map(|count| format!("at least {count} SSE-KMS objects, which the lag omits"))),
            ("dropped", dropped.map(|count| format!("up to {count} deletes, which the lag omits"))),
            ("last contact", self.last_contact.clone()),
            ("running pass", self.pass.as_ref().map(PassStatus::to_string)),
            ("last pass", self.last_pass.as_ref().map(PassStatus::to_string)),
            ("last error", self.error.clone()),
        ];
        for (name, value) in lines {
            if let Some(value) = value {
                writeln!(f, "{name:14}  {}", printable(&value))?;
            }
        }
        Ok(())
    }
}

impl PassStatus {
    pub fn of(pass: &ReplicationPass) -> Self {
        let named = pass.named_differences().cloned().map(|(key, what)| NamedDifference { key, what });
        Self {
            cause: pass.cause.as_str().to_owned(),
            began: timestamp::format(pass.began_ms),
            ended: pass.ended_ms.map(timestamp::format),
            versions: pass.versions,
            bytes_read: pass.bytes_read,
            differences: pass.differences.count,
            named: named.collect(),
        }
    }
}

/// One line, without the keys.
impl fmt::Display for PassStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, began, ended, versions, differences, .. } = self;
        let (event, time) = ended.as_ref().map_or(("began", began), |ended| ("ended", ended));
        write!(f, "{cause}, {event} {time}: {versions} versions compared, {differences} differences")
    }
}
