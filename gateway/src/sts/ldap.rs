//! MinIO's action `AssumeRoleWithLDAPIdentity`, which starts a session of a directory user. It names no role.

use std::time::Duration;

use super::response::StsResponse;
use super::{SESSION_MIN_S, SESSION_S, Sts, StsError, StsParams, session_policy};
use crate::auth::session::SessionClaims;
use crate::call::Call;
use crate::ldap::LdapLogin;

/// MinIO's maximum. Clients renew their credentials when they expire, so a longer session is shortened and not refused.
const REQUESTED_MAX_S: u32 = 365 * 86_400;

impl Sts {
    pub(super) async fn assume_with_password(&self, call: &Call, form: &StsParams) -> Result<StsResponse, StsError> {
        form.refuse_others(&["LDAPUsername", "LDAPPassword"])?;
        if form.get("RoleArn").is_ok() {
            return Err(StsError::Validation("RoleArn is not supported: the user's own policies apply".to_owned()));
        }
        let (name, password) = (form.get("LDAPUsername")?, form.get("LDAPPassword")?);
        let policy = session_policy(form)?;
        let seconds = form.get("DurationSeconds").map_or(Some(SESSION_S), |text| text.parse().ok());
        let seconds =
            seconds.filter(|seconds| (SESSION_MIN_S..=REQUESTED_MAX_S).contains(seconds)).ok_or_else(|| {
                StsError::InvalidParameter(format!(
                    "DurationSeconds must be between {SESSION_MIN_S} and {REQUESTED_MAX_S}"
                ))
            })?;
        let unconfigured = || StsError::InvalidParameter("LDAP is not configured on this gateway (ldap-url)".into());
        let login = LdapLogin { name, password, origin: call.origin, request_id: call.id.as_str() };
        let signed_in =
            self.ldap.as_ref().ok_or_else(unconfigured)?.sign_in(login, Duration::from_secs(seconds.into()));
        let claims = SessionClaims { policy, ..signed_in.await.map_err(StsError::SignIn)? };
        let key = self.keyring.sessions().issue(&*self.random, &claims);
        Ok(StsResponse::DirectoryUser { key, expires_ms: claims.expires_ms })
    }
}
