//! `GET /BUCKET?replication-metrics`, which `mc replicate status` sends, after s3s has authenticated and authorized it.

use holdfast_gateway_protocol::error::not_implemented;
use holdfast_gateway_protocol::query;
use http::Response;

use super::admin::MetricsVersion;
use crate::call::Call;
use crate::http::GatewayShared;
use crate::http::body::ResponseContent;
use crate::http::failure::RequestFailure;

pub async fn respond(shared: &GatewayShared, call: &Call) -> Result<Response<ResponseContent>, RequestFailure> {
    let handler = shared.minio_admin.get().ok_or_else(|| not_implemented("Reporting replication metrics"))?;
    let is_second = query::pairs(call.head.uri.query().unwrap_or_default())
        .any(|pair| pair.name == "replication-metrics" && pair.value == "2");
    let version = if is_second { MetricsVersion::Second } else { MetricsVersion::First };
    let bucket = crate::guard::bucket(&call.head.parts(), &shared.domains).unwrap_or_default();
    let response = handler.replication_metrics(&bucket, version).await.map_err(RequestFailure::Refusal)?;
    Ok(response.map(ResponseContent::Whole))
}
