//! `/v1/provision`.

use http::Method;

use super::Provision;
use super::apply::{ApplyMode, ProvisionResult, apply, apply_and_confirm};
use crate::admin::AdminError;
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    let about = "Create or update everything in a provision file; the request is idempotent";
    vec![
        RouteSpec::new(Method::POST, "/v1/provision", "provision", about)
            .query(&[("pending", "`allow` lists the failure of a remote under `pending`, instead of returning 409")])
            .body::<Provision>()
            .json(|admin, request| async move {
                let result = apply_and_confirm(&admin, &request.body()?).await;
                if request.query("pending").as_deref() == Some("allow") { result.or_else(as_pending) } else { result }
            }),
        RouteSpec::new(Method::POST, "/v1/provision/dry-run", "provision", "List what a provision file would change")
            .body::<Provision>()
            .json(|admin, request| async move { apply(&admin, &request.body()?, ApplyMode::DryRun).await }),
    ]
}

/// Only the failure of a remote can end without a change of the file or of this cluster.
fn as_pending(error: AdminError) -> Result<ProvisionResult, AdminError> {
    let (changed, cause) = match &error {
        AdminError::Partial { done, error } => (done.clone(), &**error),
        error => (Vec::new(), error),
    };
    match cause {
        AdminError::Remote { .. } => {
            Ok(ProvisionResult { changed, pending: vec![cause.to_string()], ..ProvisionResult::default() })
        }
        _ => Err(error),
    }
}
