//! The web console: the page, who has signed in, and what they ask for, which goes on as far as their rights go.
//!
//! ```text
//! browser ─▶ site: our name? our page? ─▶ page files
//!                                      ─▶ session: whose call? ─▶ s3?bucket=B&key=K ─▶ signed with the user's key ─▶ S3
//!                                                              ─▶ v1/…  ─▶ rights ─▶ the admin API
//! ```
//! Read [`site`], [`session`] and [`reply`] first: they are what keeps it safe.

mod assets;
mod buckets;
mod object;
mod reply;
mod rights;
mod session;
mod share;
mod sign_in;
mod site;
mod ticket;
mod why;
mod zip;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_gateway::audit::{AuditSink, Record};
use holdfast_gateway::auth::rights::{ADMIN_READ, ADMIN_WRITE};
use holdfast_gateway::auth::{Asker, Buckets, Keyring, Rights, Signer};
use holdfast_gateway::call::{Origin, Who};
use holdfast_gateway::http::{Answer, Front, Way};
use holdfast_gateway::sts::code::RelyingParty;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seal::Seal;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Incoming};
use serde::de::DeserializeOwned;
use serde_json::json as object;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::assets::Assets;
use self::reply::{Refused, harden, reply};
use self::session::{Session, Sessions, Via, cookie_name};
use self::site::Site;
use self::ticket::{TICKET, Ticket};
use crate::access::activity::Activity;
use crate::admin::{self, Api, route::Ask};
use crate::config::{ConsoleConfig, WebAddress};
use crate::http::{Content, json};

/// The longest document of the page's, bytes.
const DOCUMENT_MAX: usize = 1 << 20;
/// How long one may take to arrive.
const DOCUMENT_WITHIN: Duration = Duration::from_secs(30);

/// What the console is made of.
pub struct Parted {
    /// Its settings.
    pub config: ConsoleConfig,
    /// Where this process serves S3, and whether over TLS.
    pub s3_listen: (String, bool),
    /// The region.
    pub region: String,
    /// The version of the software.
    pub version: &'static str,
    /// Everybody's keys.
    pub keyring: Arc<Keyring>,
    /// The buckets.
    pub buckets: Arc<dyn Buckets>,
    /// The admin API.
    pub api: Api,
    /// The audit records of all gateways.
    pub activity: Arc<Activity>,
    /// The identity provider that people sign in at.
    pub oidc: Option<RelyingParty>,
    /// The cluster's secret; `None`: everybody can derive it.
    pub secret: Option<ClusterSecret>,
    /// Ends streams.
    pub stop: CancellationToken,
}

/// Answers browsers. Cheap to clone.
#[derive(Clone)]
pub struct Console(Arc<Inner>);

struct Inner {
    site: Site,
    assets: Assets,
    sessions: Sessions,
    rights: Rights,
    signer: Signer,
    buckets: Arc<dyn Buckets>,
    api: Api,
    activity: Arc<Activity>,
    oidc: Option<RelyingParty>,
    s3_url: Option<WebAddress>,
    s3_listen: (String, bool),
    region: String,
    version: &'static str,
    stop: CancellationToken,
}

/// Somebody's call.
struct Call<'a> {
    way: &'a Way,
    parts: &'a Parts,
    /// The name by which the browser came.
    host: &'a str,
    origin: Origin,
}

impl Console {
    /// Made of `parts`.
    pub fn new(parts: Parted) -> Self {
        let Parted { config, s3_listen, region, version, keyring, buckets, api, activity, oidc, secret, stop } = parts;
        let random = api.access().seams().random.clone();
        // What nobody else knows, where everybody knows the cluster's: cookies then end with the process.
        let drawn = || {
            let mut bytes = [0; 32];
            random.fill(&mut bytes);
            ClusterSecret::new(bytes)
        };
        let seal = Seal::new(&secret.unwrap_or_else(drawn), "console");
        Self(Arc::new(Inner {
            site: Site::new(config.url),
            assets: Assets::new(),
            sessions: Sessions::new(keyring.clone(), seal, random, config.proxy_secret),
            rights: Rights::new(keyring.clone(), buckets.clone(), region.clone()),
            signer: Signer::new(keyring, region.clone()),
            buckets,
            api,
            activity,
            oidc,
            s3_url: config.s3_url,
            s3_listen,
            region,
            version,
            stop,
        }))
    }
}

impl Front for Console {
    fn answer(&self, way: Way, request: Request<Incoming>) -> BoxFuture<'static, Response<Answer>> {
        let console = self.0.clone();
        async move {
            let (parts, body) = request.into_parts();
            let mut body = Some(body).filter(|body| !body.is_end_stream());
            let mut response = match console.route(&way, &parts, &mut body).await {
                Ok(response) => response,
                Err(refused) => reply(refused.into(), &console.stop),
            };
            if body.is_some() {
                way.leave_unread(parts.version, &mut response);
            }
            harden(response.headers_mut());
            response
        }
        .boxed()
    }
}

