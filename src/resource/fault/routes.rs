//! `/v1/fault`. Console users have no access to it.

use std::sync::Arc;

use holdfast_wire::id::ObjectKey;
use http::Method;

use super::model::{FaultRequest, NodeVersion};
use crate::admin::route::{Right, Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::POST,
            "/v1/fault",
            "fault",
            "Inject, clear or list faults; nodes must run with --enable-faults",
        )
        .right(Right::Nobody)
        .body::<FaultRequest>()
        .json(|admin, request| async move {
            let FaultRequest { node, fault } = request.body()?;
            Ok(super::inject(&admin.cluster, node.as_deref(), fault).await?)
        }),
        RouteSpec::new(
            Method::GET,
            "/v1/fault/{node}/version",
            "fault version",
            "Get an object's version on a crashed node",
        )
        .right(Right::Nobody)
        .query(&[("bucket", "Bucket name"), ("key", "Object key")])
        .json(version),
    ]
}

async fn version(admin: Arc<Admin>, request: RouteRequest) -> Result<NodeVersion, AdminError> {
    let bucket = admin.bucket(&request.query("bucket").unwrap_or_default()).await?;
    let key: ObjectKey = request.query("key").unwrap_or_default().parse().map_err(AdminError::invalid)?;
    Ok(super::version(&admin.cluster, request.parameter(0), &bucket, key).await?)
}
