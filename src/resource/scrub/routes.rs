//! `/v1/scrub`.

use std::sync::Arc;

use holdfast_wire::scrub::ScrubCommand;
use http::Method;

use super::ClusterScrub;
use crate::admin::route::{Route, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/scrub",
            "scrub status",
            "Get the results of the running or last scrub of all nodes",
        )
        .json(|admin, _| scrub(admin, ScrubCommand::Status)),
        RouteSpec::new(Method::POST, "/v1/scrub", "scrub start", "Start a scrub on every node that is not running one")
            .json(|admin, _| scrub(admin, ScrubCommand::Start)),
    ]
}

async fn scrub(admin: Arc<Admin>, request: ScrubCommand) -> Result<ClusterScrub, AdminError> {
    let nodes = super::on_all_nodes(&admin.cluster, request).await?;
    Ok(ClusterScrub::of(nodes, admin.seams.clock.unix_millis()))
}
