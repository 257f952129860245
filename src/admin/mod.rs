//! The admin API: JSON over HTTP. The command line uses nothing else; the console hands its users on to [`Api`], as far as their rights go.
//!
//! [`routes`] is the whole of it: what `/v1/openapi.json` says, what is answered and which command uses it come from
//! that one table. Errors are `{"error": "…"}` with a 4xx or 503. With a token configured every request carries it as
//! `Authorization: Bearer …`; without one the listener is on loopback, and requests that a web page on this machine
//! could have made are refused.

pub mod access;
mod audit;
pub mod backup;
pub mod cluster;
pub mod fault;
pub mod grant;
pub mod limits;
pub mod moving;
pub mod openapi;
pub mod remote;
pub mod route;
pub mod scrub;
pub mod trace;
pub mod undelete;

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway::metrics::GatewayMetrics;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};

pub use self::audit::AdminCaller;
use self::route::{Route, RouteRequest};
use crate::access::Access;
use crate::cluster::Cluster;
use crate::config::{Secret, peers};
use crate::http::{HttpBody, HttpHandler, HttpPeer, error};

/// Everything that the API answers, in the order of its documentation.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    [
        openapi::ROUTES,
        cluster::ROUTES,
        access::ROUTES,
        grant::ROUTES,
        limits::ROUTES,
        remote::ROUTES,
        moving::ROUTES,
        undelete::ROUTES,
        fault::ROUTES,
        scrub::ROUTES,
        backup::ROUTES,
        trace::ROUTES,
    ]
    .into_iter()
    .flatten()
}

/// What handlers work with.
pub struct AdminContext {
    /// The cluster, seen from this process.
    pub cluster: Cluster,
    /// Whom it knows.
    pub access: Access,
    /// What this process's gateway counts and tells; `None` where there is no gateway.
    pub gateway: Option<Arc<GatewayMetrics>>,
}

/// The routes with what they work with; whoever asks has been let in. Cheap to clone.
#[derive(Clone)]
pub struct Api(Arc<AdminContext>);

impl Api {
    /// Over `cluster`; `gateway`: this process's, if it has one.
    pub fn new(cluster: Cluster, access: Access, gateway: Option<Arc<GatewayMetrics>>) -> Self {
        Self(Arc::new(AdminContext { cluster, access, gateway }))
    }

    /// Everybody whom the cluster knows.
    pub fn access(&self) -> &Access {
        &self.0.access
    }

    /// Answers a request to a route, and tells the audit log what belongs there.
    pub fn answer(
        &self,
        route: &'static Route,
        ask: RouteRequest,
        asker: AdminCaller,
    ) -> BoxFuture<'static, Response<HttpBody>> {
        let (context, resource) = (self.0.clone(), audit::resource(&ask));
        let handled = (route.handle)(context.clone(), ask);
        if !audit::concerns(route) {
            return handled;
        }
        async move {
            let response = handled.await;
            audit::record(&context.access, &asker, route.command, &resource, &response);
            response
        }
        .boxed()
    }
}

/// The route of a request, with the parameters of its path.
pub fn find(method: &Method, path: &str) -> Result<(&'static Route, Vec<String>), Box<Response<HttpBody>>> {
    let mut other_method = false;
    for route in routes() {
        let Some(parameters) = route.matches(path) else { continue };
        if route.method == *method {
            return Ok((route, parameters));
        }
        other_method = true;
    }
    Err(Box::new(match other_method {
        true => error(StatusCode::METHOD_NOT_ALLOWED, "another method is needed here"),
        false => error(StatusCode::NOT_FOUND, "there is no such resource"),
    }))
}

/// Answers the admin API.
pub struct Admin {
    api: Api,
    token: Option<Secret>,
}

impl Admin {
    /// The API, guarded by `token`.
    pub fn new(api: Api, token: Option<Secret>) -> Self {
        Self { api, token }
    }

    fn asker(&self, request: &Request<Bytes>) -> AdminCaller {
        let source = request.extensions().get::<HttpPeer>().map(|peer| peer.0.ip().to_canonical());
        let id = format!("{:016X}", self.api.access().seams().random.next_u64());
        AdminCaller { who: "admin".to_owned(), access_key: None, source, id }
    }

    fn refusal(&self, request: &Request<Bytes>) -> Option<Response<HttpBody>> {
        let headers = request.headers();
        match &self.token {
            Some(token) => {
                let given = bearer(headers).is_some_and(|given| token.is(given));
                (!given).then(|| {
                    let mut refusal =
                        error(StatusCode::UNAUTHORIZED, "the admin API needs its bearer token (HOLDFAST_ADMIN_TOKEN)");
                    refusal.headers_mut().insert(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("Bearer"));
                    refusal
                })
            }
            None if headers.contains_key(header::ORIGIN) || !host_is_loopback(headers) => {
                Some(error(StatusCode::FORBIDDEN, "without a token the admin API answers only local programs"))
            }
            None => None,
        }
    }
}

impl HttpHandler for Admin {
    fn handle(&self, request: Request<Bytes>) -> BoxFuture<'static, Response<HttpBody>> {
        let path = request.uri().path().to_owned();
        let asker = self.asker(&request);
        if let Some(refusal) = self.refusal(&request) {
            audit::record(self.api.access(), &asker, request.method().as_str(), &path, &refusal);
            return futures::future::ready(refusal).boxed();
        }
        match find(request.method(), &path) {
            Ok((route, parameters)) => {
                let query = request.uri().query().unwrap_or_default().to_owned();
                self.api.answer(route, RouteRequest::new(parameters, query, request.into_body()), asker)
            }
            Err(refusal) => futures::future::ready(*refusal).boxed(),
        }
    }
}

/// The token that a request brings.
pub fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    let value = headers.get(header::AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(token)
}

/// A page that a browser loaded from elsewhere names that place, even if its name resolves to this machine.
fn host_is_loopback(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else { return false };
    peers::is_loopback(host) || peers::is_loopback(&format!("{host}:80"))
}

#[cfg(test)]
mod tests;
