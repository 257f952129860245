//! `/v1/users`.

use holdfast_wire::identity::Identities;
use http::Method;

use super::UserSpec;
use crate::admin::route::{Route, RouteSpec};
use crate::resource::principal::{self, Principal};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/users", "user list", "List users").json(|admin, _| async move {
            Ok(super::list(&admin.identities().await?, admin.seams.clock.unix_millis()))
        }),
        RouteSpec::new(Method::PUT, "/v1/users/{name}", "user set", "Create or update a user")
            .body::<UserSpec>()
            .empty(|admin, request| async move {
                let changes = |now: &Identities| {
                    super::check_not_root(now, request.parameter(0), admin.root())?;
                    super::changes(now, request.parameter(0), &request.body()?)
                };
                admin.change_identities(changes).await
            }),
        RouteSpec::new(
            Method::DELETE,
            "/v1/users/{name}",
            "user remove",
            "Delete a user with its keys, sessions and grants",
        )
        .json(|admin, request| async move { principal::remove(&admin, Principal::User(request.parameter(0))).await }),
    ]
}
