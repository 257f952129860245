//! Words what keeps two sites from sharing their settings, with the remedy. The primary's operator reads it. Pure.

use holdfast_wire::identity::{EntityKind, Identities};
use holdfast_wire::site::{Presence, SettingKind, SiteDifference, SiteScope};

/// The conflicts within one site, which is `site` in the texts. `key` is its site key, and need not exist yet.
pub fn of_site(site: &str, scope: &SiteScope, identities: &Identities, key: &str) -> Vec<String> {
    let mut conflicts: Vec<_> = scope.crossing(identities).iter().map(|it| format!("at the {site}, {it}")).collect();
    if let Some(user) = identities.keys.get(key).map(|key| &key.user).filter(|user| !scope.is_local(user)) {
        conflicts.push(format!(
            "at the {site}, the site key {key:?} belongs to user {user:?}, who would be replicated; make it local"
        ));
    }
    conflicts
}

pub fn of_root_keys(primary: &str, standby: &str) -> Option<String> {
    (primary != standby).then(|| {
        format!(
            "the root access key ID is {primary:?} at the primary and {standby:?} at the standby; it owns buckets and \
             objects, so give both sites the same ID (the secrets may differ)"
        )
    })
}

pub fn of_difference(SiteDifference { kind, name, presence }: &SiteDifference) -> String {
    let what = match (kind, presence) {
        (SettingKind::Bucket, Presence::OnlyAtStandby) => {
            "exists at the standby, and the primary would not replicate it; delete it there, or exclude it"
        }
        (SettingKind::Bucket, _) => {
            "exists at both sites, and is not a standby of the primary's bucket; delete it at one site, or exclude it"
        }
        (SettingKind::Identity(EntityKind::Key), Presence::Unrelated) => {
            "belongs to a local user at the standby, and to a replicated one at the primary; remove it at one site"
        }
        (SettingKind::Identity(EntityKind::Key), Presence::OnlyAtStandby) => {
            "exists only at the standby; remove it there, create it at the primary, or make its user local"
        }
        (SettingKind::Identity(EntityKind::Key), _) => {
            "differs between the sites; make it equal, remove it at the standby, or make its user local"
        }
        (SettingKind::Identity(_), Presence::OnlyAtStandby) => {
            "exists only at the standby; remove it there, create it at the primary, or make it local"
        }
        (SettingKind::Identity(_), _) => {
            "differs between the sites; make it equal, remove it at the standby, or make it local"
        }
    };
    format!("{} {name:?} {what}", kind.as_str())
}

pub fn of_pair(bucket: &str) -> String {
    format!(
        "bucket {bucket:?} is already paired; --adopt keeps its copy and gives it the primary's owner and settings, \
         and excluding it leaves the pair as it is"
    )
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::{AccessKey, User};

    use super::*;

    #[test]
    fn the_site_key_and_the_policies_of_its_user_must_be_local() {
        let key = AccessKey { user: "link".into(), sealed: vec![1], enabled: true, expires_ms: None, created_ms: 0 };
        let identities = Identities {
            users: [("link".to_owned(), User { enabled: true, policies: ["read".to_owned()].into() })].into(),
            policies: [("read".to_owned(), "{}".to_owned())].into(),
            keys: [("AK".to_owned(), key)].into(),
            ..Identities::default()
        };
        let found = |local: &[&str], key| {
            let scope = SiteScope { local: local.iter().map(|name| name.to_string()).collect(), ..Default::default() };
            of_site("standby", &scope, &identities, key).join("\n")
        };
        assert!(found(&[], "AK").contains(r#"site key "AK" belongs to user "link""#));
        assert!(found(&["link"], "AK").starts_with(r#"at the standby, user "link" refers to policy "read""#));
        assert_eq!((found(&["link", "read"], "AK"), found(&[], "NEW")), (String::new(), String::new()));
    }
}
