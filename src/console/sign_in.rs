//! Sign-in with an access key, a directory password, an OIDC authorization code or a proxy's user name, and sign-out.
//!
//! ```text
//! key, password ───────────────────────────────────────────────────▶ session
//! code, proxy ─▶ person ─▶ roles that trust them ─┬─ one ──────────▶ session of that role
//!                                                 ├─ several ──────▶ an encrypted choice, sent back with a role
//!                                                 └─ none ─────────▶ 403, with a trust policy for an administrator
//! ```

use std::time::Duration;

use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::ldap::{LdapLogin, LdapService};
use holdfast_gateway::sts;
use holdfast_gateway::sts::code::{AuthorizationCode, RelyingParty};
use holdfast_gateway::sts::federated_user::FederatedUser;
use holdfast_gateway_iam::policy::action::ADMIN_WRITE;
use holdfast_gateway_protocol::document_limits::SIGN_IN_BYTES;
use http::{HeaderValue, Response, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::json as object;
use tokio::time::sleep;

use super::reply::ConsoleError;
use super::session::{self, Credentials, NewSession, Session, SignInMethod, cookie_name};
use super::{ConsoleCall, ConsoleInner};
use crate::http::{HttpBody, json};
use crate::resource::key;

/// Delay before responding to a failed sign-in.
const FAILED: Duration = Duration::from_secs(1);
/// Encryption purpose and lifetime of a role choice.
const CHOICE: &[u8] = b"choice";
const CHOICE_MS: u64 = 300_000;
/// The most bytes of group names in a role choice.
const CHOICE_GROUP_BYTES: usize = SIGN_IN_BYTES / 2;

/// The body of a sign-in request.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected access_key and secret_key, username and password, oidc, proxy, or choice and role"
)]
pub enum SignInProof {
    Key(Credentials),
    Password { username: String, password: String },
    Code { oidc: AuthorizationCode },
    Proxy { proxy: String },
    Choice { choice: String, role: String },
}

/// An authorization code works only once, so this replaces it while the user chooses a role.
#[derive(Serialize, Deserialize)]
struct PendingRoleChoice {
    person: FederatedUser,
    until_ms: u64,
    /// The roles that trust the person, and the version of the identities in which they do. They replace groups that
    /// would not fit into a sign-in request.
    offered: Option<(Vec<String>, u64)>,
}

/// The user whose sessions are to be revoked.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignOut {
    user: String,
}

impl ConsoleInner {
    /// Lists the sign-in methods other than access keys.
    pub(super) fn sign_in_methods(&self, call: &ConsoleCall<'_>) -> Response<HttpBody> {
        let provider = self.oidc.as_ref().map(RelyingParty::provider);
        // The page must not send a password that would travel in clear text only to be refused.
        let is_usable = self.ldap().ok().map(|ldap| ldap.accepts_passwords_from(call.origin));
        let ldap = is_usable.map(|is_usable| if is_usable { "available" } else { "needs_tls" });
        let proxy = self.sessions.proxy_user(&call.parts.headers);
        json(StatusCode::OK, &object!({ "provider": provider, "proxy": proxy, "ldap": ldap }))
    }

    /// Returns the identity provider's authorization endpoint.
    pub(super) async fn authorization(&self) -> Result<Response<HttpBody>, ConsoleError> {
        Ok(json(StatusCode::OK, &self.relying_party()?.authorization().await.map_err(of_provider)?))
    }

    pub(super) async fn sign_in(
        &self,
        call: &ConsoleCall<'_>,
        proof: SignInProof,
    ) -> Result<Response<HttpBody>, ConsoleError> {
        // The LDAP service delays its own refusals.
        let delay = if matches!(proof, SignInProof::Password { .. }) { Duration::ZERO } else { FAILED };
        let answer = self.check(call, proof).await;
        if let Err(refused) = &answer {
            self.audit(call, None, "SignIn", "", Some(refused));
            sleep(delay).await;
        }
        answer
    }

    async fn check(&self, call: &ConsoleCall<'_>, proof: SignInProof) -> Result<Response<HttpBody>, ConsoleError> {
        self.sessions.check_time()?;
        let now_ms = self.sessions.now_ms();
        match proof {
            SignInProof::Key(given) => {
                let wrong = || {
                    ConsoleError::forbidden(
                        "The access key or secret key is incorrect, or the key is disabled or expired",
                    )
                };
                Ok(self.complete_sign_in(call, self.sessions.begin(given).await?.ok_or_else(wrong)?, ""))
            }
            SignInProof::Password { username, password } => {
                let request_id = &self.request_id();
                let login = LdapLogin { name: &username, password: &password, origin: call.origin, request_id };
                let claims = self.ldap()?.sign_in(login, session::USER).await;
                let claims = claims.map_err(|refused| ConsoleError(refused.status(), refused.to_string()))?;
                Ok(self.complete_sign_in(call, self.sessions.issue(&claims, SignInMethod::Ldap).await?, ""))
            }
            SignInProof::Code { oidc } => {
                let person = self.relying_party()?.redeem(&oidc, now_ms).await.map_err(of_provider)?;
                self.federate(call, person, None).await
            }
            SignInProof::Proxy { proxy } => self.federate(call, FederatedUser::of_proxy(proxy), None).await,
            SignInProof::Choice { choice, role } => {
                let choice = self
                    .sessions
                    .opened::<PendingRoleChoice>(CHOICE, &choice)
                    .filter(|choice| now_ms < choice.until_ms);
                let expired = || ConsoleError::forbidden("This sign-in has expired. Sign in again");
                let PendingRoleChoice { person, offered, .. } = choice.ok_or_else(expired)?;
                let Some((roles, version)) = offered else { return self.federate(call, person, Some(role)).await };
                if !roles.contains(&role) || version != self.sessions.identities_version().await {
                    return Err(expired());
                }
                let named = format!("{} of {}", person.identity.subject, person.identity.provider);
                Ok(self.complete_sign_in(call, self.sessions.assume(&person, &role).await?, &named))
            }
        }
    }

