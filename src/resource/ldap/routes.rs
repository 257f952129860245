//! `/v1/ldap`.

use std::sync::Arc;

use http::{Method, Response};

use super::model::{self, CheckView, DirectoryResult, LdapStatus, LdapSyncRequest, SyncView};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError, LateOutcome, slow_json};
use crate::http::HttpBody;

pub fn routes() -> Vec<Route> {
    let about_check = "Look up a name in the directory; a failure is reported in the field `error`";
    let about_sync = "Synchronize with the directory now; a failure is reported in the field `error`";
    vec![
        RouteSpec::new(Method::GET, "/v1/ldap", "ldap status", "Get the state of the LDAP synchronization")
            .json(status),
        RouteSpec::new(Method::GET, "/v1/ldap/users/{name}", "ldap check", about_check)
            .stream(slow_json::CONTENT_TYPE, check),
        RouteSpec::new(Method::POST, "/v1/ldap/sync", "ldap sync", about_sync)
            .body::<LdapSyncRequest>()
            .stream(slow_json::CONTENT_TYPE, sync),
    ]
}

async fn status(admin: Arc<Admin>, _: RouteRequest) -> Result<LdapStatus, AdminError> {
    let servers = admin.ldap.iter().flat_map(|ldap| &ldap.config().servers).map(ToString::to_string).collect();
    Ok(model::status(&admin.identities().await?, servers, admin.seams.clock.unix_millis()))
}

async fn check(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    let ldap = super::service(&admin)?;
    Ok(slow_json::respond(async move { DirectoryResult::<CheckView>::of(ldap.check(request.parameter(0)).await) }))
}

async fn sync(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    let (ldap, LdapSyncRequest { force }) = (super::service(&admin)?, request.body()?);
    let (ended, outcome) = LateOutcome::channel();
    let mut response = slow_json::respond(async move {
        let round = ldap.synchronize(force).await;
        let _ = ended.send(round.as_ref().map_or_else(|error| Some(error.to_string()), |report| report.problem()));
        DirectoryResult::<SyncView>::of(round)
    });
    response.extensions_mut().insert(outcome);
    Ok(response)
}
