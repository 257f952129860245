//! Directory users, and the one rule that decides whether their keys and sessions work.

use holdfast_wire::identity::{Identities, IdentityChange, LDAP_USER_RECORD};
use serde::{Deserialize, Serialize};

use super::{Dn, indexed, read, reindex, valid_until_ms, write};
use crate::records::owner_id;

/// What the directory last said about a user. It is separate from `User::enabled`, which only operators change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LdapState {
    /// An operator has declared the user, and its entry has not been read yet.
    Pending,
    Active,
    /// The account is disabled or has expired.
    Disabled,
    /// The entry is outside the user filter or the user bases.
    Excluded,
    Gone,
}

impl LdapState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Disabled => "disabled",
            Self::Excluded => "excluded",
            Self::Gone => "gone",
        }
    }

    fn meaning(self) -> &'static str {
        match self {
            Self::Pending => "the user's directory entry has not been found yet",
            Self::Active => "the user is in the directory",
            Self::Disabled => "the account is disabled or expired in the directory",
            Self::Excluded => "the user's directory entry is outside ldap-user-filter or ldap-user-base",
            Self::Gone => "the user's entry is no longer in the directory",
        }
    }
}

/// The link between a user and an entry in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapUser {
    /// Where the entry was last seen.
    pub dn: Dn,
    /// The entry's permanent ID as `ATTRIBUTE=VALUE`; `None` if the entry was never seen.
    pub id: Option<String>,
    pub state: LdapState,
    /// Until when a sign-in vouches for the user while rounds do not, in Unix milliseconds.
    pub confirmed_until_ms: u64,
    /// Replaces all other deadlines, if those of the rounds do not cover this user.
    pub deadline_ms: Option<u64>,
    /// The DN under which an operator declared the user.
    declared: Option<Dn>,
    /// How often all of the user's sessions were ended.
    sign_outs: u64,
    /// The user's canonical ID. An older release removes a user without this record, which must not pass to the next.
    owner: String,
}

/// Why a directory user's keys and sessions do not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LdapBlock {
    #[error("an operator has disabled the user")]
    Operator,
    #[error("{}", .0.meaning())]
    Directory(LdapState),
    #[error("the directory has not confirmed the user within ldap-stale-max")]
    Stale,
    #[error("the user has no policy and is in no group")]
    NoPolicy,
}

impl LdapBlock {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Operator => "disabled",
            Self::Directory(LdapState::Disabled) => "disabled-in-directory",
            Self::Directory(state) => state.as_str(),
            Self::Stale => "stale",
            Self::NoPolicy => "no-policy",
        }
    }
}

/// Why a user cannot be linked to a directory entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LdapLinkError {
    #[error("user {0:?} is a local user; choose another name for the directory user, or remove the local user first")]
    Local(String),
    #[error("user {user:?} already belongs to the directory entry {dn}; remove the user first")]
    OtherEntry { user: String, dn: Dn },
    #[error("the directory entry {dn} already belongs to user {user:?}")]
    Declared { user: String, dn: Dn },
}

impl LdapUser {
    /// A pending link for the user `name`.
    pub fn new(now: &Identities, name: &str, dn: Dn) -> Self {
        Self {
            dn,
            id: None,
            state: LdapState::Pending,
            confirmed_until_ms: 0,
            deadline_ms: None,
            declared: None,
            sign_outs: 0,
            owner: owner_id(now, name),
        }
    }

    /// When the user becomes stale, in Unix milliseconds.
    pub fn until_ms(&self, now: &Identities) -> u64 {
        self.deadline_ms.unwrap_or_else(|| valid_until_ms(now).unwrap_or(0).max(self.confirmed_until_ms))
    }

    /// Until when the keys and sessions of the user `name`, whose link this is, work.
    pub fn access(&self, now: &Identities, name: &str) -> Result<u64, LdapBlock> {
        let user = now.users.get(name).filter(|user| user.enabled).ok_or(LdapBlock::Operator)?;
        if self.state != LdapState::Active {
            return Err(LdapBlock::Directory(self.state));
        }
        // Otherwise somebody who has left their last group would keep the buckets that they own.
        if user.policies.is_empty() && now.groups_of(name).next().is_none() {
            return Err(LdapBlock::NoPolicy);
        }
        Ok(self.until_ms(now))
    }

    /// What a session carries, so that it ends with a sign-out and is never valid for another entry.
    pub fn session_mark(&self) -> String {
        format!("{};{}", self.sign_outs, self.id.as_deref().unwrap_or_default())
    }

    /// Whether both links are of the same user, and say the same about its entry.
    pub fn agrees_with(&self, other: &Self) -> bool {
        (&self.owner, &self.id, &self.dn, self.state) == (&other.owner, &other.id, &other.dn, other.state)
    }

