//! Directory users, and the one rule that decides whether their keys and sessions work.

use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use serde::{Deserialize, Serialize};

use super::index::LdapIndex;
use super::{Dn, group_dn, is_suspended_for, valid_until_ms};
use crate::records::{UnreadableRecord, owner_id, read_json, remove, update_json};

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
    #[error("the user has no policy and is in no group that grants access")]
    NoPolicy,
    #[error("a record of the user or of one of its groups cannot be read; run `holdfast policy check`")]
    Unreadable,
}

impl LdapBlock {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Operator => "disabled",
            Self::Directory(LdapState::Disabled) => "disabled-in-directory",
            Self::Directory(state) => state.as_str(),
            Self::Stale => "stale",
            Self::NoPolicy => "no-policy",
            Self::Unreadable => "unreadable",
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
    #[error(transparent)]
    Unreadable(#[from] UnreadableRecord),
}

impl LdapUser {
    /// A pending link for the user `name`.
    pub fn new(now: &Identities, name: &str, dn: Dn) -> Result<Self, UnreadableRecord> {
        Ok(Self {
            dn,
            id: None,
            state: LdapState::Pending,
            confirmed_until_ms: 0,
            deadline_ms: None,
            declared: None,
            sign_outs: 0,
            owner: owner_id(now, name)?,
        })
    }

    /// The DN under which an operator declared the user, unless a sign-in has created it.
    pub fn declared_dn(&self) -> Option<&Dn> {
        self.declared.as_ref()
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
        // The directory could not take the user out of such a group, and to ignore the group could end a denial.
        if now.groups_of(name).any(|(group, _)| group_dn(now, group).is_err()) {
            return Err(LdapBlock::Unreadable);
        }
        // Otherwise somebody who has left their last group would keep the buckets that they own.
        if user.policies.is_empty() && now.groups_of(name).all(|(group, _)| is_suspended_for(now, group, name)) {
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
pub fn user(now: &Identities, name: &str) -> Result<Option<LdapUser>, UnreadableRecord> {
    let Some(link) = stored(now, name)? else { return Ok(None) };
    Ok((link.owner == owner_id(now, name)?).then_some(link))
}

/// Whether a user has a link, even an unreadable one.
pub fn is_directory_user(now: &Identities, name: &str) -> bool {
    user(now, name) != Ok(None)
}

fn stored(now: &Identities, name: &str) -> Result<Option<LdapUser>, UnreadableRecord> {
    read_json(now, RecordName::LdapUser(name))
}

/// The names that have a link.
pub fn user_names(now: &Identities) -> Vec<String> {
    let names = now.records_with_prefix(RecordName::LdapUser("")).filter_map(|(record, _)| match record {
        RecordName::LdapUser(name) => Some(name.to_owned()),
        _ => None,
    });
    names.collect()
}

/// The user whose entry has this ID.
pub fn user_with_id(now: &Identities, id: &str) -> Result<Option<(String, LdapUser)>, UnreadableRecord> {
    found_by(now, id, |link| link.id.as_deref() == Some(id))
}

/// The pending user that was declared with this DN.
pub fn pending_user_at(now: &Identities, dn: &Dn) -> Result<Option<(String, LdapUser)>, UnreadableRecord> {
    found_by(now, dn.as_str(), |link| link.dn == *dn && link.state == LdapState::Pending)
}

/// The user whose entry was last seen at this DN, or who was declared with it.
pub fn user_at(now: &Identities, dn: &Dn) -> Result<Option<String>, UnreadableRecord> {
    Ok(found_by(now, dn.as_str(), |link| link.dn_key() == Some(dn.as_str()))?.map(|(name, _)| name))
}

/// Fails at an unreadable link, because its entry would otherwise get a new user, without the denials of the old one.
fn found_by(
    now: &Identities,
    key: &str,
    fits: impl Fn(&LdapUser) -> bool,
) -> Result<Option<(String, LdapUser)>, UnreadableRecord> {
    for name in LdapIndex::Users.names(now, key).into_iter().filter(|name| now.users.contains_key(name)) {
        if let Some(link) = user(now, name)?.filter(&fits) {
            return Ok(Some((name.to_owned(), link)));
        }
    }
    Ok(None)
}

/// Why the keys and sessions of a directory user do not work. `None` if they do, and for a local user.
pub fn block(now: &Identities, name: &str, now_ms: u64) -> Option<LdapBlock> {
    let Ok(link) = user(now, name) else { return Some(LdapBlock::Unreadable) };
    match link?.access(now, name) {
        Ok(until_ms) => (now_ms >= until_ms).then_some(LdapBlock::Stale),
        Err(block) => Some(block),
    }
}

/// The changes that link a new user to the entry at `dn`. Repeating them changes nothing, even after the entry has
/// moved or gone, so that a later entry at that DN inherits nothing.
pub fn declare_user(now: &Identities, name: &str, dn: &Dn) -> Result<Vec<IdentityChange>, LdapLinkError> {
    let exists = now.users.contains_key(name);
    let link = if exists { user(now, name)? } else { None };
    match link {
        Some(link) if link.dn == *dn || link.declared.as_ref() == Some(dn) => return Ok(Vec::new()),
        Some(link) if link.id.is_some() || now.keys_of(name).next().is_some() => {
            return Err(LdapLinkError::OtherEntry { user: name.to_owned(), dn: link.dn });
        }
        None if exists => return Err(LdapLinkError::Local(name.to_owned())),
        _ => {}
    }
    if let Some(user) = user_at(now, dn)? {
        return Err(LdapLinkError::Declared { user, dn: dn.clone() });
    }
    Ok(set_user(now, name, Some(&LdapUser { declared: Some(dn.clone()), ..LdapUser::new(now, name, dn.clone())? })))
}

/// The changes that must accompany the removal of a user.
pub fn forget_user(now: &Identities, name: &str) -> Vec<IdentityChange> {
    set_user(now, name, None)
}

/// The change that ends the console and STS sessions of a directory user.
pub fn end_sessions(now: &Identities, name: &str) -> Result<Option<IdentityChange>, UnreadableRecord> {
    let Some(link) = user(now, name)? else { return Ok(None) };
    Ok(update_json(now, RecordName::LdapUser(name), &LdapUser { sign_outs: link.sign_outs + 1, ..link }))
}

pub(super) fn set_user(now: &Identities, name: &str, next: Option<&LdapUser>) -> Vec<IdentityChange> {
    let record = RecordName::LdapUser(name);
    let new_keys = index_keys(next);
    let (before, mut changes) = match stored(now, name) {
        Ok(before) => (before, Vec::new()),
        Err(_) => (None, LdapIndex::Users.clear(now, name, &new_keys)),
    };

    for (old, new) in index_keys(before.as_ref()).into_iter().zip(new_keys) {
        changes.extend(LdapIndex::Users.replace(now, name, old, new));
    }
    changes.extend(next.map_or_else(|| remove(now, record), |next| update_json(now, record, next)));
    changes
}

/// The DN and the ID by which a user is found.
fn index_keys(link: Option<&LdapUser>) -> [Option<&str>; 2] {
    [link.and_then(LdapUser::dn_key), link.and_then(|link| link.id.as_deref())]
}
