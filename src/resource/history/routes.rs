//! `/v1/buckets/{name}/history` and `/v1/buckets/{name}/rewind`.

use std::sync::Arc;

use holdfast_wire::history::HistoryChange;
use http::Method;

use super::activity::{self, ActivityRequest, ActivityView};
use super::rewind::{self, RewindMode, RewindReport, RewindRequest};
use super::{HistorySpec, HistoryView};
use crate::admin::route::{Right, Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError, InvalidInput};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/history",
            "bucket history",
            "Get the window, size and earliest time of a bucket's history",
        )
        .json(show),
        RouteSpec::new(
            Method::PUT,
            "/v1/buckets/{name}/history",
            "bucket history",
            "Start a bucket's history or lengthen its window; 409 if the window is longer already",
        )
        .body::<HistorySpec>()
        .json(extend),
        // Users sign in to the console with S3 keys, none of which may be able to erase a history.
        RouteSpec::new(
            Method::POST,
            "/v1/buckets/{name}/history/shorten",
            "bucket history",
            "Shorten a bucket's history or turn it off, which erases what is outside the new window",
        )
        .right(Right::Nobody)
        .body::<HistorySpec>()
        .json(shorten),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/history/activity",
            "bucket history",
            "Count a bucket's writes and deletes in slots of time",
        )
        .query(&[
            ("from", "The start, in RFC 3339 or as an age such as `2h`; the default is the earliest time"),
            ("to", "The end, in the same forms; the default is now"),
            ("slots", "The most slots, from 1 to 500; the default is 120"),
        ])
        .json(count_changes),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/rewind",
            "rewind",
            "List one page of the keys that a rewind would change",
        )
        .right(Right::Rewrite)
        .query(&[
            ("to", "The time, in RFC 3339 or as an age such as `2h`; required"),
            ("prefix", "Only keys with this prefix"),
            ("keep-new", "With `true`, leave out the keys that had no object at that time"),
            ("cursor", "The `next` of the previous response"),
        ])
        .json(preview),
        RouteSpec::new(
            Method::POST,
            "/v1/buckets/{name}/rewind",
            "rewind",
            "Rewind keys for a few seconds; repeat the request with `next` as its cursor until that is null",
        )
        .right(Right::Rewrite)
        .body::<RewindRequest>()
        .json(apply),
    ]
}

async fn show(admin: Arc<Admin>, request: RouteRequest) -> Result<HistoryView, AdminError> {
    let bucket = admin.bucket(request.parameter(0)).await?;
    super::view(&admin, &bucket).await
}

async fn extend(admin: Arc<Admin>, request: RouteRequest) -> Result<HistoryView, AdminError> {
    let HistorySpec { days } = request.body()?;
    let window = super::window(&admin, days)?;

    let bucket = super::change(&admin, request.parameter(0), HistoryChange::Extend(window)).await?;
    super::view(&admin, &bucket).await
}

async fn shorten(admin: Arc<Admin>, request: RouteRequest) -> Result<HistoryView, AdminError> {
    let HistorySpec { days } = request.body()?;
    let window = if days == 0 { None } else { Some(super::window(&admin, days)?) };

    let bucket = super::change(&admin, request.parameter(0), HistoryChange::Shorten(window)).await?;
    super::view(&admin, &bucket).await
}

async fn count_changes(admin: Arc<Admin>, request: RouteRequest) -> Result<ActivityView, AdminError> {
    let span = ActivityRequest { from: request.query("from"), to: request.query("to"), slots: request.query("slots") };
    activity::activity(&admin, request.parameter(0), span).await
}

async fn preview(admin: Arc<Admin>, request: RouteRequest) -> Result<RewindReport, AdminError> {
    let keep_new = match request.query("keep-new") {
        None => false,
        Some(value) => value.parse::<bool>().map_err(|_| InvalidInput::Value {
            what: "keep-new".to_owned(),
            value: value.clone(),
            expected: "true or false",
        })?,
    };
    let spec = RewindRequest {
        to: request.query("to").unwrap_or_default(),
        prefix: request.query("prefix").unwrap_or_default(),
        keep_new,
        cursor: request.query("cursor"),
    };
    rewind::rewind(&admin, request.parameter(0), &spec, RewindMode::Preview).await
}

async fn apply(admin: Arc<Admin>, request: RouteRequest) -> Result<RewindReport, AdminError> {
    let spec: RewindRequest = request.body()?;
    rewind::rewind(&admin, request.parameter(0), &spec, RewindMode::Apply).await
}
