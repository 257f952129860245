//! Serves `POST /?site`: the requests of the other site.
//!
//! ```text
//! signature ─▶ the site key ─▶ read the body ─▶ validate ─▶ the root group, which checks the calling cluster
//! ```
//!
//! No byte of the body is read for any other key, whatever its policies allow.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::document_limits::SITE_BYTES;
use holdfast_gateway_protocol::error::{custom, of_route};
use holdfast_wire::id::ClusterId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::OmittedField;
use holdfast_wire::site::{
    NAMED_HOLDS_MAX, PartnerState, SiteChange, SiteLink, SitePeer, SiteQuery, SiteRefusal, abridge_from,
    may_be_abridged,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use s3s::{Body, S3Error, S3Result, s3_error};

use super::protocol::{
    self, InvalidSiteMessage, READS_STATE, SiteAnswer, SiteCall, SiteRequest, SiteResponse, UNREADABLE,
};
use super::{BACKLOG_TIMEOUT, SiteError, SiteReplicator};

/// The outcome of a request that was signed with the site key.
pub struct ServedCall {
    pub response: S3Result<Response<Body>>,
    /// The name of the call, if it belongs in the audit log because it changes or reveals settings.
    pub audited: Option<&'static str>,
    /// Whether the response carries a refusal.
    pub is_refused: bool,
}

impl SiteReplicator {
    /// Runs a request whose signature has been verified. `key` must not be the temporary key of a session.
    pub async fn serve(&self, key: &str, headers: &HeaderMap, body: Body) -> S3Result<ServedCall> {
        let link = self.router().site().await.map_err(of_route)?;
        let link = link.filter(|link| link.key == key).ok_or_else(denial)?;
        let request = read(body).await.map_err(|error| {
            tracing::warn!(%error, "rejected a request of the other site");
            custom(UNREADABLE, StatusCode::BAD_REQUEST, format!("The request cannot be read: {error}."))
        })?;
        let audited = match request.call {
            SiteCall::Probe | SiteCall::Heartbeat { .. } | SiteCall::Rehearse | SiteCall::Survey => None,
            SiteCall::Describe | SiteCall::TryKeys(_) | SiteCall::TryKeysAtCaller(_) => None,
            SiteCall::Witnessed | SiteCall::FindLost { .. } => None,
            SiteCall::Release(_) => Some("release"),
            SiteCall::Preview(_) => Some("preview"),
            SiteCall::Stage(_) | SiteCall::Copies(_) | SiteCall::OwnBuckets | SiteCall::Report(_) => None,
            SiteCall::Adopt(_) | SiteCall::AdoptChanges(_) | SiteCall::AdoptPages(..) => Some("adopt"),
            SiteCall::Grant(_) => Some("grant"),
            SiteCall::Pull(_) | SiteCall::PullPage(..) => Some("pull"),
        };
        let responded = Box::pin(self.respond(link, request, headers.contains_key(READS_STATE))).await;
        let is_refused = responded.as_ref().is_ok_and(|response| response.answer.is_err());
        let response = responded.map(|response| {
            let mut response = Response::new(Body::from(protocol::encode(&response)));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
            response
        });
        Ok(ServedCall { response, audited, is_refused })
    }

    async fn respond(&self, link: SiteLink, request: SiteRequest, reads_state: bool) -> S3Result<SiteResponse> {
        let cluster = self.cluster().map_err(of_route)?;
        if matches!(request.call, SiteCall::Probe) {
            let report = Box::pin(self.rotated_report(link, cluster)).await.map_err(of_route)?;
            let state = if reads_state { Some(self.state().await.map_err(of_route)?) } else { None };
            let answer = Ok(SiteAnswer::Done);
            return Ok(SiteResponse { report, answer, state: OmittedField(state) });
        }
        let answer = match self.run(&link, request).await {
            Err(SiteError::Route(error)) if !matches!(error, RouteError::Root(_)) => return Err(of_route(error)),
            answer => answer.map_err(|error| error.to_string()),
        };
        let link = self.router().site().await.map_err(of_route)?.ok_or_else(denial)?;
        let report = Box::pin(self.rotated_report(link, cluster)).await.map_err(of_route)?;
        Ok(SiteResponse { report, answer, state: OmittedField(None) })
    }

    /// The report of `link` or of a later one. If it cannot name all holds, it begins at a random one, so that buckets
    /// which never catch up do not hide the others from the primary.
    async fn rotated_report(&self, mut link: SiteLink, cluster: ClusterId) -> Result<SitePeer, RouteError> {
        if link.held.len() <= NAMED_HOLDS_MAX {
            return Ok(link.report(cluster));
        }

        let position = self.replicator.seams().random.next_u64();
        if may_be_abridged(&link.held) && self.router().has_site_changes() {
            link = self.router().read_site(SiteQuery::HoldsFrom(position)).await?.settings.link.unwrap_or(link);
        }
        Ok(SitePeer { held: abridge_from(&link.held, position), ..link.report(cluster) })
    }

    async fn state(&self) -> Result<PartnerState, RouteError> {
        self.router().check_format_is_known()?;
        let format = self.router().site_format();
        Ok(self.router().site_progress().await?.unwrap_or_default().state(format))
    }

    async fn run(&self, link: &SiteLink, request: SiteRequest) -> Result<SiteAnswer, SiteError> {
        let SiteRequest { from, root_key, call } = request;
        let change = match call {
            SiteCall::Probe => return Ok(SiteAnswer::Done),
            SiteCall::Heartbeat { version, read_ms } => SiteChange::Hear { from, version, read_ms },
            SiteCall::Report(report) => SiteChange::HearReport { from, report },
            SiteCall::Release(complete_ms) => SiteChange::Release { from, complete_ms },
            SiteCall::Grant(era) => SiteChange::Grant { to: from, era },
            SiteCall::Preview(_) | SiteCall::OwnBuckets | SiteCall::Copies(_) | SiteCall::Stage(_)
                if !link.report(self.cluster()?).follows(from) =>
            {
                return Err(SiteRefusal::NotWaiting.into());
            }
            SiteCall::Preview(snapshot) => return self.preview(&snapshot, &root_key).await,
            SiteCall::Adopt(snapshot) => return self.adopt(&snapshot, &root_key).await,
            SiteCall::Stage(page) => return self.stage(*page).await,
            SiteCall::AdoptPages(settings, transfer) => {
                return Box::pin(self.adopt_pages(&settings, &transfer, &root_key)).await;
            }
            SiteCall::Copies(names) => return Ok(SiteAnswer::Adopted(self.copies(names).await?.settings.standbys())),
            SiteCall::OwnBuckets => return self.own_buckets().await,
            SiteCall::PullPage(report, cursor) => return Box::pin(self.offer_page(link, report, cursor)).await,
            SiteCall::AdoptChanges(changes) => return self.adopt_changes(&changes).await,
            SiteCall::Rehearse
            | SiteCall::Survey
            | SiteCall::Describe
            | SiteCall::TryKeys(_)
            | SiteCall::TryKeysAtCaller(_)
                if link.partner != Some(from) =>
            {
                return Err(SiteRefusal::OtherPartner.into());
            }
            SiteCall::Rehearse => return Ok(SiteAnswer::Rehearsed(self.rehearse_site(link, &root_key).await)),
            SiteCall::Survey => return Ok(SiteAnswer::Surveyed(self.survey().await)),
            SiteCall::Describe => return Ok(SiteAnswer::Described(self.gateways().await)),
            SiteCall::TryKeys(keys) => return Ok(SiteAnswer::KeysTried(self.try_default_keys(&keys).await)),
            SiteCall::TryKeysAtCaller(keys) => return Box::pin(self.try_keys_at_partner(&link.remote, keys)).await,
            SiteCall::Witnessed => return Ok(SiteAnswer::Witnessed(self.witnessed().await?)),
            SiteCall::FindLost { positions, within } => {
                let verdict = self.router().find_lost(&positions, HashRange::ALL, within.min(BACKLOG_TIMEOUT)).await;
                return Ok(SiteAnswer::Verdict(verdict));
            }
            SiteCall::Pull(report) => {
                holdfast_wire::needed_for_protocol!(5);
                // The caller is fenced, and may have been salvaged or rolled back.
                Box::pin(self.record_gaps(link, report.cluster)).await?;
                return Ok(SiteAnswer::Snapshot(Box::new(self.offer(report).await?)));
            }
        };
        self.transition(change).await.map(|_| SiteAnswer::Done)
    }
}

async fn read(body: Body) -> Result<SiteRequest, InvalidSiteMessage> {
    let body = Limited::new(body, SITE_BYTES).collect().await.map_err(|_| InvalidSiteMessage::Body)?;
    let request: SiteRequest = protocol::decode(&body.to_bytes())?;
    request.validate().map(|()| request)
}

/// It does not reveal whether the cluster has a partner.
fn denial() -> S3Error {
    s3_error!(AccessDenied, "Only the access key that `holdfast site accept` or `start` has named may call this site.")
}
