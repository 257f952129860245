//! `/v1/replication` and `/v1/buckets/{name}/replication`.
//!
//! Responses name remotes and quote their errors, which bucket owners must not see. The routes therefore need the admin
//! permissions, and not those of the bucket.

use http::Method;

use super::demotion::{self, DemoteRequest, LINES};
use super::promotion::{self, PromoteRequest};
use super::start::{self, StartReplicationRequest};
use super::{AllowPartnerRequest, StopReplicationRequest, VerifyReplicationRequest};
use crate::admin::listing::{AFTER, bucket_listing};
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    let post = |path, command, about| RouteSpec::new(Method::POST, path, command, about);
    vec![
        RouteSpec::new(Method::GET, "/v1/replication", "replicate status", "List the replicated buckets with their lag")
            .query(&[("bucket", "List only this bucket"), AFTER])
            .json(|admin, request| async move {
                let only = request.query("bucket");
                bucket_listing(&request, |after| super::status(&admin, only.as_deref(), after)).await
            }),
        RouteSpec::new(
            Method::GET,
            "/v1/replication/candidates",
            "replicate start",
            "List the buckets whose replication is suspended",
        )
        .query(&[("to", "List instead the buckets that may replicate to this remote, or already do"), AFTER])
        .json(|admin, request| async move {
            let to = request.query("to");
            bucket_listing(&request, |after| start::candidates(&admin, to.as_deref(), after)).await
        }),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/replication/overwrites",
            "replicate start",
            "List one page of what starting or resuming would overwrite, delete or bring back at the destination",
        )
        .query(&[("after", "Continue after this position, which the previous page has returned as `next`"), ("to", "The remote, if the bucket is not replicated yet and several offer it a destination")])
        .json(|admin, request| async move {
            start::overwrites(&admin, request.parameter(0), request.query("to").as_deref(), request.query("after")).await
        }),
        post("/v1/buckets/{name}/replication/start", "replicate start", "Start or resume replicating a bucket")
            .body::<StartReplicationRequest>()
            .json(|admin, request| async move { start::start(&admin, request.parameter(0), &request.body()?).await }),
        post(
            "/v1/buckets/{name}/replication/verify",
            "replicate verify",
            "Start a pass that compares both sides and repairs differences; the status reports its result",
        )
        .body::<VerifyReplicationRequest>()
        .empty(|admin, request| async move { super::verify(&admin, request.parameter(0), &request.body()?).await }),
        post(
            "/v1/buckets/{name}/replication/demote",
            "replicate demote",
            "Make a bucket the standby. Each line is a JSON object with one member: `version` for each version in \
             which the sites differ, `working`, and finally `done` or `error`. If the outcome is `diverged`, the \
             bucket stays fenced",
        )
        .body::<DemoteRequest>()
        .stream(LINES, |admin, request| async move {
            demotion::demote(&admin, request.parameter(0), request.body()?).await
        }),
        post("/v1/buckets/{name}/replication/promote", "replicate promote", "Make a bucket the primary")
            .body::<PromoteRequest>()
            .json(|admin, request| async move {
                promotion::promote(&admin, request.parameter(0), &request.body()?).await
            }),
        post("/v1/buckets/{name}/replication/stop", "replicate stop", "Stop replicating a bucket, and drop its backlog")
            .body::<StopReplicationRequest>()
            .empty(|admin, request| async move { super::stop(&admin, request.parameter(0), &request.body()?).await }),
        post(
            "/v1/buckets/{name}/replication/allow",
            "replicate allow",
            "Set the access key with which the other site calls a bucket",
        )
        .body::<AllowPartnerRequest>()
        .json(|admin, request| async move { super::allow(&admin, request.parameter(0), request.body()?).await }),
    ]
}