    /// The DN by which the user is found. That of a deleted entry is free for the next.
    fn dn_key(&self) -> Option<&str> {
        (self.state != LdapState::Gone).then_some(self.dn.as_str())
    }
}

/// The link of a directory user; `None` for a local user.
pub fn user(now: &Identities, name: &str) -> Option<LdapUser> {
    stored(now, name).filter(|link| link.owner == owner_id(now, name))
}

fn stored(now: &Identities, name: &str) -> Option<LdapUser> {
    read(now, &format!("{LDAP_USER_RECORD}{name}"))
}

/// The names that have a link.
pub fn user_names(now: &Identities) -> Vec<String> {
    let names = now.policies.with_prefix(LDAP_USER_RECORD).map(|(record, _)| &record[LDAP_USER_RECORD.len()..]);
    names.filter(|name| !name.contains(',')).map(str::to_owned).collect()
}

/// The user whose entry has this ID.
pub fn user_with_id(now: &Identities, id: &str) -> Option<(String, LdapUser)> {
    found_by(now, id, |link| link.id.as_deref() == Some(id))
}

/// The pending user that was declared with this DN.
pub fn pending_user_at(now: &Identities, dn: &Dn) -> Option<(String, LdapUser)> {
    found_by(now, dn.as_str(), |link| link.dn == *dn && link.state == LdapState::Pending)
}

/// The user whose entry was last seen at this DN, or who was declared with it.
pub fn user_at(now: &Identities, dn: &Dn) -> Option<String> {
    found_by(now, dn.as_str(), |link| link.dn_key() == Some(dn.as_str())).map(|(name, _)| name)
}

fn found_by(now: &Identities, key: &str, fits: impl Fn(&LdapUser) -> bool) -> Option<(String, LdapUser)> {
    let mut names = indexed(now, LDAP_USER_RECORD, key).into_iter().filter(|name| now.users.contains_key(name));
    names.find_map(|name| user(now, &name).filter(&fits).map(|link| (name, link)))
}

/// Why the keys and sessions of a directory user do not work. `None` if they do, and for a local user.
pub fn block(now: &Identities, name: &str, now_ms: u64) -> Option<LdapBlock> {
    match user(now, name)?.access(now, name) {
        Ok(until_ms) => (now_ms >= until_ms).then_some(LdapBlock::Stale),
        Err(block) => Some(block),
    }
}

/// The changes that link a new user to the entry at `dn`. Repeating them changes nothing, even after the entry has
/// moved or gone, so that a later entry at that DN inherits nothing.
pub fn declare_user(now: &Identities, name: &str, dn: &Dn) -> Result<Vec<IdentityChange>, LdapLinkError> {
    let exists = now.users.contains_key(name);
    match user(now, name).filter(|_| exists) {
        Some(link) if link.dn == *dn || link.declared.as_ref() == Some(dn) => return Ok(Vec::new()),
        Some(link) if link.id.is_some() || now.keys_of(name).next().is_some() => {
            return Err(LdapLinkError::OtherEntry { user: name.to_owned(), dn: link.dn });
        }
        None if exists => return Err(LdapLinkError::Local(name.to_owned())),
        _ => {}
    }
    if let Some(user) = user_at(now, dn) {
        return Err(LdapLinkError::Declared { user, dn: dn.clone() });
    }
    Ok(set_user(now, name, Some(&LdapUser { declared: Some(dn.clone()), ..LdapUser::new(now, name, dn.clone()) })))
}

/// The changes that must accompany the removal of a user.
pub fn forget_user(now: &Identities, name: &str) -> Vec<IdentityChange> {
    set_user(now, name, None)
}

/// The change that ends the console and STS sessions of a directory user.
pub fn end_sessions(now: &Identities, name: &str) -> Option<IdentityChange> {
    let link = user(now, name)?;
    write(now, format!("{LDAP_USER_RECORD}{name}"), Some(&LdapUser { sign_outs: link.sign_outs + 1, ..link }))
}

pub(super) fn set_user(now: &Identities, name: &str, next: Option<&LdapUser>) -> Vec<IdentityChange> {
    let before = stored(now, name);
    let (old, new) = (before.as_ref().and_then(LdapUser::dn_key), next.and_then(LdapUser::dn_key));
    let mut changes = reindex(now, LDAP_USER_RECORD, name, old, new);
    let (old, new) = (before.as_ref().and_then(|link| link.id.as_deref()), next.and_then(|link| link.id.as_deref()));
    changes.extend(reindex(now, LDAP_USER_RECORD, name, old, new));
    changes.extend(write(now, format!("{LDAP_USER_RECORD}{name}"), next));
    changes
}
