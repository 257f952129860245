//! The other site, which is empty and has a fixed role.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{StreamExt, stream};
use holdfast_wire::replication::{Era, RecordPage, SiteReport, SiteRole};
use holdfast_wire::seam::Listener;
use holdfast_wire::site::{SettingsVersion, SiteLink};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

use super::cluster::{ACCESS_KEY, LOCAL, PARTNER, name};
use crate::replication::protocol::frame::{HEAD_DIGEST, IncomingData, encode_response};
use crate::replication::protocol::{PartnerCall, PartnerRefusal, PartnerResponse};
use crate::site::protocol::{self, SiteAnswer, SiteCall, SiteRequest, SiteResponse};

/// Why every rehearsal fails.
pub const NO_WAY_BACK: &str = "its key for this site was deleted";

pub async fn serve_partner(listener: Box<dyn Listener>, role: SiteRole) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let service = service_fn(move |request: http::Request<Incoming>| respond_as_partner(role, request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond_as_partner(
    role: SiteRole,
    request: http::Request<Incoming>,
) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    if head.uri.query().is_some_and(|query| query.starts_with("site")) {
        return Ok(http::Response::new(Full::new(respond_as_site(role, &body))));
    }

    let digest = head.headers.get(HEAD_DIGEST).unwrap().as_bytes();
    let (request, _) = IncomingData::open(stream::iter([Ok(body)]).boxed(), digest).await.unwrap();
    let report = SiteReport {
        id: PARTNER,
        role,
        era: if role == SiteRole::Primary { Era(1) } else { Era(0) },
        partner: Some(LOCAL),
        partner_name: name().to_string(),
        calls_with: ACCESS_KEY.to_owned(),
    };
    let response = match request.call {
        PartnerCall::Probe | PartnerCall::Announce(_) => PartnerResponse::Report(report),
        PartnerCall::Recall => {
            PartnerResponse::Recalled { report, heard_ms: None, heard_revision: None, witnessed: Default::default() }
        }
        PartnerCall::Records { .. } => PartnerResponse::Records(RecordPage::default()),
        PartnerCall::Rehearse => PartnerResponse::Refused(PartnerRefusal::Other(NO_WAY_BACK.to_owned())),
        other => panic!("unexpected call: {other:?}"),
    };
    Ok(http::Response::new(Full::new(encode_response(&response))))
}

fn respond_as_site(role: SiteRole, body: &[u8]) -> Bytes {
    let request: SiteRequest = protocol::decode(body).unwrap();
    assert!(matches!(request.call, SiteCall::Probe | SiteCall::Heartbeat { .. }), "{request:?}");

    let link = SiteLink {
        role,
        partner: Some(LOCAL.cluster),
        adopted: Some(SettingsVersion::default()),
        ..SiteLink::new("east".to_owned(), ACCESS_KEY.to_owned(), 0)
    };
    protocol::encode(&SiteResponse {
        report: link.report(PARTNER.cluster),
        answer: Ok(SiteAnswer::Done),
        state: Default::default(),
    })
}
