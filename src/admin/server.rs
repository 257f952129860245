//! Dispatches requests to routes, and authenticates those that arrive on the admin listener.
//!
//! If a token is configured, every request must carry it as `Authorization: Bearer …`. Otherwise the listener is on
//! loopback, and requests that a web page on this machine could have made are rejected.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway::call::ClientOrigin;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};

use super::audit::{self, AdminCaller, LateOutcome};
use super::context::Admin;
use super::route::{Route, RouteRequest};
use crate::config::Secret;
use crate::config::console::is_local;
use crate::http::{Access, HttpBody, HttpHandler, error};

/// The message of status 405.
pub const UNSUPPORTED_METHOD: &str = "this path does not support this method";

/// The routes with their context. Callers must have authorized the request. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    admin: Arc<Admin>,
    routes: Arc<[Route]>,
}

impl Api {
    pub fn new(admin: Admin, routes: Vec<Route>) -> Self {
        Self { admin: Arc::new(admin), routes: routes.into() }
    }

    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Returns the matching route with its path parameters, or else a 404 or 405 response.
    pub fn find(&self, method: &Method, path: &str) -> Result<(&Route, Vec<String>), Box<Response<HttpBody>>> {
        let mut other_method = false;
        for route in self.routes.iter() {
            let Some(parameters) = route.spec.matches(path) else { continue };
            if route.spec.method == *method {
                return Ok((route, parameters));
            }
            other_method = true;
        }

        // An unset shell variable in a command leaves a parameter empty.
        let empty_parameter = self.routes.iter().find_map(|route| route.spec.empty_parameter(path));
        Err(Box::new(match (other_method, empty_parameter) {
            (true, _) => error(StatusCode::METHOD_NOT_ALLOWED, UNSUPPORTED_METHOD),
            (false, Some(name)) => error(StatusCode::NOT_FOUND, &format!("the {} is empty", name.replace('_', " "))),
            (false, None) => error(StatusCode::NOT_FOUND, "no such resource"),
        }))
    }

    /// Runs the route's handler, and records changes in the audit log.
    pub fn call(
        &self,
        route: &Route,
        request: RouteRequest,
        caller: AdminCaller,
    ) -> BoxFuture<'static, Response<HttpBody>> {
        let (admin, command, resource) = (self.admin.clone(), route.spec.command, audit::resource(&request));
        let handled = (route.handler)(admin.clone(), request);
        if !audit::concerns(&route.spec) {
            return handled;
        }
        async move {
            let mut pending = audit::PendingRecord { admin, caller, what: command, resource, is_recorded: false };
            let mut response = handled.await;
            if let Some(outcome) = response.extensions_mut().remove::<LateOutcome>() {
                // The task ends with the work, which ends at the latest when the response is dropped.
                tokio::spawn(async move {
                    let late = outcome.response().await;
                    pending.finish(&late);
                });
            } else {
                pending.finish(&response);
            }
            response
        }
        .boxed()
    }
}

/// Serves the API on the admin listener.
pub struct AdminServer {
    api: Api,
    token: Option<Secret>,
}

impl AdminServer {
    pub fn new(api: Api, token: Option<Secret>) -> Self {
        Self { api, token }
    }

    fn caller(&self, request: &Request<Bytes>) -> AdminCaller {
        let source = request.extensions().get::<ClientOrigin>().map(|origin| origin.address);
        let id = format!("{:016X}", self.api.admin.seams.random.next_u64());
        AdminCaller { who: "admin".to_owned(), who_id: None, access_key: None, source, id }
    }

    fn refusal(&self, request: &Request<Bytes>) -> Option<Response<HttpBody>> {
        let headers = request.headers();
        match &self.token {
            Some(token) => {
                let given = bearer(headers).is_some_and(|given| token.is(given));
                (!given).then(|| {
                    let mut refusal = error(
                        StatusCode::UNAUTHORIZED,
                        "the admin API requires a valid bearer token (HOLDFAST_ADMIN_TOKEN)",
                    );
                    refusal.headers_mut().insert(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("Bearer"));
                    refusal
                })
            }
            None if headers.contains_key(header::ORIGIN) || !host_is_loopback(headers) => Some(error(
                StatusCode::FORBIDDEN,
                "without an admin token, the admin API accepts requests only from local programs",
            )),
            None => None,
        }
    }
}

impl HttpHandler for AdminServer {
    fn access(&self, request: &Request<Bytes>) -> Access {
        let Some(refusal) = self.refusal(request) else { return Access::Authenticated };
        let (method, path) = (request.method().as_str(), request.uri().path());
        audit::record(&self.api.admin, &self.caller(request), method, path, &refusal);
        Access::Refused(Box::new(refusal))
    }

    fn handle(&self, request: Request<Bytes>) -> BoxFuture<'static, Response<HttpBody>> {
        let path = request.uri().path().to_owned();
        let caller = self.caller(&request);
        match self.api.find(request.method(), &path) {
            Ok((route, parameters)) => {
                let query = request.uri().query().unwrap_or_default().to_owned();
                self.api.call(route, RouteRequest::new(parameters, query, request.into_body()), caller)
            }
            Err(refusal) => futures::future::ready(*refusal).boxed(),
        }
    }
}

/// The bearer token of a request.
pub fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    let value = headers.get(header::AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(token)
}

/// Prevents DNS rebinding: a browser sends the page's own host name, even if that name resolves to this machine.
fn host_is_loopback(headers: &HeaderMap) -> bool {
    headers.get(header::HOST).and_then(|host| host.to_str().ok()).is_some_and(is_local)
}
