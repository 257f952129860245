//! One folder for each thing that an operator manages.
//!
//! In each folder, `command.rs` has the command's arguments and text output, `routes.rs` has its part of the admin API,
//! and the other files have the logic. Commands are registered in `crate::cli`, and routes below.

pub mod bucket;
pub mod certs;
pub mod cluster;
pub mod data_dir;
pub mod doctor;
pub mod encryption;
pub mod explain;
pub mod fault;
pub mod group;
pub mod health;
pub mod history;
pub mod identity;
pub mod inline;
pub mod key;
pub mod ldap;
pub mod lifecycle;
pub mod migration;
pub mod node;
pub mod parked;
pub mod policy;
pub mod principal;
pub mod provision;
pub mod remote;
pub mod replication;
pub mod role;
pub mod scrub;
pub mod settings;
pub mod site;
pub mod tenant;
pub mod trace;
pub mod undelete;
pub mod user;

use http::Method;

use crate::admin::openapi;
use crate::admin::route::{Route, RouteSpec};
use crate::backup;

/// All routes of the admin API.
pub fn routes() -> Vec<Route> {
    let about = "Get the OpenAPI 3.1 document of this API";
    let document = RouteSpec::new(Method::GET, "/v1/openapi.json", "openapi", about)
        .json(|_, _| async { Ok(openapi::document(&routes()).as_object().cloned().unwrap_or_default()) });
    let resources = [
        backup::routes::routes(),
        bucket::routes::routes(),
        cluster::routes::routes(),
        encryption::routes::routes(),
        explain::routes::routes(),
        fault::routes::routes(),
        group::routes::routes(),
        history::routes::routes(),
        key::routes::routes(),
        ldap::routes::routes(),
        lifecycle::routes::routes(),
        migration::routes::routes(),
        node::routes::routes(),
        parked::routes::routes(),
        policy::routes::routes(),
        provision::routes::routes(),
        remote::routes::routes(),
        replication::routes::routes(),
        role::routes::routes(),
        scrub::routes::routes(),
        site::routes::routes(),
        tenant::routes::routes(),
        trace::routes::routes(),
        undelete::routes::routes(),
        user::routes::routes(),
    ];
    resources.into_iter().flatten().chain([document]).collect()
}
