//! `/v1/site`.

use http::Method;

use super::check::{self, SiteCheckRequest};
use super::pairing::{self, AcceptSiteRequest, StartSiteRequest, StopSiteRequest};
use super::release::{self, ReleaseRequest};
use super::scope::{self, ScopeEdit, ScopeRequest};
use super::{demotion, promotion};
use crate::admin::route::{Route, RouteSpec};
use crate::admin::slow_json;
use crate::resource::replication::demotion::{DemoteRequest, LINES};
use crate::resource::replication::promotion::PromoteRequest;

pub fn routes() -> Vec<Route> {
    let get = |path, command, about| RouteSpec::new(Method::GET, path, command, about);
    let post = |path, command, about| RouteSpec::new(Method::POST, path, command, about);
    let edit = |path, command, about| post(path, command, about).body::<ScopeRequest>();
    vec![
        get("/v1/site", "site status", "Get the role and lag of this site; null if it is not paired")
            .json(|admin, _| async move { super::status(&admin).await }),
        post("/v1/site/accept", "site accept", "Wait for a primary site, or replace the credentials of a paired site")
            .body::<AcceptSiteRequest>()
            .json(|admin, request| async move {
                pairing::accept(&admin, &request.body::<AcceptSiteRequest>()?.partner).await
            }),
        post(
            "/v1/site/start",
            "site start",
            "Replicate this site to one that has accepted it. If the outcome is `refused`, nothing has changed",
        )
        .body::<StartSiteRequest>()
        .json(|admin, request| async move { pairing::start(&admin, &request.body()?).await }),
        edit("/v1/site/exclude", "site exclude", "Stop replicating the buckets that match these patterns")
            .json(|admin, request| async move { scope::change(&admin, ScopeEdit::Exclude, &request.body()?).await }),
        edit("/v1/site/include", "site include", "Remove patterns from the list of excluded buckets")
            .json(|admin, request| async move { scope::change(&admin, ScopeEdit::Include, &request.body()?).await }),
        edit("/v1/site/local", "site local", "Stop replicating the identities that match these patterns")
            .json(|admin, request| async move { scope::change(&admin, ScopeEdit::Local, &request.body()?).await }),
        edit("/v1/site/share", "site share", "Remove patterns from the list of local identities")
            .json(|admin, request| async move { scope::change(&admin, ScopeEdit::Share, &request.body()?).await }),
        post(
            "/v1/site/demote",
            "site demote",
            "Make this site the standby. Each line is a JSON object with one member: `version` for each version in \
             which the sites differ, `working`, and finally `done` or `error`. If the outcome is `diverged`, the site \
             stays fenced. `keep_in` is the prefix of the names of buckets",
        )
        .body::<DemoteRequest>()
        .stream(LINES, |admin, request| async move { demotion::demote(&admin, request.body()?).await }),
        post(
            "/v1/site/check",
            "site check",
            "Find out at a primary whether a failover would work now. Newlines may precede the JSON object, whose \
             member `ready` has the result and `problems` the reasons",
        )
        .body::<SiteCheckRequest>()
        .stream(slow_json::CONTENT_TYPE, |admin, request| async move { check::check(admin, request.body()?).await }),
        get("/v1/site/promotion", "site promote", "Get the age of this site's objects and settings before a promotion")
            .json(|admin, _| async move { promotion::facts(&admin).await }),
        post("/v1/site/promote", "site promote", "Make this site the primary")
            .body::<PromoteRequest>()
            .json(|admin, request| async move { promotion::promote(&admin, &request.body()?).await }),
        post("/v1/site/release", "site release", "Open buckets that are held after a forced promotion")
            .body::<ReleaseRequest>()
            .empty(|admin, request| async move { release::release(&admin, &request.body()?).await }),
        post("/v1/site/stop", "site stop", "End the pair at this site, and drop the backlog of all its buckets")
            .body::<StopSiteRequest>()
            .empty(|admin, request| async move { pairing::stop(&admin, &request.body()?).await }),
    ]
}
