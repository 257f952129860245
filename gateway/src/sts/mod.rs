//! STS on the S3 port: temporary credentials for roles. Requests are `POST /` with a form, or `/?Action=…`, as in AWS's
//! "Security Token Service API Reference": `AssumeRole` (signed for the service `sts`), `AssumeRoleWithWebIdentity`
//! (unsigned, with an identity provider's token) and `GetCallerIdentity`. MinIO's `AssumeRoleWithLDAPIdentity` is in
//! `ldap.rs`.
//!
//! ```text
//! form ─▶ Ask ─▶ may the caller take on the role? (its trust policy) ─▶ Claims ─▶ a key that nobody has to store
//! ```

pub mod code;
pub mod federated_user;
pub mod jwt;
mod ldap;
pub mod oidc;
mod response;
#[cfg(test)]
mod tests;
pub mod trust;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_protocol::document_limits::{SESSION_POLICY_BYTES, STS_FORM_BYTES};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::seam::Random;
use http::{HeaderMap, Method, StatusCode, Uri, header};
use s3s::route::S3Route;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

use self::federated_user::FederatedUser;
use self::oidc::OidcProvider;
use self::response::StsResponse;
use self::trust::RoleAssumption;
use crate::auth::facts::CallerContext;
use crate::auth::session::{SESSION_MAX_MS, SessionClaims};
use crate::auth::{Keyring, access};
use crate::call::{Call, CallerIdentity, Provenance};
use crate::ldap::{LdapService, SignInError};
use crate::query_api::{QueryApi, QueryForm};

/// The minimum session duration in seconds.
const SESSION_MIN_S: u32 = 900;
const SESSION_S: u32 = 3600;
/// The maximum duration of a session from role chaining, in seconds.
const CHAINED_MAX_S: u32 = 3600;
/// How many different roles a chain of sessions may pass through. Their names are in the token.
const CHAIN_MAX: usize = 16;

/// Handles STS requests.
pub struct Sts {
    keyring: Arc<Keyring>,
    random: Arc<dyn Random>,
    providers: Vec<OidcProvider>,
    ldap: Option<Arc<LdapService>>,
    region: String,
}

/// The reason why an STS request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StsError {
    /// The caller is not authorized.
    #[error("{0}")]
    AccessDenied(String),
    /// A parameter is invalid.
    #[error("{0}")]
    Validation(String),
    /// A required parameter is missing.
    #[error("The required parameter {0} is missing")]
    Missing(&'static str),
    /// The action is unknown.
    #[error("Could not find operation {0}")]
    Action(String),
    /// The session policy is invalid.
    #[error("{0}")]
    MalformedPolicy(String),
    /// The web identity token is invalid.
    #[error("{0}")]
    InvalidIdentityToken(String),
    /// The web identity token has expired.
    #[error("Token expired")]
    ExpiredToken,
    /// The identity provider's keys cannot be fetched.
    #[error("{0}")]
    IdpCommunication(String),
    /// A parameter of MinIO's action is invalid.
    #[error("{0}")]
    InvalidParameter(String),
    /// A directory password was not accepted.
    #[error("{0}")]
    SignIn(SignInError),
    /// The lifetime of a new session could not be limited.
    #[error("No session can be issued while the clocks of the cluster disagree")]
    TimeInDoubt,
}

impl StsError {
    fn code(&self) -> (&'static str, StatusCode) {
        match self {
            Self::AccessDenied(_) => ("AccessDenied", StatusCode::FORBIDDEN),
            Self::Validation(_) => ("ValidationError", StatusCode::BAD_REQUEST),
            Self::Missing(_) => ("MissingParameter", StatusCode::BAD_REQUEST),
            Self::Action(_) => ("InvalidAction", StatusCode::BAD_REQUEST),
            Self::MalformedPolicy(_) => ("MalformedPolicyDocument", StatusCode::BAD_REQUEST),
            Self::InvalidIdentityToken(_) => ("InvalidIdentityToken", StatusCode::BAD_REQUEST),
            Self::ExpiredToken => ("ExpiredTokenException", StatusCode::BAD_REQUEST),
            Self::IdpCommunication(_) => ("IDPCommunicationError", StatusCode::BAD_REQUEST),
            Self::SignIn(error @ SignInError::Throttled) => ("Throttling", error.status()),
            Self::SignIn(error @ SignInError::Unavailable) => ("ServiceUnavailable", error.status()),
            Self::TimeInDoubt => ("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE),
            // MinIO's code for every refusal.
            Self::InvalidParameter(_) | Self::SignIn(_) => ("InvalidParameterValue", StatusCode::BAD_REQUEST),
        }
    }
}

/// The form's fields.
struct StsParams(BTreeMap<String, String>);

impl StsParams {
    fn get(&self, name: &'static str) -> Result<&str, StsError> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty()).ok_or(StsError::Missing(name))
    }

