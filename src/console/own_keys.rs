//! The routes with which directory users manage their own access keys.
//!
//! They need a sign-in with the password. If a key or an STS session could use them, it could outlast its own expiry
//! and shed its own policy.

use std::time::Duration;

use holdfast_gateway::auth::rights::decide_without_bucket;
use holdfast_gateway::call::CallerIdentity;
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::json as object;

use super::reply::ConsoleError;
use super::session::{Session, SignInMethod};
use super::{ConsoleCall, ConsoleInner};
use crate::http::{HttpBody, json};
use crate::resource::key::own::{KeyOwner, MAX_KEYS};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateOwnKey {
    /// A time in RFC 3339, a duration from now, or `never`.
    expires: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokeOwnKey {
    access_key: String,
}

impl ConsoleInner {
    pub(super) async fn own_keys(&self, session: &Session) -> Result<Response<HttpBody>, ConsoleError> {
        let keys = owner(session)?.list(self.api.admin()).await?;
        let max_lifetime_s = self.longest_key()?.map(|longest| longest.as_secs());
        Ok(json(StatusCode::OK, &object!({ "keys": keys, "max_keys": MAX_KEYS, "max_lifetime_s": max_lifetime_s })))
    }

    pub(super) async fn create_own_key(
        &self,
        call: &ConsoleCall<'_>,
        session: &Session,
        CreateOwnKey { expires }: CreateOwnKey,
    ) -> Result<Response<HttpBody>, ConsoleError> {
        let create = async {
            self.check_not_denied(call, session, "iam:CreateAccessKey")?;
            Ok::<_, ConsoleError>(owner(session)?.create(self.api.admin(), &expires, self.longest_key()?).await?)
        };
        let created = create.await;
        let id = created.as_ref().map_or("", |key| &key.access_key);
        self.audit(call, Some(&session.who), "CreateAccessKey", id, created.as_ref().err());
        Ok(json(StatusCode::OK, &created?))
    }

    pub(super) async fn revoke_own_key(
        &self,
        call: &ConsoleCall<'_>,
        session: &Session,
        RevokeOwnKey { access_key }: RevokeOwnKey,
    ) -> Result<Response<HttpBody>, ConsoleError> {
        let revoked = async {
            self.check_not_denied(call, session, "iam:DeleteAccessKey")?;
            Ok::<_, ConsoleError>(owner(session)?.revoke(self.api.admin(), &access_key).await?)
        }
        .await;
        self.audit(call, Some(&session.who), "DeleteAccessKey", &access_key, revoked.as_ref().err());
        revoked.map(|()| json(StatusCode::OK, &object!({})))
    }

    fn check_not_denied(&self, call: &ConsoleCall<'_>, session: &Session, action: &str) -> Result<(), ConsoleError> {
        let context = self.rights.context(call.to_requester(&session.who));
        if decide_without_bucket(&context, action, &session.who.arn()).is_denied() {
            return Err(ConsoleError::forbidden(format!("A policy denies you {action}")));
        }
        Ok(())
    }

    fn longest_key(&self) -> Result<Option<Duration>, ConsoleError> {
        Ok(self.ldap()?.config().key_max)
    }
}

fn owner(session: &Session) -> Result<KeyOwner<'_>, ConsoleError> {
    match &session.who {
        CallerIdentity::User { name, id, limits, .. } if session.via == SignInMethod::Ldap && limits.is_empty() => {
            Ok(KeyOwner { name, id })
        }
        _ => Err(ConsoleError::forbidden("Sign in with your directory password to manage your own access keys")),
    }
}
