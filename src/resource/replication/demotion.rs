//! Demotes a bucket. A comparison can name millions of versions and a copy can take hours, so the response is a stream
//! of JSON lines.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use holdfast_gateway_sync::replication::control::{
    Demotion, DemotionOutcome, DivergenceKind, DivergentVersion, OnDivergence,
};
use http::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::comparison::SiteWarnings;
use super::{bucket_name, failure, replicator};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::http::{HttpBody, streamed};
use crate::text::timestamp;

pub const LINES: &str = "application/x-ndjson";
/// The longest time without a line. A failure before the first one is the response's status, and so is audited.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The number of lines that are sent together.
pub const CHUNK_LINES: usize = 1000;

/// A request to make a bucket or a site the standby.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DemoteRequest {
    /// Copy the versions that only this site has to this bucket first, and move those with a compliance retention. It
    /// is created if it does not exist.
    pub keep_in: Option<String>,
    /// Give up the versions that only this site has.
    pub accept: bool,
}

/// One line of the response. The last one is `done` or `error`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DemotionLine<Version = NamedVersion, View = DemotionView> {
    Version(Version),
    /// It keeps the connection from timing out.
    Working {},
    Done(View),
    Error(String),
}

/// A version or delete marker in which the two sites differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedVersion {
    pub key: String,
    pub version_id: String,
    /// When it was written, in RFC 3339.
    pub time: String,
    pub size: u64,
    pub delete_marker: bool,
    pub difference: VersionDifference,
    /// Whether it was written after the sites were last known to be equal; `None` if that time is unknown.
    pub after_complete: Option<bool>,
    /// Whether it has a legal hold or an active retention at this site.
    pub locked: bool,
    /// The end of a compliance retention that the primary cannot lift, in RFC 3339.
    pub retained_until: Option<String>,
}

/// See [`DivergenceKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionDifference {
    OnlyHere,
    Differs,
    OnlyThere,
}

/// See [`DemotionOutcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DemotionKind {
    AlreadyStandby,
    Switched,
    Rejoined,
    Diverged,
}

/// The result of a demotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DemotionView {
    pub outcome: DemotionKind,
    /// How long a planned switch took to send the rest.
    pub paused_ms: Option<u64>,
    /// The time up to which both sites were last known to be equal, in RFC 3339.
    pub complete_until: Option<String>,
    pub named: u64,
    pub kept: u64,
    pub locked: u64,
    /// The number of versions in the bucket whose compliance retention the primary cannot lift.
    pub retained: u64,
    /// The number of such versions that were moved to the bucket `keep_in`.
    #[serde(default)]
    pub moved: u64,
    /// The differences between the sites that applications may notice.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl From<DivergentVersion> for NamedVersion {
    fn from(DivergentVersion { kind, record, after_complete, locked, retained_until_ms }: DivergentVersion) -> Self {
        Self {
            key: record.key.into(),
            version_id: record.summary.version().to_string(),
            time: timestamp::format(record.summary.modified_ms),
            size: record.summary.size,
            delete_marker: record.summary.marker,
            difference: match kind {
                DivergenceKind::OnlyHere => VersionDifference::OnlyHere,
                DivergenceKind::Differs => VersionDifference::Differs,
                DivergenceKind::OnlyThere => VersionDifference::OnlyThere,
            },
            after_complete,
            locked,
            retained_until: retained_until_ms.map(timestamp::format),
        }
    }
}

impl From<Demotion> for DemotionView {
    fn from(Demotion { outcome, totals, kept, moved, complete_ms, .. }: Demotion) -> Self {
        let (outcome, paused_ms) = match outcome {
            DemotionOutcome::AlreadyStandby => (DemotionKind::AlreadyStandby, None),
            DemotionOutcome::Switched { paused_ms } => (DemotionKind::Switched, Some(paused_ms)),
            DemotionOutcome::Rejoined => (DemotionKind::Rejoined, None),
            DemotionOutcome::Diverged => (DemotionKind::Diverged, None),
        };
        let (complete_until, named, locked) = (complete_ms.map(timestamp::format), totals.named, totals.locked);
        let retained = totals.retained - moved;
        Self { outcome, paused_ms, complete_until, named, kept, locked, retained, moved, warnings: Vec::new() }
    }
}

impl DemoteRequest {
    pub fn divergence(&self) -> Result<OnDivergence, AdminError> {
        match (&self.keep_in, self.accept) {
            (None, false) => Ok(OnDivergence::Report),
            (None, true) => Ok(OnDivergence::Accept),
            (Some(target), false) => Ok(OnDivergence::KeepIn(bucket_name(target)?)),
            (Some(_), true) => Err(InvalidInput::Body("give `keep_in` or `accept`, not both".to_owned()).into()),
        }
    }
}

