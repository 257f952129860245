//! What the identities record about an LDAP directory. A directory user is an ordinary user, and a mapped group an
//! ordinary group, each with [records](crate::records) whose values are JSON.

mod dn;
mod edit;
mod group;
mod index;
mod mapping;
mod round;
#[cfg(test)]
mod tests;
mod user;

pub use self::dn::{Dn, DnError};
pub use self::edit::LdapEdit;
pub use self::group::{
    denying_groups, denying_groups_at, forget_group, group_dn, groups_seen_at, has_denials, is_mapped_group,
    is_suspended_for, mapped_groups_of, mappings, only_denials, release_lost_entry, set_group, update_mapping,
};
pub use self::mapping::{DirectoryGroup, LdapMapping, MappedEntry, groups_at, groups_mapped_to, mapping};
pub use self::round::{LdapRound, round, set_round, set_valid_until, valid_until_ms};
pub use self::user::{
    LdapBlock, LdapLinkError, LdapState, LdapUser, block, declare_user, end_sessions, forget_user, is_directory_user,
    pending_user_at, user, user_at, user_names, user_with_id,
};