    /// Rejects unsupported parameters, because ignoring one could narrow or widen the session unexpectedly.
    fn refuse_others(&self, known: &[&str]) -> Result<(), StsError> {
        let common = ["Action", "Version", "RoleArn", "RoleSessionName", "DurationSeconds", "Policy"];
        match self.0.keys().find(|name| !common.contains(&name.as_str()) && !known.contains(&name.as_str())) {
            Some(name) => Err(StsError::Validation(format!("{name} is not supported"))),
            None => Ok(()),
        }
    }
}

impl Sts {
    /// Creates the service for the roles in `keyring`. `providers` authenticate web identities.
    pub fn new(keyring: Arc<Keyring>, random: Arc<dyn Random>, providers: Vec<OidcProvider>, region: String) -> Self {
        Self { keyring, random, providers, ldap: None, region }
    }

    /// Also accepts the passwords of this directory.
    pub fn with_ldap(self, ldap: Option<Arc<LdapService>>) -> Self {
        Self { ldap, ..self }
    }

    async fn answer(&self, call: &Call, who: &CallerIdentity, body: Body) -> Result<StsResponse, StsError> {
        let form = QueryForm::read(&call.head, body, STS_FORM_BYTES).await;
        let form = StsParams(form.map_err(|error| StsError::Validation(error.to_string()))?.0);
        let context = CallerContext::of(call, who, self.keyring.now_ms(), &self.region);
        match (form.get("Action")?, who) {
            (action, _) if action.starts_with("AssumeRole") && self.keyring.clock().doubt().is_some() => {
                Err(StsError::TimeInDoubt)
            }
            ("AssumeRoleWithWebIdentity", _) => {
                form.refuse_others(&["WebIdentityToken", "ProviderId"])?;
                let person = self.verify(form.get("WebIdentityToken")?).await?;
                // Only the token matters, even if the request is also signed.
                self.assume(&form, &CallerContext { who: &CallerIdentity::Anonymous, ..context }, Some(&person))
            }
            ("AssumeRoleWithLDAPIdentity", _) => self.assume_with_password(call, &form).await,
            ("AssumeRole" | "GetCallerIdentity", CallerIdentity::Anonymous) => {
                Err(StsError::AccessDenied("Request is missing Authentication Token".to_owned()))
            }
            ("AssumeRole", _) => form.refuse_others(&["ExternalId"]).and_then(|()| self.assume(&form, &context, None)),
            ("GetCallerIdentity", _) => Ok(StsResponse::Caller(who.clone())),
            (other, _) => Err(StsError::Action(other.to_owned())),
        }
    }

    /// An unsigned request keeps its anonymous place, because limits on anonymous callers must not prevent sign-ins.
    async fn who(&self, call: &Call, req: &S3Request<Body>) -> S3Result<CallerIdentity> {
        let Some(credentials) = &req.credentials else { return Ok(CallerIdentity::Anonymous) };
        if req.service.as_deref() != Some("sts") {
            return Err(s3_error!(AccessDenied, "Credential should be scoped to correct service: 'sts'."));
        }
        self.keyring.admit(call, &credentials.access_key, access::token(&req.headers, &req.uri).as_deref()).await
    }

    /// The subject of a token, verified with the keys of the provider that it names.
    async fn verify(&self, token: &str) -> Result<FederatedUser, StsError> {
        let invalid = |why: &dyn ToString| StsError::InvalidIdentityToken(why.to_string());
        if self.providers.is_empty() {
            return Err(invalid(&"No OpenIDConnect provider is configured"));
        }
        let issuer = jwt::claimed_issuer(token).map_err(|bad| invalid(&bad))?;
        let provider = self.providers.iter().find(|provider| provider.issuer() == issuer);
        let provider = provider.ok_or_else(|| invalid(&jwt::TokenError::Issuer))?;
        Ok(FederatedUser::of_token(provider.name(), provider.verify(token, self.keyring.now_ms()).await?))
    }

