//! Keeps a replicated user or role from inheriting what a standby's own buckets and roles gave to an earlier holder of
//! its name. The erasure is part of the adoption, so nobody can act in between. Pure.

use std::collections::BTreeSet;

use holdfast_gateway_iam::removal::Principal;
use holdfast_gateway_iam::{ownership, records};
use holdfast_wire::acl::Grantee;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{Identities, IdentityChange};
use holdfast_wire::site::{AccessSettings, GrantErasure, SiteAdoption, SiteMember, SiteSettings};

/// Adds the erasures to an adoption that was planned for `own`.
pub fn erase(own: &SiteSettings, adoption: &mut SiteAdoption) {
    // The root group refuses such changes too.
    let Ok(after) = own.identities.change(adoption.identities.clone()) else { return };
    let ended: BTreeSet<String> = adoption.identities.iter().filter_map(IdentityChange::ended_owner).collect();
    let ended: Vec<Principal<'_>> = ended.iter().map(|owner| Principal::of_owner(owner)).collect();
    for (name, role) in after.roles.iter().filter(|(name, _)| adoption.scope.is_local(name)) {
        let erased = ended.iter().fold(role.clone(), |role, who| who.erase_from_role(&role).unwrap_or(role));
        if erased != *role {
            adoption.identities.push(IdentityChange::Role(name.clone(), Some(erased)));
        }
    }
    for bucket in own.buckets.iter().filter(|bucket| bucket.state != BucketState::Creating) {
        if SiteMember::of(bucket).is_none() || adoption.missing.contains(&bucket.id) {
            let access = erased_access(bucket, &ended, |id| retired(id, &own.identities, &after));
            if access != AccessSettings::of(bucket) {
                adoption.erasures.push(GrantErasure { bucket: bucket.id, expect: Some(bucket.revision), access });
            }
        }
    }
}

fn erased_access(bucket: &Bucket, ended: &[Principal<'_>], retired: impl Fn(&str) -> Option<String>) -> AccessSettings {
    let mut access = AccessSettings::of(bucket);
    let policy = access.documents.remove(&Document::Policy);
    let policy = policy.and_then(|text| ended.iter().try_fold(text, |text, who| who.erase_from(&text)));
    access.documents.extend(policy.map(|text| (Document::Policy, text)));
    access.owner = retired(&bucket.owner).unwrap_or(access.owner);
    if let Some(text) = access.documents.get_mut(&Document::Acl) {
        let mut list = ownership::list_of(bucket);
        for grant in &mut list.0 {
            if let Grantee::Owner(id) = &mut grant.grantee
                && let Some(nobody) = retired(id.as_str())
            {
                *id = nobody;
            }
        }
        if list != ownership::list_of(bucket) {
            *text = ownership::document(&list);
        }
    }
    access
}

/// Replaces an owner ID that another user or role gets through the adoption, or could get later. The two sites may have
/// counted the holders of a name separately. Nobody gets the number 0.
fn retired(id: &str, before: &Identities, after: &Identities) -> Option<String> {
    let name = id.split(';').next()?;
    let exists = |all: &Identities| match Principal::of_owner(name) {
        Principal::User(name) => all.users.contains_key(name),
        Principal::Role(name) => all.roles.contains_key(name),
    };
    let next = records::owner_id(after, name);
    let is_unchanged = records::owner_id(before, name) == next && exists(before) == exists(after);
    // An unreadable record may stand for any ID.
    let may_be_taken = next.ok().is_none_or(|next| next == id);
    (may_be_taken && !is_unchanged).then(|| format!("{name};0"))
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_iam::removal::TRUSTS_NOBODY;
    use holdfast_gateway_protocol::fixtures::bucket;
    use holdfast_wire::id::ClusterId;
    use holdfast_wire::identity::{RecordName, Role, User};
    use holdfast_wire::site::SiteScope;

    use super::*;

    const GRANT: &str = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/ann"}}}"#;

    /// The identities after `ann` was removed or not, and with a present holder of the name or without.
    fn identities(was_removed: bool, exists: bool) -> Identities {
        let none = Identities { version: 5, ..Identities::default() };
        let mut changes = if was_removed { records::mark_removed(&none, "ann") } else { Vec::new() };
        let ann = IdentityChange::User("ann".to_owned(), Some(User { enabled: true, policies: [].into() }));
        changes.extend(exists.then_some(ann));
        none.change(changes).unwrap()
    }

    #[test]
    fn a_replaced_user_loses_its_grants_in_the_standbys_own_buckets_and_roles() {
        let (mut own, mut ours) = (bucket(), identities(false, true));
        own.configuration.documents.insert(Document::Policy, GRANT.to_owned());
        ours.roles.insert("rescue".to_owned(), Role { trust: GRANT.to_owned(), policies: [].into(), session_max_s: 1 });
        let west = SiteSettings { cluster: ClusterId(2), link: None, identities: ours, buckets: vec![own] };
        let scope = SiteScope { excluded: ["*".to_owned()].into(), local: ["rescue".to_owned()].into() };
        let adopt = |identities| {
            let east = SiteSettings { cluster: ClusterId(1), link: None, identities, buckets: Vec::new() };
            let mut adoption = west.plan(&east.preview(west.cluster, &scope, 0)).adoption;
            erase(&west, &mut adoption);
            (west.identities.change(adoption.identities).unwrap().roles["rescue"].trust.clone(), adoption.erasures)
        };
        assert_eq!(adopt(identities(false, true)), (GRANT.to_owned(), Vec::new()));
        for (was_removed, exists) in [(true, true), (true, false), (false, false)] {
            let (trust, erasures) = adopt(identities(was_removed, exists));
            assert_eq!((trust.as_str(), erasures[0].access.documents.get(&Document::Policy)), (TRUSTS_NOBODY, None));
        }
    }

    #[test]
    fn an_orphaned_bucket_gets_no_new_owner() {
        let is_retired = |before: (bool, bool), after: (bool, bool)| {
            retired("ann", &identities(before.0, before.1), &identities(after.0, after.1)) == Some("ann;0".to_owned())
        };
        assert!(is_retired((false, false), (false, true)), "the primary brings a user of that name");
        assert!(is_retired((true, false), (false, false)), "the primary has never removed the name");
        assert!(is_retired((false, true), (false, false)), "the name becomes local");
        assert!(!is_retired((false, true), (false, true)) && !is_retired((false, false), (false, false)));
        assert!(!is_retired((false, true), (true, true)), "the new holder has another ID");
    }

    #[test]
    fn an_unreadable_incarnation_may_be_that_of_any_owner() {
        let readable = identities(true, true);
        let unreadable = readable.change(vec![RecordName::Removed("ann").set(Some("{".to_owned()))]).unwrap();

        assert_eq!(retired("ann;5", &readable, &unreadable).as_deref(), Some("ann;0"));
        assert_eq!(retired("ann;5", &unreadable, &readable).as_deref(), Some("ann;0"));
        assert_eq!(retired("ann;5", &unreadable, &unreadable), None);
    }
}
