//! Demotes a site. The response is a stream of JSON lines, as for a bucket.

use futures::FutureExt;
use holdfast_gateway_sync::replication::control::{Demotion, DivergentVersion};
use holdfast_gateway_sync::site::SiteDemotion;
use holdfast_wire::id::BucketName;
use holdfast_wire::site::{Presence, SiteDifference};
use http::Response;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{failure, replicator};
use crate::admin::{Admin, AdminError};
use crate::http::HttpBody;
use crate::resource::replication::demotion::{
    CHUNK_LINES, DemoteRequest, DemotionKind, DemotionView, NamedVersion, RunningDemotion,
};

/// A version or delete marker in which the two sites differ.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BucketVersion {
    pub bucket: String,
    #[serde(flatten)]
    pub version: NamedVersion,
}

/// The result of demoting a site.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SiteDemotionView {
    pub outcome: DemotionKind,
    /// How long a planned switch took to send the rest.
    pub paused_ms: Option<u64>,
    /// The identities and buckets whose settings differ between a returning site and the new primary.
    pub differences: Vec<SettingDifference>,
    /// The buckets whose versions differ.
    pub buckets: Vec<BucketDemotion>,
    /// What the checks before a planned switch have found, although it does not prevent one.
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SettingDifference {
    /// `user`, `group`, `role`, `policy`, `key` or `bucket`.
    pub kind: String,
    pub name: String,
    pub difference: SettingPresence,
}

/// See [`Presence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettingPresence {
    OnlyHere,
    OnlyThere,
    Differs,
    Unrelated,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BucketDemotion {
    pub bucket: String,
    #[serde(flatten)]
    pub demotion: DemotionView,
}

impl From<(BucketName, DivergentVersion)> for BucketVersion {
    fn from((bucket, version): (BucketName, DivergentVersion)) -> Self {
        Self { bucket: bucket.to_string(), version: version.into() }
    }
}

impl From<SiteDifference> for SettingDifference {
    fn from(SiteDifference { kind, name, presence }: SiteDifference) -> Self {
        let difference = match presence {
            Presence::OnlyAtStandby => SettingPresence::OnlyHere,
            Presence::OnlyAtPrimary => SettingPresence::OnlyThere,
            Presence::Differs => SettingPresence::Differs,
            Presence::Unrelated => SettingPresence::Unrelated,
        };
        Self { kind: kind.as_str().to_owned(), name, difference }
    }
}

impl From<SiteDemotion> for SiteDemotionView {
    fn from(site: SiteDemotion) -> Self {
        let DemotionView { outcome, paused_ms, .. } = Demotion::from(site.outcome).into();
        let bucket = |(name, demotion): (BucketName, Demotion)| BucketDemotion {
            bucket: name.to_string(),
            demotion: demotion.into(),
        };
        let differences = site.differences.into_iter().map(Into::into).collect();
        let buckets = site.buckets.into_iter().map(bucket).collect();
        Self { outcome, paused_ms, differences, buckets, warnings: site.warnings }
    }
}

pub async fn demote(admin: &Admin, request: DemoteRequest) -> Result<Response<HttpBody>, AdminError> {
    let (divergence, replicator) = (request.divergence()?, replicator(admin)?);
    let (sender, named) = mpsc::channel(CHUNK_LINES);
    let work = async move {
        replicator.demote_streaming(divergence, sender).await.map(SiteDemotionView::from).map_err(failure)
    };
    RunningDemotion { work: work.boxed(), named }.respond::<BucketVersion>().await
}