    async fn federate(
        &self,
        call: &ConsoleCall<'_>,
        person: FederatedUser,
        chosen: Option<String>,
    ) -> Result<Response<HttpBody>, ConsoleError> {
        if person.identity.audience.is_none()
            && self.sessions.proxy_user(&call.parts.headers).as_ref() != Some(&person.identity.subject)
        {
            return Err(ConsoleError::forbidden("The proxy did not authenticate this user"));
        }
        let mut roles =
            self.sessions.roles(&person, &self.rights.context(call.to_requester(&CallerIdentity::Anonymous))).await;
        roles.retain(|role| chosen.as_ref().is_none_or(|chosen| chosen == role));
        let named = format!("{} of {}", person.identity.subject, person.identity.provider);
        match roles.as_slice() {
            [role] => Ok(self.complete_sign_in(call, self.sessions.assume(&person, role).await?, &named)),
            [] => {
                let hint = match person.groups {
                    Some(_) => "",
                    None => {
                        ". The identity provider omitted the user's groups from the token, so no condition on groups \
                         can match"
                    }
                };
                let refused = ConsoleError::forbidden(format!("No role trusts {}{hint}", person.name));
                self.audit(call, None, "SignIn", &named, Some(&refused));
                Ok(json(refused.0, &object!({ "error": refused.1, "trust": person.trust_policy() })))
            }
            _ => {
                let mut choice =
                    PendingRoleChoice { person, until_ms: self.sessions.now_ms() + CHOICE_MS, offered: None };
                if choice.person.groups.iter().flatten().map(|group| group.len() + 2).sum::<usize>()
                    > CHOICE_GROUP_BYTES
                {
                    choice.person.groups = None;
                    choice.offered = Some((roles.clone(), self.sessions.identities_version().await));
                }
                Ok(json(StatusCode::OK, &object!({ "roles": roles, "choice": self.sessions.sealed(CHOICE, &choice) })))
            }
        }
    }

    fn complete_sign_in(
        &self,
        call: &ConsoleCall<'_>,
        NewSession { session, cookie, header }: NewSession,
        person: &str,
    ) -> Response<HttpBody> {
        self.audit(call, Some(&session.who), "SignIn", person, None);
        let mut told = self.told(call, &session);
        told["header"] = header.into();
        let mut response = json(StatusCode::OK, &told);
        response.headers_mut().insert(header::SET_COOKIE, self.cookie(call, &cookie, ""));
        response
    }

    fn relying_party(&self) -> Result<&RelyingParty, ConsoleError> {
        self.oidc.as_ref().ok_or_else(|| ConsoleError::bad("Single sign-on is not configured (oidc-client)"))
    }

    pub(super) fn ldap(&self) -> Result<&LdapService, ConsoleError> {
        self.api.admin().ldap.as_deref().ok_or_else(|| ConsoleError::bad("LDAP is not configured (ldap-url)"))
    }

    pub(super) fn sign_out(&self, call: &ConsoleCall<'_>) -> Response<HttpBody> {
        let mut response = json(StatusCode::OK, &object!({}));
        response.headers_mut().insert(header::SET_COOKIE, self.cookie(call, "", "; Max-Age=0"));
        response
    }

    /// Revokes all sessions of a user. Revoking another user's sessions requires the admin write permission.
    pub(super) async fn sign_out_everywhere(
        &self,
        call: &ConsoleCall<'_>,
        session: &Session,
        SignOut { user }: SignOut,
    ) -> Result<Response<HttpBody>, ConsoleError> {
        let own = matches!(&session.who, CallerIdentity::User { name, .. } if **name == *user)
            && super::denials::limited_key(&session.who).is_none();
        let answer = if own || self.rights.may_administer(call.to_requester(&session.who), ADMIN_WRITE) {
            match key::sign_out(self.api.admin(), &user).await {
                Ok(true) => Ok(json(StatusCode::OK, &object!({}))),
                Ok(false) => Err(ConsoleError::bad("no user with this name has an access key")),
                Err(_) => Err(ConsoleError::busy()),
            }
        } else {
            Err(ConsoleError::forbidden(format!("missing permission {ADMIN_WRITE}")))
        };
        self.audit(call, Some(&session.who), "SignOutEverywhere", &user, answer.as_ref().err());
        answer
    }

    fn cookie(&self, call: &ConsoleCall<'_>, value: &str, more: &str) -> HeaderValue {
        let secure = if self.site.is_secure(&call.parts.headers, call.host) { "; Secure" } else { "" };
        let (name, path) = (cookie_name(call.host), self.site.path(call.host));
        let text = format!("{name}={value}; Path={path}; HttpOnly; SameSite=Strict{secure}{more}");
        HeaderValue::try_from(text).expect("base64 and a path that was a URL's")
    }
}

fn of_provider(refused: sts::StsError) -> ConsoleError {
    match refused {
        sts::StsError::IdpCommunication(why) => {
            ConsoleError(StatusCode::BAD_GATEWAY, format!("The request to the identity provider failed: {why}"))
        }
        other => ConsoleError::forbidden(format!("The identity provider's response was rejected: {other}")),
    }
}
