//! The routes with which directory users manage their own access keys.
//!
//! They need a sign-in with the password. If a key or an STS session could use them, it could outlast its own expiry
//! and shed its own policy.

use std::time::Duration;

use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::iam::{IamPermission, IamResource, IamSubject};
use holdfast_gateway_iam::records::details::Details;
use holdfast_wire::identity::EntityKind;
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::json as object;

use super::reply::ConsoleError;
use super::session::{Session, SignInMethod};
use super::{ConsoleCall, ConsoleInner};
use crate::admin::AdminError;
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
            self.check_not_denied(call, session, "CreateAccessKey").await?;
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
            self.check_not_denied(call, session, "DeleteAccessKey").await?;
            Ok::<_, ConsoleError>(owner(session)?.revoke(self.api.admin(), &access_key).await?)
        }
        .await;
        self.audit(call, Some(&session.who), "DeleteAccessKey", &access_key, revoked.as_ref().err());
        revoked.map(|()| json(StatusCode::OK, &object!({})))
    }

    /// Applies the user's denials of the IAM action that does the same.
    async fn check_not_denied(
        &self,
        call: &ConsoleCall<'_>,
        session: &Session,
        action: &str,
    ) -> Result<(), ConsoleError> {
        let now = self.api.admin().identities().await?;
        let details = Details::of(&now, EntityKind::User, owner(session)?.name).map_err(AdminError::from)?;
        let user = IamResource { arn: session.who.arn(), tags: details.tags };

        let permission = IamPermission::granted(self.rights.context(call.to_requester(&session.who)), action);
        let subject = IamSubject { resources: vec![user], ..IamSubject::default() };
        permission.check(&subject).map_err(|error| ConsoleError::forbidden(error.message))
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
