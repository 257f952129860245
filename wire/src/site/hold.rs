//! Decides which buckets a standby [holds](super::SiteLink::held). Settings never wait for objects, because they may be
//! revocations, so the reads wait instead. Pure.
//!
//! The standby's root group stores every hold, but routine messages carry an [abridged](abridge) list.

use std::collections::BTreeMap;

use super::{AccessSettings, SiteBucket, SiteSettings, SiteSnapshot};
use crate::bucket::Bucket;
use crate::id::BucketName;
use crate::identity::{EntityKind, Identities, IdentityChange, RecordName};
use crate::replication::SiteRole;

/// A list of one more bucket than this may be [abridged](abridge).
pub const NAMED_HOLDS_MAX: usize = 1000;

/// Bounds a list of buckets that are held or behind. It keeps one too many, by which the receiver sees the overflow.
pub fn abridge(times: &BTreeMap<BucketName, u64>) -> BTreeMap<BucketName, u64> {
    abridge_from(times, 0)
}

/// Like [`abridge`], but begins at `position` modulo the length of the list, and wraps around at its end.
pub fn abridge_from(times: &BTreeMap<BucketName, u64>, position: u64) -> BTreeMap<BucketName, u64> {
    let skipped = position.checked_rem(times.len() as u64).unwrap_or(0) as usize;
    let rotated = times.iter().skip(skipped).chain(times.iter().take(skipped));
    rotated.take(NAMED_HOLDS_MAX + 1).map(|(name, time_ms)| (name.clone(), *time_ms)).collect()
}

/// Whether a list of buckets that are held or behind may lack some. A longer list has not been abridged.
pub fn may_be_abridged(times: &BTreeMap<BucketName, u64>) -> bool {
    times.len() == NAMED_HOLDS_MAX + 1
}

impl SiteSettings {
    /// The holds after the adoption of `snapshot`, which makes these changes to the identities.
    pub(super) fn holds(&self, snapshot: &SiteSnapshot, changes: &[IdentityChange]) -> BTreeMap<BucketName, u64> {
        let grants = changes.iter().any(|change| may_grant(change, &self.identities, &snapshot.identities));
        let own: BTreeMap<_, _> = self.buckets.iter().map(|bucket| (&bucket.name, bucket)).collect();
        let hold = |theirs: &SiteBucket| {
            let behind_ms = *snapshot.behind.get(&theirs.name)?;
            let ours = own.get(&theirs.name).filter(|ours| theirs.is_copied_by(snapshot.from, ours))?;
            let until_ms = if grants || may_open(ours, Some(theirs)) {
                behind_ms
            } else {
                *self.link.as_ref()?.held.get(&theirs.name)?
            };
            Some((theirs.name.clone(), until_ms))
        };
        snapshot.buckets.iter().filter_map(hold).collect()
    }

    /// Whether some user or role may be allowed more after these changes to the site's identities.
    pub fn may_grant(&self, changes: &[IdentityChange]) -> bool {
        let Ok(after) = self.identities.change(changes.to_vec()) else { return true };
        changes.iter().any(|change| may_grant(change, &self.identities, &after))
    }
}

/// Whether an adoption may let more callers read the copy `ours`. `theirs` is `None` if its settings have not changed.
pub fn may_open(ours: &Bucket, theirs: Option<&SiteBucket>) -> bool {
    let differs = |theirs: &SiteBucket| {
        let access = AccessSettings::of(ours);
        access.owner != theirs.access.owner || access.documents != theirs.access.documents
    };
    // Nobody could read a fenced copy, so a rejoin is a grant too.
    SiteRole::of(ours) == Some(SiteRole::Fenced) || theirs.is_some_and(differs)
}

/// Whether some user or role may be allowed more after the change. Losing a policy or a group can end a denial.
fn may_grant(change: &IdentityChange, before: &Identities, after: &Identities) -> bool {
    match change {
        IdentityChange::Key(..) | IdentityChange::User(_, None) | IdentityChange::Role(_, None) => false,
        IdentityChange::User(_, Some(user)) => user.enabled,
        IdentityChange::Role(_, Some(_)) | IdentityChange::Group(_, None) => true,
        IdentityChange::Group(name, Some(group)) => before.groups.get(name).is_none_or(|old| {
            let mut members = group.members.differences(&old.members);
            old.policies != group.policies || members.any(|(name, is_added)| is_added || after.users.contains_key(name))
        }),
        IdentityChange::Policy(name, text) => match RecordName::parse(name) {
            Some(RecordName::KeyPolicy(key)) => before.keys.contains_key(key) && after.keys.contains_key(key),
            // A policy that is new or gone counts through whoever it is attached to. A changed link may mean that the
            // directory has enabled the user again.
            None | Some(RecordName::Inline { .. } | RecordName::LdapUser(_) | RecordName::LdapUserIndex { .. }) => {
                text.is_some() && before.policies.contains_key(name)
            }
            // Policies select users and roles by their paths and tags.
            Some(RecordName::Details { kind: kind @ (EntityKind::User | EntityKind::Role), name }) => {
                after.has(kind, name)
            }
            // The record may have said that the group is suspended.
            Some(RecordName::LdapGroupIndex { name: group, .. }) => {
                before.policies.contains_key(name) && after.groups.contains_key(group)
            }
            Some(_) => false,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{User, UserGroup};

    #[test]
    fn a_path_or_the_end_of_a_suspension_may_grant() {
        let details = |name: &'static str| RecordName::Details { kind: EntityKind::User, name };
        let entry = |name: &'static str| RecordName::LdapGroupIndex { key: "entry", name };
        let changes = vec![
            IdentityChange::User("ann".to_owned(), Some(User { enabled: true, policies: [].into() })),
            IdentityChange::Group("team".to_owned(), Some(UserGroup::default())),
            entry("team").set(Some("{}".to_owned())),
            entry("removed").set(Some("{}".to_owned())),
        ];
        let now = Identities::default().change(changes).unwrap();

        for (record, grants) in [
            (details("ann"), true),
            (details("removed"), false),
            (RecordName::RevokedKeys("ann"), false),
            (entry("team"), true),
            (entry("removed"), false),
        ] {
            for text in [None, Some("[]".to_owned())] {
                assert_eq!(may_grant(&record.set(text), &now, &now), grants, "{record}");
            }
        }
    }
}
