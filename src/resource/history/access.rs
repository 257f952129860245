//! Decides the ACL and the tags of a rewound object. They allow only what was allowed at the chosen time, is allowed by the
//! object's own record, and is allowed for the key's current object.

use holdfast_wire::acl::{Acl, Grant, Grantee};
use holdfast_wire::recovery::{ObjectAccess, RestoredObject};

use super::tag_use::{TagUse, TagUses};

/// No value of this tag is known to be safe.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a policy depends on the tag {0:?}, which may have changed since that time, so the rewind could widen access")]
pub struct AmbiguousTag(String);

pub fn narrowest(object: &RestoredObject, bucket_owner: &str, uses: &TagUses) -> Result<ObjectAccess, AmbiguousTag> {
    let mut states = vec![&object.stored];
    states.extend(&object.earlier);
    states.extend(&object.current);
    // Format 5 did not record what the object had at that time. It then gets nothing that adds access.
    let is_recorded = object.earlier.is_some();

    let is_kept = |grant: &&Grant| {
        matches!(&grant.grantee, Grantee::Owner(name) if *name == object.owner || name == bucket_owner)
            || is_recorded && states.iter().all(|state| state.includes(grant))
    };
    let acl = object.stored.acl.as_ref().map(|acl| Acl(acl.0.iter().filter(is_kept).cloned().collect()));

    let mut tags = object.stored.tags.clone();
    for (name, tag_use) in uses {
        let is_named = |tag: &(String, String)| tag.0.to_lowercase() == *name;
        let mut values: Vec<Vec<_>> =
            states.iter().map(|state| state.tags.iter().filter(|tag| is_named(tag)).cloned().collect()).collect();
        if *tag_use == TagUse::Closes {
            values.retain(|value| !value.is_empty());
        }
        values.dedup();

        let is_agreed = values.len() <= 1;
        match tag_use {
            TagUse::Opens if !is_agreed || !is_recorded => tags.retain(|tag| !is_named(tag)),
            _ if !is_agreed => return Err(AmbiguousTag(name.clone())),
            TagUse::Closes if !tags.iter().any(is_named) => tags.extend(values.concat()),
            _ => {}
        }
    }
    Ok(ObjectAccess { acl, tags })
}

/// Names the differences, so that an operator can reverse them.
pub fn describe(stored: &ObjectAccess, narrowed: &ObjectAccess) -> String {
    let grants = stored.grants().iter().filter(|grant| !narrowed.grants().contains(grant)).map(|grant| {
        let grantee = match &grant.grantee {
            Grantee::Everybody => "AllUsers",
            Grantee::Authenticated => "AuthenticatedUsers",
            Grantee::Owner(name) => name,
        };
        format!("without the grant of {:?} to {grantee}", grant.permission)
    });
    let removed = stored.tags.iter().filter(|tag| !narrowed.tags.contains(tag));
    let added = narrowed.tags.iter().filter(|tag| !stored.tags.contains(tag));

    let differences = grants
        .chain(removed.map(|(name, value)| format!("without the tag {name}={value}")))
        .chain(added.map(|(name, value)| format!("with the tag {name}={value}")));
    Vec::from_iter(differences).join(", ")
}

#[cfg(test)]
mod tests {
    use holdfast_wire::acl::Permission;

    use super::*;

    #[test]
    fn a_grant_stays_only_if_the_object_had_it_then_and_the_key_has_it_now() {
        let access = |is_public: bool| {
            let public = Acl::private("ann").and(Grantee::Everybody, Permission::Read);
            ObjectAccess { acl: Some(if is_public { public } else { Acl::private("ann") }), tags: Vec::new() }
        };
        for (earlier, current, stays) in [
            (Some(true), None, true),
            (Some(true), Some(true), true),
            (Some(true), Some(false), false),
            (Some(false), Some(true), false),
            (Some(false), None, false),
            (None, None, false),
        ] {
            let object = RestoredObject {
                owner: "ann".to_owned(),
                blobs: Vec::new(),
                stored: access(true),
                earlier: earlier.map(access),
                current: current.map(access),
            };
            assert_eq!(narrowest(&object, "bob", &TagUses::new()), Ok(access(stays)), "{earlier:?}, {current:?}");
        }
    }

    #[test]
    fn a_tag_that_a_policy_tests_gets_its_safe_value_or_fails_the_key() {
        let access = |value: &str| {
            let tag = (!value.is_empty()).then(|| ("T".to_owned(), value.to_owned()));
            ObjectAccess { acl: None, tags: Vec::from_iter(tag) }
        };
        for (tag_use, earlier, stored, current, expected) in [
            (TagUse::Opens, Some("a"), "a", None, Some("a")),
            (TagUse::Opens, Some(""), "a", None, Some("")),
            (TagUse::Opens, Some("a"), "a", Some("b"), Some("")),
            (TagUse::Opens, None, "a", None, Some("")),
            (TagUse::Closes, Some("a"), "", None, Some("a")),
            (TagUse::Closes, Some(""), "", Some("a"), Some("a")),
            (TagUse::Closes, Some("a"), "b", None, None),
            (TagUse::Closes, None, "", None, Some("")),
            (TagUse::Closes, None, "", Some("a"), Some("a")),
            (TagUse::Either, Some("a"), "a", Some("a"), Some("a")),
            (TagUse::Either, Some("a"), "a", Some(""), None),
        ] {
            let object = RestoredObject {
                stored: access(stored),
                earlier: earlier.map(access),
                current: current.map(access),
                ..RestoredObject::default()
            };
            let found = narrowest(&object, "bob", &[("t".to_owned(), tag_use)].into());
            assert_eq!(found.ok(), expected.map(access), "{tag_use:?}: {object:?}");
        }
    }
}
