//! The remote and the access key with which two sites call each other.
//!
//! Both sites share one secret. Each has an access key with that secret, and a remote that signs with the same key.

use holdfast_gateway_iam::records::revoked_keys::RevokedKeys;
use holdfast_gateway_store::remote::endpoint::Endpoint;
use holdfast_wire::identity::{Identities, IdentityChange};
use holdfast_wire::remote::Remote;
use holdfast_wire::site::{SITE_USER, SiteMember};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::resource::bucket::standby;
use crate::resource::key::{self, KeyUpdate};
use crate::resource::remote::{self, RemoteSpec, destinations};
use crate::resource::user::{self, UserSpec};

/// The ID of the access key that has the shared secret.
pub const SITE_KEY: &str = SITE_USER;
/// The secret is as powerful as the root key, and nobody has to type it.
const SECRET_CHARS_MIN: usize = 32;

/// The other site. It needs either `endpoint` and `secret`, or `key`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PartnerSpec {
    /// The name of the remote that leads to the other site.
    pub name: String,
    /// The other site's S3 endpoint, with which the remote is added: `https://HOST:PORT`, or HTTP on loopback.
    pub endpoint: Option<String>,
    /// The secret that both sites share, of at least 32 characters.
    pub secret: Option<String>,
    /// The CA bundle (PEM) for verifying the other site. The default is the system's.
    pub ca: Option<String>,
    /// The other site's region. The default is that of this site.
    pub region: Option<String>,
    /// An existing access key of a local user, with which the other site calls. The remote must exist too.
    pub key: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum PartnerError {
    #[error("the other site needs either an endpoint and a secret, or an existing remote and key")]
    Form,
    #[error(
        "the secret of a pair of sites must have at least {SECRET_CHARS_MIN} characters; `openssl rand -hex 32` makes one"
    )]
    ShortSecret,
    #[error("the endpoint {0} must use HTTPS, because the sites exchange secret keys; HTTP works only on loopback")]
    NotConfidential(String),
    #[error(
        "bucket {bucket} uses the remote {remote:?} with another access key: choose a new name for the other site, such \
         as {remote}-site"
    )]
    RemoteInUse { remote: String, bucket: String },
}

impl PartnerSpec {
    /// The access key ID with which the other site calls.
    pub fn key(&self) -> &str {
        self.key.as_deref().unwrap_or(SITE_KEY)
    }

    /// The remote that has to be stored; `None` if it must exist.
    fn remote(&self, own_region: &str) -> Result<Option<RemoteSpec>, AdminError> {
        destinations::check_name(&self.name).map_err(AdminError::invalid)?;
        let (endpoint, secret) = match (&self.endpoint, &self.secret, &self.key) {
            (Some(endpoint), Some(secret), None) => (endpoint, secret),
            (None, None, Some(_)) if self.ca.is_none() && self.region.is_none() => return Ok(None),
            _ => return Err(AdminError::invalid(PartnerError::Form)),
        };
        if secret.chars().count() < SECRET_CHARS_MIN {
            return Err(AdminError::invalid(PartnerError::ShortSecret));
        }
        key::check_credentials(SITE_KEY, secret)?;
        if !endpoint.parse::<Endpoint>().map_err(|error| AdminError::invalid(error.to_string()))?.is_confidential() {
            return Err(AdminError::invalid(PartnerError::NotConfidential(endpoint.clone())));
        }
        Ok(Some(RemoteSpec {
            endpoint: endpoint.clone(),
            region: Some(self.region.as_deref().unwrap_or(own_region).to_owned()),
            access_key: SITE_KEY.to_owned(),
            secret_key: secret.clone(),
            ca: self.ca.clone(),
            ..RemoteSpec::default()
        }))
    }

    /// Finds all mistakes without contacting the other site. Returns the remote as it is now.
    pub async fn check(&self, admin: &Admin) -> Result<Option<Remote>, AdminError> {
        let (wanted, remotes) = (self.remote(&admin.region)?, remote::all(admin).await?);
        let known = remotes.stores.get(&self.name);
        if known.is_some_and(|known| !known.is_store()) {
            return Err(remote::not_a_store(&self.name));
        }
        let Some(wanted) = wanted else {
            standby::require_key(admin, self.key()).await?;
            return known.cloned().map(Some).ok_or_else(|| AdminError::NoSuchRemote(self.name.clone()));
        };
        remote::plan(admin, &self.name, &wanted, &remotes)?;
        if known.is_some_and(|known| known.access_key != SITE_KEY) {
            let buckets = admin.buckets().await?;
            let mut own = buckets.iter().filter(|bucket| SiteMember::of(bucket).is_none());
            if let Some(bucket) = own.find(|bucket| remote::uses(bucket, &self.name)) {
                let (remote, bucket) = (self.name.clone(), bucket.name.to_string());
                return Err(AdminError::conflict(PartnerError::RemoteInUse { remote, bucket }));
            }
        }
        Ok(known.cloned())
    }

