//! STS response documents.

use holdfast_gateway_iam::policy::Caller;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_protocol::error_xml::{element, iso_8601};

use crate::auth::session::{SessionClaims, SessionKey};
use crate::call::CallerIdentity;
use crate::query_api::QueryApi;

/// The result of an STS action.
pub enum StsResponse {
    /// Temporary credentials for a role.
    Role {
        action: &'static str,
        /// The role, session and expiry of the credentials.
        claims: Box<SessionClaims>,
        key: SessionKey,
        /// Subject and audience of a web identity.
        subject: Option<(String, String)>,
    },
    /// Temporary credentials for a directory user, which expire at this time in Unix milliseconds.
    DirectoryUser { key: SessionKey, expires_ms: u64 },
    /// The caller's identity.
    Caller(CallerIdentity),
}

fn credentials(xml: &mut String, key: &SessionKey, expires_ms: u64) {
    xml.push_str("<Credentials>");
    element(xml, "AccessKeyId", &key.access_key);
    element(xml, "SecretAccessKey", key.secret.expose());
    element(xml, "SessionToken", &key.token);
    element(xml, "Expiration", &iso_8601(expires_ms).unwrap_or_default());
    xml.push_str("</Credentials>");
}

impl StsResponse {
    /// Serializes the response as XML.
    pub fn xml(&self, request_id: &str) -> String {
        match self {
            Self::Role { action, claims, key, subject } => QueryApi::Sts.document(action, request_id, |xml| {
                let SessionClaims { role, session, expires_ms, .. } = &**claims;
                xml.push_str("<AssumedRoleUser>");
                element(xml, "AssumedRoleId", &format!("{role}:{session}"));
                let caller = Caller::Role { role, session };
                element(xml, "Arn", &caller.arn().unwrap_or_default());
                xml.push_str("</AssumedRoleUser>");
                credentials(xml, key, *expires_ms);
                if let Some((subject, audience)) = subject {
                    element(xml, "SubjectFromWebIdentityToken", subject);
                    element(xml, "Audience", audience);
                }
            }),
            Self::DirectoryUser { key, expires_ms } => {
                QueryApi::Sts
                    .document("AssumeRoleWithLDAPIdentity", request_id, |xml| credentials(xml, key, *expires_ms))
            }
            Self::Caller(who) => QueryApi::Sts.document("GetCallerIdentity", request_id, |xml| {
                element(xml, "Arn", &who.arn());
                element(xml, "UserId", &who.owner().unwrap_or_default());
                element(xml, "Account", ACCOUNT);
            }),
        }
    }
}