impl Inner {
    async fn route(
        self: &Arc<Self>,
        way: &Way,
        parts: &Parts,
        body: &mut Option<Incoming>,
    ) -> Result<Response<Answer>, Refused> {
        let (host, path) = self.site.admit(parts)?;
        let call = Call { way, parts, host, origin: way.origin(&parts.headers) };
        let own = |response: Response<Content>| Ok(reply(response, &self.stop));
        let method = &parts.method;
        if matches!(*method, Method::GET | Method::HEAD) {
            if path.is_empty() {
                return own(self.assets.index());
            }
            if let Some(file) = self.assets.file(path) {
                return own(file);
            }
            match path {
                "file" => return self.follow(&call).await,
                "sign-in" => return own(self.ways_in(&call)),
                "sign-in/provider" => return own(self.authorization().await?),
                _ => {}
            }
        }
        if path == "session" && *method == Method::POST {
            return own(self.sign_in(&call, read(body).await?).await?);
        }
        let session = self.sessions.calling(&parts.headers, &cookie_name(host)).await?;
        match (method, path) {
            (_, "s3") => self.s3(&call, &session, body).await,
            (&Method::GET, "session") => own(self.tell(&call, &session).await?),
            (&Method::DELETE, "session") => own(self.sign_out(&call)),
            (&Method::POST, "sign-out") => own(self.sign_out_everywhere(&call, &session, read(body).await?).await?),
            (&Method::GET, "buckets") => own(buckets::list(&self.api, &self.rights, call.asker(&session.who)).await?),
            (&Method::GET, "activity") => {
                let ask = Ask::new(Vec::new(), parts.uri.query().unwrap_or_default().to_owned(), Bytes::new());
                own(why::activity(&self.activity, &self.rights, call.asker(&session.who), &ask).await)
            }
            (&Method::POST, "explain") => {
                let limit = self.sessions.of_role(session.with()).and_then(|claims| claims.policy);
                own(why::explain(&self.api, &self.rights, call.asker(&session.who), limit, read(body).await?).await?)
            }
            (&Method::POST, "ticket") => {
                let ticket = Ticket::new(session.proof, self.sessions.now_ms(), read(body).await?);
                own(json(StatusCode::OK, &object!({ "ticket": self.sessions.sealed(TICKET, &ticket) })))
            }
            (&Method::POST, "share") => {
                let endpoint = self.endpoint(host).ok_or_else(|| Refused::forbidden(share::NO_URL))?;
                own(share::link(&self.signer, &self.sessions, &endpoint, &session, read(body).await?).await?)
            }
            (_, path) if path.starts_with("v1/") => {
                let body = bytes(body).await?;
                own(self.administer(&call, &session, path, body).await?)
            }
            _ => Err(Refused(StatusCode::NOT_FOUND, "there is no such resource".to_owned())),
        }
    }

    /// Hands a request on to S3, signed with the user's key.
    async fn s3(
        &self,
        call: &Call<'_>,
        session: &Session,
        body: &mut Option<Incoming>,
    ) -> Result<Response<Answer>, Refused> {
        let named = object::named(call.parts.uri.query().unwrap_or_default());
        let mut parts = object::request(call.parts.method.clone(), &named, &call.parts.headers)?;
        parts.version = call.parts.version;
        self.signer.sign(&mut parts, session.with()).await.map_err(|_| Refused::busy())?;
        Ok(object::answer(call.way.s3(Request::from_parts(parts, body.take())).await))
    }

    /// Reads the object or the folder of a ticket.
    async fn follow(self: &Arc<Self>, call: &Call<'_>) -> Result<Response<Answer>, Refused> {
        let text = call.parts.uri.query().and_then(|query| query.strip_prefix("ticket=")).unwrap_or_default();
        let ticket: Ticket = self.sessions.opened(TICKET, text).ok_or_else(Refused::nobody)?;
        if self.sessions.now_ms() >= ticket.until_ms {
            return Err(Refused(StatusCode::GONE, "This link was good for an hour: ask for a new one".to_owned()));
        }
        let name = cookie_name(call.host);
        let session = self.sessions.following(&call.parts.headers, &name, ticket.proof).await?;
        if ticket.zip {
            let source = zip::Source::new(self.clone(), call, session, ticket.bucket.clone());
            return zip::answer(source, &ticket.bucket, ticket.key, self.sessions.now_ms()).await;
        }
        let named = object::Named::version(&ticket.bucket, &ticket.key, ticket.version.as_deref());
        let mut parts = object::request(call.parts.method.clone(), &named, &call.parts.headers)?;
        parts.version = call.parts.version;
        self.signer.sign(&mut parts, session.with()).await.map_err(|_| Refused::busy())?;
        let response = call.way.s3(Request::from_parts(parts, None)).await;
        match response.status() {
            status if status.is_client_error() || status.is_server_error() => {
                Err(Refused(status, format!("S3 did not give this object out: {status}")))
            }
            _ => Ok(ticket::answer(&ticket, response)),
        }
    }