    /// Whether [`set_remote`](Self::set_remote) or [`set_key`](Self::set_key) would change anything.
    pub async fn differs(&self, admin: &Admin) -> Result<bool, AdminError> {
        let Some(wanted) = self.remote(&admin.region)? else { return Ok(false) };
        let remotes = remote::all(admin).await?;
        let planned = remote::plan(admin, &self.name, &wanted, &remotes)?;
        let key_changes = self.key_changes(admin, &admin.identities().await?)?;
        Ok(remote::differs(admin, &self.name, &planned, &remotes)? || !key_changes.is_empty())
    }

    /// Whether [`set_key`](Self::set_key) would undo a revocation, which includes the end of an earlier pair.
    pub async fn would_revive_key(&self, admin: &Admin) -> Result<bool, AdminError> {
        let Some(secret) = self.secret.as_deref() else { return Ok(false) };
        let now = admin.identities().await?;
        Ok(admin.would_revive(&now, &RevokedKeys::of(&now), SITE_USER, SITE_KEY, secret))
    }

    /// Records that a provision file declares the key, if it exists.
    pub async fn record_declared_key(&self, admin: &Admin) -> Result<(), AdminError> {
        let Some(secret) = self.secret.as_deref() else { return Ok(()) };
        admin.record_declared(&[(SITE_KEY, secret)]).await
    }

    /// Lets this site call the other one, which need not know the secret yet.
    pub async fn set_remote(&self, admin: &Admin) -> Result<(), AdminError> {
        let Some(wanted) = self.remote(&admin.region)? else { return Ok(()) };
        remote::set(admin, &self.name, &wanted, false).await.map(drop)
    }

    /// Lets the other site sign its requests. The key has no permissions; only the link admits it.
    pub async fn set_key(&self, admin: &Admin) -> Result<(), AdminError> {
        admin.change_identities(|now| self.key_changes(admin, now)).await.map(drop)
    }

    /// A key or user that an operator has disabled stays disabled.
    fn key_changes(&self, admin: &Admin, now: &Identities) -> Result<Vec<IdentityChange>, AdminError> {
        let Some(secret) = self.secret.as_deref() else { return Ok(Vec::new()) };
        let update = KeyUpdate { user: Some(SITE_USER), secret: Some(secret), ..KeyUpdate::default() };
        let mut changes = user::changes(now, SITE_USER, &UserSpec::default())?;
        changes.extend(key::changes(admin, now, SITE_KEY, update)?);
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(endpoint: &str, secret: &str) -> PartnerSpec {
        let (endpoint, secret) = (Some(endpoint.to_owned()), Some(secret.to_owned()));
        PartnerSpec { name: "west".to_owned(), endpoint, secret, ..PartnerSpec::default() }
    }

    #[test]
    fn the_remote_signs_with_the_shared_secret() {
        let secret = "s".repeat(SECRET_CHARS_MIN);
        let remote = spec("https://west.example", &secret).remote("eu-1").unwrap().unwrap();
        assert_eq!((remote.access_key.as_str(), remote.secret_key), (SITE_KEY, secret));
        assert_eq!((remote.region.as_deref(), remote.buckets), (Some("eu-1"), None));
    }

    #[test]
    fn weak_secrets_plain_http_and_mixed_forms_are_refused() {
        let secret = "s".repeat(SECRET_CHARS_MIN);
        let valid = spec("https://west.example", &secret);
        for (spec, expected) in [
            (spec("https://west.example", &secret[1..]), "at least 32"),
            (spec("http://west.example", &secret), "must use HTTPS"),
            (PartnerSpec { key: Some("AKIA1".to_owned()), ..valid.clone() }, "either"),
            (PartnerSpec { secret: None, ..valid.clone() }, "either"),
            (PartnerSpec { name: "far west".to_owned(), ..valid }, "spaces"),
        ] {
            let error = spec.remote("eu-1").unwrap_err();
            assert!(error.status() == 400 && error.to_string().contains(expected), "{error}");
        }
    }
}
