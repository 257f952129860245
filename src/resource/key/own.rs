//! The access keys that directory users create and revoke for themselves.

use std::time::Duration;

use holdfast_gateway_iam::{ldap, records};
use holdfast_wire::identity::{EntityKind, Identities};
use http::StatusCode;

use super::model::{self, KeyView};
use super::{CreatedKey, KeyUpdate};
use crate::admin::{Admin, AdminError};
use crate::text::timestamp;

/// A user who has this many keys cannot create another. Expired keys count, because they are stored too.
pub const MAX_KEYS: usize = 10;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum OwnKeyError {
    #[error("Your directory account no longer has access")]
    NoAccess,
    #[error("You can have at most {MAX_KEYS} access keys. Revoke one to create another")]
    TooMany,
    #[error("The expiry must be in the future")]
    Past,
    #[error("A key must expire within {0} (ldap-key-max)")]
    TooLong(String),
}

impl From<OwnKeyError> for AdminError {
    fn from(error: OwnKeyError) -> Self {
        let status = match error {
            OwnKeyError::NoAccess => StatusCode::FORBIDDEN,
            OwnKeyError::TooMany => StatusCode::CONFLICT,
            OwnKeyError::Past | OwnKeyError::TooLong(_) => StatusCode::BAD_REQUEST,
        };
        Self::Resource { status, cause: error.into() }
    }
}

/// A directory user who has signed in with their password.
#[derive(Clone, Copy)]
pub struct KeyOwner<'a> {
    pub name: &'a str,
    /// The canonical id, which a later user of the same name does not share.
    pub id: &'a str,
}

impl KeyOwner<'_> {
    pub async fn list(self, admin: &Admin) -> Result<Vec<KeyView>, AdminError> {
        let now = admin.identities().await?;
        self.check(admin, &now)?;
        Ok(now.keys_of(self.name).map(|(id, key)| model::view(&now, id, key)).collect())
    }

    /// Creates a key. `expires` is as [`timestamp::parse`] reads it, and at most `longest` from now.
    pub async fn create(
        self,
        admin: &Admin,
        expires: &str,
        longest: Option<Duration>,
    ) -> Result<CreatedKey, AdminError> {
        let now_ms = admin.seams.clock.unix_millis();
        check_expiry(timestamp::parse(expires, now_ms)?, now_ms, longest)?;
        let key = super::generate(admin, self.name);
        let (user, secret) = (Some(self.name), Some(key.secret_key.as_str()));
        let update = KeyUpdate { user, secret, expires: Some(expires), ..KeyUpdate::default() };
        admin
            .change_identities(|now| {
                self.check(admin, now)?;
                if now.keys_of(self.name).nth(MAX_KEYS - 1).is_some() {
                    return Err(OwnKeyError::TooMany.into());
                }
                super::changes(admin, now, &key.access_key, update)
            })
            .await?;
        Ok(key)
    }

    /// Deletes a key. Somebody else's key is reported like one that does not exist.
    pub async fn revoke(self, admin: &Admin, id: &str) -> Result<(), AdminError> {
        let decide = |now: &Identities| {
            self.check(admin, now)?;
            match now.keys.get(id) {
                Some(key) if key.user == self.name => Ok(super::remove(now, id)),
                _ => Err(AdminError::NoSuch { kind: EntityKind::Key, name: id.to_owned() }),
            }
        };
        admin.change_identities(decide).await.map(drop)
    }

    /// The session was verified against the gateway's copy of the identities, which may be older than `now`.
    fn check(self, admin: &Admin, now: &Identities) -> Result<(), OwnKeyError> {
        let has_access = ldap::is_directory_user(now, self.name)
            && records::owner_id(now, self.name).is_ok_and(|id| id == self.id)
            && ldap::block(now, self.name, admin.seams.clock.unix_millis()).is_none();
        if has_access { Ok(()) } else { Err(OwnKeyError::NoAccess) }
    }
}

fn check_expiry(expires_ms: Option<u64>, now_ms: u64, longest: Option<Duration>) -> Result<(), OwnKeyError> {
    let lasts_ms = expires_ms.map_or(u64::MAX, |at| at.saturating_sub(now_ms));
    match longest.map(|longest| longest.as_millis() as u64) {
        _ if lasts_ms == 0 => Err(OwnKeyError::Past),
        Some(longest_ms) if lasts_ms > longest_ms => Err(OwnKeyError::TooLong(timestamp::format_duration(longest_ms))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_is_in_the_future_and_within_the_limit() {
        let (minute, too_long) = (Some(Duration::from_secs(60)), || Err(OwnKeyError::TooLong("1m".to_owned())));
        assert_eq!(check_expiry(Some(60_005), 5, minute), Ok(()));
        assert_eq!(check_expiry(Some(60_006), 5, minute), too_long());
        assert_eq!(check_expiry(None, 5, minute), too_long());
        assert_eq!(check_expiry(None, 5, None), Ok(()));
        assert_eq!(check_expiry(Some(5), 5, None), Err(OwnKeyError::Past));
        assert_eq!(check_expiry(Some(4), 5, minute), Err(OwnKeyError::Past));
    }
}