    /// Writes down what the console itself has done or refused.
    fn audit(&self, call: &Call<'_>, who: Option<&Who>, what: &str, resource: &str, refused: Option<&Refused>) {
        let status = refused.map_or(StatusCode::OK, |refused| refused.0);
        self.api.access().audit().record(&Record {
            time_ms: self.sessions.now_ms(),
            interface: "console",
            who: &who.map_or_else(|| "unknown".to_owned(), Who::arn),
            access_key: who.and_then(Who::access_key),
            what,
            resource,
            result: holdfast_gateway::audit::result(status),
            status: status.as_u16(),
            code: None,
            why: refused.map(|refused| refused.1.clone()),
            needed: None,
            source: Some(call.origin.address),
            request_id: &format!("{:016X}", self.api.access().seams().random.next_u64()),
        });
    }

    /// Where S3 is for whoever has this page: where the settings say, or on this machine.
    fn endpoint(&self, host: &str) -> Option<String> {
        if let Some(url) = &self.s3_url {
            return Some(url.origin.clone());
        }
        let name = if host.ends_with(']') { host } else { host.rsplit_once(':').map_or(host, |(name, _)| name) };
        let (listen, secure) = &self.s3_listen;
        let port = crate::config::peers::port(listen)?;
        let scheme = if *secure { "https" } else { "http" };
        crate::config::console::is_local(host).then(|| format!("{scheme}://{name}:{port}"))
    }

    fn told(&self, call: &Call<'_>, session: &Session) -> serde_json::Value {
        let (kind, name) = match &session.who {
            Who::Anonymous => ("nobody", String::new()),
            Who::Root { .. } => ("root", "root".to_owned()),
            Who::User { name, .. } => ("user", name.to_string()),
            Who::Session { role, session, .. } => ("role", format!("{role}/{session}")),
        };
        let (via, person) = match &session.via {
            Via::Key => ("key", None),
            Via::Provider(name) => ("provider", Some(name)),
            Via::Proxy(name) => ("proxy", Some(name)),
        };
        let asker = call.asker(&session.who);
        let may = |action| self.rights.may_administer(asker, action);
        object!({
            "name": name,
            "kind": kind,
            "via": via,
            "person": person,
            "access_key": session.with().access_key,
            "until_ms": session.until_ms,
            "may_read_cluster": may(ADMIN_READ),
            "may_change_cluster": may(ADMIN_WRITE),
            "region": self.region,
            "s3_url": self.endpoint(call.host),
            "version": self.version,
        })
    }

    /// Says who has signed in; with `bucket` and `prefix`: what they may do there.
    async fn tell(&self, call: &Call<'_>, session: &Session) -> Result<Response<Content>, Refused> {
        let ask = Ask::new(Vec::new(), call.parts.uri.query().unwrap_or_default().to_owned(), Bytes::new());
        let Some(bucket) = ask.query("bucket") else { return Ok(json(StatusCode::OK, &self.told(call, session))) };
        let prefix = ask.query("prefix").unwrap_or_default();
        let may = rights::folder(&self.rights, call.asker(&session.who), &bucket, &prefix).await?;
        let versioning = buckets::versioning(&*self.buckets, &bucket).await;
        Ok(json(StatusCode::OK, &object!({ "may": may, "versioning": versioning })))
    }

    async fn administer(
        &self,
        call: &Call<'_>,
        session: &Session,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Content>, Refused> {
        let (route, parameters) = match admin::find(&call.parts.method, &format!("/{path}")) {
            Ok(found) => found,
            Err(refusal) => return Ok(*refusal),
        };
        let query = call.parts.uri.query().unwrap_or_default().to_owned();
        let ask = Ask::new(parameters, query, body);
        if let Err(refused) = rights::admit(&self.rights, call.asker(&session.who), route.right, &ask).await {
            self.audit(call, Some(&session.who), route.command, ask.parameter(0), Some(&refused));
            return Err(refused);
        }
        let asker = admin::Asker {
            who: session.who.arn(),
            access_key: session.who.access_key().map(str::to_owned),
            source: Some(call.origin.address),
            id: format!("{:016X}", self.api.access().seams().random.next_u64()),
        };
        let mut response = self.api.answer(route, ask, asker).await;
        // A trace is one gateway's, and a balancer has chosen which.
        if let Ok(name) = HeaderValue::try_from(self.activity.name()) {
            response.headers_mut().insert("x-holdfast-gateway", name);
        }
        Ok(response)
    }
}

impl Call<'_> {
    fn asker<'a>(&'a self, who: &'a Who) -> Asker<'a> {
        Asker { who, origin: self.origin, headers: &self.parts.headers }
    }
}

/// A request's body, which must be small and come soon.
async fn bytes(body: &mut Option<Incoming>) -> Result<Bytes, Refused> {
    let Some(body) = body.take() else { return Ok(Bytes::new()) };
    match timeout(DOCUMENT_WITHIN, Limited::new(body, DOCUMENT_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(_)) => Err(Refused(StatusCode::PAYLOAD_TOO_LARGE, "the body is too large or broke off".to_owned())),
        Err(_) => Err(Refused(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time".to_owned())),
    }
}

async fn read<T: DeserializeOwned>(body: &mut Option<Incoming>) -> Result<T, Refused> {
    serde_json::from_slice(&bytes(body).await?).map_err(|problem| Refused::bad(problem.to_string()))
}