pub async fn demote(admin: &Admin, name: &str, request: DemoteRequest) -> Result<Response<HttpBody>, AdminError> {
    let divergence = request.divergence()?;
    let (replicator, name) = (replicator(admin)?.clone(), bucket_name(name)?);
    let warnings = SiteWarnings::before_demotion(admin, name.as_str()).await?.texts;
    let (sender, named) = mpsc::channel(CHUNK_LINES);
    let work = async move {
        let demotion = replicator.demote_streaming(&name, divergence, sender).await;
        demotion
            .map(|demotion| DemotionView { warnings, ..demotion.into() })
            .map_err(|error| failure(name.as_str(), error))
    };
    RunningDemotion { work: work.boxed(), named }.respond::<NamedVersion>().await
}

/// The response owns the work, which therefore ends if the client disconnects.
pub struct RunningDemotion<Named, View> {
    pub work: BoxFuture<'static, Result<View, AdminError>>,
    pub named: mpsc::Receiver<Named>,
}

impl<Named: Send + 'static, View: Serialize + Send + 'static> RunningDemotion<Named, View> {
    /// Sends each named version in the form of a `Version`.
    pub async fn respond<Version: From<Named> + Serialize + 'static>(
        mut self,
    ) -> Result<Response<HttpBody>, AdminError> {
        let (lines, result) = self.advance().await;
        let result = result.transpose()?.map(Ok);
        let running = result.is_none().then_some(self);
        let rest = stream::unfold(running, |running| async move {
            let mut running = running?;
            let (lines, result) = running.advance().await;
            let running = result.is_none().then_some(running);
            Some((chunk::<_, Version, _>(lines, result), running))
        });
        Ok(streamed(LINES, stream::iter([chunk::<_, Version, _>(lines, result)]).chain(rest).map(Ok).boxed()))
    }

    /// Runs the work until it ends, or until it is time to send what it has named.
    async fn advance(&mut self) -> (Vec<Named>, Option<Result<View, AdminError>>) {
        let (deadline, mut versions) = (Instant::now() + SILENCE_MAX, Vec::new());
        while versions.len() < CHUNK_LINES {
            tokio::select! {
                biased;
                Some(version) = self.named.recv() => versions.push(version),
                result = &mut self.work => {
                    versions.extend(std::iter::from_fn(|| self.named.try_recv().ok()));
                    return (versions, Some(result));
                }
                () = sleep_until(deadline) => break,
            }
        }
        (versions, None)
    }
}

fn chunk<Named, Version: From<Named> + Serialize, View: Serialize>(
    versions: Vec<Named>,
    result: Option<Result<View, AdminError>>,
) -> Bytes {
    let last: DemotionLine<Version, View> = match result {
        None => DemotionLine::Working {},
        Some(Ok(view)) => DemotionLine::Done(view),
        Some(Err(error)) => {
            tracing::warn!(%error, "a demotion failed after its request was audited as accepted");
            DemotionLine::Error(error.to_string())
        }
    };
    let mut bytes = Vec::new();
    for line in versions.into_iter().map(|version| DemotionLine::Version(version.into())).chain([last]) {
        serde_json::to_writer(&mut bytes, &line).expect("a line is always serializable");
        bytes.push(b'\n');
    }
    bytes.into()
}

#[cfg(test)]
mod tests {
    use holdfast_wire::replication::ListedRecord;

    use super::*;

    /// A demotion that names `count` versions and then ends with `result`.
    async fn lines(count: usize, result: Result<DemotionView, AdminError>) -> Result<Vec<DemotionLine>, AdminError> {
        let (sender, named) = mpsc::channel(7);
        let work = async move {
            for at in 0..count {
                let key = at.to_string().parse().unwrap();
                let record = ListedRecord { key, summary: Default::default(), lock: Default::default(), digest: 0 };
                let kind = DivergenceKind::OnlyHere;
                let version =
                    DivergentVersion { kind, record, after_complete: None, locked: false, retained_until_ms: None };
                sender.send(version).await.unwrap();
            }
            result
        };
        let response = RunningDemotion { work: work.boxed(), named }.respond::<NamedVersion>().await?;
        let HttpBody::Streamed(body) = response.into_body() else { panic!("the response is not a stream") };
        let bytes = body.map(|chunk| chunk.unwrap().to_vec()).concat().await;
        Ok(String::from_utf8(bytes).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect())
    }

    #[tokio::test]
    async fn every_version_is_sent_in_order_before_the_result() {
        let view = DemotionView::from(Demotion::from(DemotionOutcome::Rejoined));
        let lines = lines(CHUNK_LINES + 10, Ok(view.clone())).await.unwrap();
        let keys = lines.iter().filter_map(|line| match line {
            DemotionLine::Version(version) => Some(version.key.clone()),
            _ => None,
        });
        assert!(keys.eq((0..CHUNK_LINES + 10).map(|at| at.to_string())));
        assert_eq!(lines.last(), Some(&DemotionLine::Done(view)));
    }

    #[tokio::test]
    async fn an_early_failure_is_the_status_and_a_late_one_is_the_last_line() {
        assert_eq!(lines(3, Err(AdminError::conflict("locked"))).await.unwrap_err().status(), 409);
        let late = lines(CHUNK_LINES + 10, Err(AdminError::conflict("locked"))).await.unwrap();
        assert_eq!(late.last(), Some(&DemotionLine::Error("locked".to_owned())));
    }
}