    /// Issues credentials for the role that the form names, if the caller may assume it.
    fn assume(
        &self,
        form: &StsParams,
        context: &CallerContext<'_>,
        person: Option<&FederatedUser>,
    ) -> Result<StsResponse, StsError> {
        let (session_name, arn, who) = (form.get("RoleSessionName")?, form.get("RoleArn")?, context.who);
        let legal = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
        if !(2..=64).contains(&session_name.len()) || !session_name.chars().all(legal) {
            return Err(StsError::Validation(
                "RoleSessionName must consist of 2 to 64 letters, digits or _+=,.@-".to_owned(),
            ));
        }
        let assumption = RoleAssumption { context, person, session_name, external_id: form.get("ExternalId").ok() };
        let name = role_name(arn).ok_or_else(|| StsError::Validation(format!("{arn} is invalid")))?;
        let directory = self.keyring.directory();
        let role = directory.role(name).filter(|role| who.is_root() || assumption.decide(name, role).is_allowed());
        let action = assumption.action();
        let role = role
            .ok_or_else(|| StsError::AccessDenied(format!("Not authorized to perform {action} on resource: {arn}")))?;
        let policy = session_policy(form)?;
        let seconds = duration(form.0.get("DurationSeconds").map(String::as_str), role.session_max_s, Some(who))?;
        let federation = person.map(|person| person.identity.clone());
        let subject = federation.clone().map(|it| (it.subject, it.audience.unwrap_or_default()));
        let provenance = descend(who, directory.provenance(context.now_ms, federation))?;
        let mut expires_ms = context.now_ms + u64::from(seconds) * 1000;
        if provenance.is_unrecorded() {
            // No removal of a user can end such a chain, so it must not renew itself.
            expires_ms = expires_ms.min(provenance.issued_ms + SESSION_MAX_MS);
        }
        let claims =
            SessionClaims { role: name.to_owned(), session: session_name.to_owned(), policy, expires_ms, provenance };
        let key = self.keyring.sessions().issue(&*self.random, &claims);
        Ok(StsResponse::Role { action: action.trim_start_matches("sts:"), claims: Box::new(claims), key, subject })
    }
}

/// The policy that limits a new session, if the form has one.
fn session_policy(form: &StsParams) -> Result<Option<String>, StsError> {
    let policy = form.get("Policy").ok().map(str::to_owned);
    if let Some(text) = &policy {
        if text.len() > SESSION_POLICY_BYTES {
            return Err(StsError::Validation(format!(
                "Policy must not be longer than {SESSION_POLICY_BYTES} characters"
            )));
        }
        Policy::parse_new(text, PolicyKind::Identity, "")
            .map_err(|error| StsError::MalformedPolicy(error.to_string()))?;
    }
    Ok(policy)
}

/// Adds the user and roles whose removal ends a session that `who` starts.
fn descend(who: &CallerIdentity, mut fresh: Provenance) -> Result<Provenance, StsError> {
    let (user, mut roles) = match who {
        CallerIdentity::Anonymous | CallerIdentity::Root { .. } => (None, Vec::new()),
        CallerIdentity::User { name, .. } => (Some(name.to_string()), Vec::new()),
        CallerIdentity::Session { role, provenance, .. } => {
            if provenance.is_unrecorded() {
                (fresh.issued_ms, fresh.version) = (provenance.issued_ms, provenance.version);
            }
            (provenance.user.clone(), [&provenance.roles[..], &[role.to_string()]].concat())
        }
    };
    roles.sort();
    roles.dedup();
    match roles.len() < CHAIN_MAX {
        true => Ok(Provenance { user, roles, ..fresh }),
        false => Err(StsError::Validation(format!("A chain of sessions may pass through at most {CHAIN_MAX} roles"))),
    }
}

/// The session duration in seconds: as requested, within the role's maximum. Role chaining is limited to one hour,
/// because the holder could otherwise continue forever.
fn duration(asked: Option<&str>, of_role: u32, who: Option<&CallerIdentity>) -> Result<u32, StsError> {
    let chained = who.is_some_and(CallerIdentity::is_session);
    let most = if chained { of_role.min(CHAINED_MAX_S) } else { of_role };
    let Some(text) = asked else { return Ok(SESSION_S.min(most)) };
    match text.parse() {
        Ok(seconds) if (SESSION_MIN_S..=most).contains(&seconds) => Ok(seconds),
        Ok(seconds) if chained && (most..=of_role).contains(&seconds) => Err(StsError::Validation(
            "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining"
                .to_owned(),
        )),
        _ => Err(StsError::Validation(format!(
            "DurationSeconds must be between {SESSION_MIN_S} and {most} for this role"
        ))),
    }
}

/// The role of an ARN.
pub fn role_name(arn: &str) -> Option<&str> {
    let [_, _, service, _, account, rest] = holdfast_gateway_iam::policy::value::arn(arn)?;
    let ours = account.is_empty() || account == holdfast_gateway_iam::policy::principal::ACCOUNT;
    let name = rest.strip_prefix("role/")?.rsplit('/').next()?;
    (service == "iam" && ours && !name.is_empty()).then_some(name)
}

#[async_trait::async_trait]
impl S3Route for Sts {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, extensions: &mut http::Extensions) -> bool {
        Call::of(extensions).is_some_and(|call| call.operation == Operation::SecurityToken)
    }

    /// Authorization is done per action.
    async fn check_access(&self, _: &mut S3Request<Body>) -> S3Result<()> {
        Ok(())
    }

    async fn call(&self, mut req: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let body = std::mem::take(&mut req.input);
        let call = Call::of(&req.extensions).ok_or_else(|| s3_error!(AccessDenied))?;
        let id = call.id.to_string();
        let who = call.identify(self.who(call, &req).await?);
        let (status, text) = match self.answer(call, who, body).await {
            Ok(answer) => (StatusCode::OK, answer.xml(&id)),
            Err(refused) => {
                let (code, status) = refused.code();
                (status, QueryApi::Sts.error_document(code, &refused.to_string(), &id))
            }
        };
        let mut response = S3Response::with_status(Body::from(text), status);
        response.headers.insert(header::CONTENT_TYPE, http::HeaderValue::from_static("text/xml"));
        Ok(response)
    }
}
