//! The users and groups of an export that come from an LDAP directory.
//!
//! MinIO knows them by their distinguished names, and so does the provision file: a user gets the entry at its DN or
//! none, whatever name is chosen for it here.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_gateway_iam::ldap::Dn;
use holdfast_gateway_iam::policy::minio::{translate_for_directory, uses_sign_in_name};
use serde_json::Value;

use super::{
    Account, ConvertedExport, Export, Mapping, NO_OWNER_ACCESS, Translation, names, naming, no_owner_access,
    whole_policy,
};
use crate::resource::identity;
use crate::resource::provision::{GroupEntry, PolicyEntry, UserEntry};

/// The policy that stands in for one of a group that cannot be translated.
const DENY_ALL: &str = "minio-untranslated";

/// A user or group of the directory.
struct Entry<'a> {
    /// The DN as the export spells it.
    written: &'a str,
    /// One for each spelling of the DN. Older releases of MinIO did not normalize them.
    mappings: Vec<&'a Mapping>,
    /// What the user typed to sign in, according to the user's keys.
    sign_in_names: BTreeSet<&'a str>,
}

struct Policies<'a> {
    /// For each of MinIO's policies, its name in the file, `None` if it has no effect, or why it has no translation.
    translated: BTreeMap<&'a str, Result<Option<String>, String>>,
    /// Every mapping has it, so that somebody who moves to another group keeps no access to the buckets that they made.
    no_owner_access: String,
}

/// Adds the directory's groups and users with their policies. Returns the names of the users.
pub fn convert(export: &Export, moved: &mut ConvertedExport) -> BTreeMap<Dn, String> {
    let groups = entries(export.of_groups.iter().filter(|(name, _)| !export.groups.contains_key(*name)), moved);
    let of_users = export.of_users.iter().filter(|(name, _)| !export.users.contains_key(*name));
    let mut users = entries(of_users.chain(&export.of_sts_users), moved);
    let mut own_policies = Vec::new();
    for (dn, account) in export.accounts.values().filter_map(|account| Some((owner(account)?, account))) {
        let user = users.entry(dn).or_insert_with(|| Entry::new(&account.parent));
        user.sign_in_names.extend(account.claim("ldapUsername"));
        own_policies.extend(account.own_policy());
    }
    if groups.is_empty() && users.is_empty() {
        return BTreeMap::new();
    }
    let attached: BTreeSet<_> = groups.values().chain(users.values()).flat_map(Entry::policies).collect();
    let names_matter =
        attached.iter().filter_map(|name| export.policies.get(*name)).chain(own_policies).any(uses_sign_in_name);
    let policies = Policies {
        translated: attached.into_iter().map(|name| (name, add_policy(export, name, moved))).collect(),
        no_owner_access: add_own_policy(export, NO_OWNER_ACCESS, no_owner_access(), moved),
    };
    for group in groups.values() {
        add_group(export, group, &policies, moved);
    }
    moved.notes.push("users from LDAP work once Holdfast has found their entries; see `holdfast ldap sync`".to_owned());
    if names_matter {
        moved.notes.push("${ldap:username} is now the name of the user, and not what the user types".to_owned());
    }
    add_users(export, users, &policies, names_matter, moved)
}

/// The DN of the directory user who has this key.
pub(super) fn owner(account: &Account) -> Option<Dn> {
    let dn: Dn = account.claim("ldapUser")?.parse().ok()?;
    (account.parent.parse::<Dn>().as_ref() == Ok(&dn)).then_some(dn)
}

/// MinIO allows no `=` in the names of its own users.
pub fn is_entry(name: &str) -> bool {
    name.contains('=')
}

fn entries<'a>(
    mappings: impl Iterator<Item = (&'a String, &'a Mapping)>,
    moved: &mut ConvertedExport,
) -> BTreeMap<Dn, Entry<'a>> {
    let mut entries = BTreeMap::new();
    for (written, mapping) in
        mappings.filter(|(name, mapping)| is_entry(name) && names(Some(*mapping)).next().is_some())
    {
        match written.parse::<Dn>() {
            Ok(dn) => entries.entry(dn).or_insert_with(|| Entry::new(written)).mappings.push(mapping),
            Err(error) => moved.problems.push(format!("the policies of {written:?} are left out: {error}")),
        }
    }
    entries
}

/// A policy that local users have too is shared with them, unless it means something else for them.
fn add_policy(export: &Export, name: &str, moved: &mut ConvertedExport) -> Result<Option<String>, String> {
    identity::name(name).map_err(|error| error.to_string())?;
    let document = export.policies.get(name).ok_or("it is not in the export")?;
    let Translation { text, notes } = translate_for_directory(document)?;
    let Some(document) = text.map(Value::String) else {
        moved.notes.push(format!("policy {name:?} is left out: it has no statement about S3 requests"));
        return Ok(None);
    };
    let chosen = match moved.provision.policies.iter().find(|policy| policy.name == name) {
        Some(local) if local.document.as_ref() == Some(&document) => return Ok(Some(name.to_owned())),
        Some(_) => {
            let is_written = |name: &str| moved.provision.policies.iter().any(|policy| policy.name == name);
            naming::unused(&format!("{name}-ldap"), |name| export.policies.contains_key(name) || is_written(name))
        }
        None => name.to_owned(),
    };
    moved.notes.extend(notes.iter().map(|note| format!("policy {chosen:?} {note}")));
    moved.provision.policies.push(PolicyEntry { name: chosen.clone(), document: Some(document), document_file: None });
    Ok(Some(chosen))
}

/// Adds a policy that MinIO does not have, unless it has been added. Returns its name.
fn add_own_policy(export: &Export, name: &str, text: String, moved: &mut ConvertedExport) -> String {
    let name = naming::unused(name, |name| export.policies.contains_key(name));
    if !moved.provision.policies.iter().any(|policy| policy.name == name) {
        moved.provision.policies.push(PolicyEntry {
            name: name.clone(),
            document: Some(text.into()),
            document_file: None,
        });
    }
    name
}

/// The export does not list a group's members, so a denial takes the place of disabling them.
fn add_group(export: &Export, group: &Entry<'_>, policies: &Policies<'_>, moved: &mut ConvertedExport) {
    let is_taken = |name: &str| moved.provision.groups.iter().any(|group| group.name == name);
    let name = naming::unused(&naming::of_entry(group.written), is_taken);
    let (mut attached, differences) = policies.of(group);
    if !differences.is_empty() {
        let denial = add_own_policy(export, DENY_ALL, whole_policy("Deny"), moved);
        let problem =
            |why| format!("group {name:?} has the policy {denial}, which denies its members everything: {why}");
        moved.problems.extend(differences.iter().map(problem));
        attached.insert(denial);
    }
    let ldap = Some(group.written.to_owned());
    moved.provision.groups.push(GroupEntry { name, ldap, members: None, policies: Some(attached) });
}

/// Where policies depend on the name, a wrong one would open another person's objects.
fn add_users(
    export: &Export,
    users: BTreeMap<Dn, Entry<'_>>,
    policies: &Policies<'_>,
    names_matter: bool,
    moved: &mut ConvertedExport,
) -> BTreeMap<Dn, String> {
    let mut taken: BTreeSet<String> = export.users.keys().cloned().collect();
    let mut claims: BTreeMap<String, usize> = BTreeMap::new();
    for name in taken.iter().cloned().chain(users.values().filter_map(Entry::sign_in_name)) {
        *claims.entry(name).or_default() += 1;
    }
    let mut chosen = BTreeMap::new();
    for (dn, user) in users {
        let own = user.sign_in_name();
        let is_certain = own.as_ref().is_some_and(|name| claims.get(name) == Some(&1));
        let wanted = own.clone().unwrap_or_else(|| naming::of_entry(user.written));
        let is_of_another = |name: &str| own.as_deref() != Some(name) && claims.contains_key(name);
        let name = naming::unused(&wanted, |name| taken.contains(name) || is_of_another(name));
        let (attached, mut differences) = policies.of(&user);
        if names_matter && !is_certain {
            differences.push("policies use ${ldap:username}, so give it the name with which it signs in".to_owned());
        }
        moved.problems.extend(differences.iter().map(|why| format!("user {name:?} is disabled: {why}")));
        let (ldap, enabled) = (Some(user.written.to_owned()), Some(differences.is_empty()));
        moved.provision.users.push(UserEntry {
            name: name.clone(),
            ldap,
            enabled,
            policies: Some(attached),
            tenant: None,
        });
        taken.insert(name.clone());
        chosen.insert(dn, name);
    }
    chosen
}

impl<'a> Entry<'a> {
    fn new(written: &'a str) -> Self {
        Self { written, mappings: Vec::new(), sign_in_names: BTreeSet::new() }
    }

    fn policies(&self) -> BTreeSet<&'a str> {
        self.mappings.iter().flat_map(|mapping| names(Some(*mapping))).collect()
    }

    /// The name with which the user signs in, if the export shows it. The DN has the directory's spelling.
    fn sign_in_name(&self) -> Option<String> {
        let in_dn = naming::first_value(self.written);
        let is_uid = self.written.split('=').next().is_some_and(|attribute| attribute.eq_ignore_ascii_case("uid"));
        let name = match self.sign_in_names.last() {
            Some(_) if self.sign_in_names.iter().any(|typed| typed.to_lowercase() == in_dn.to_lowercase()) => in_dn,
            Some(typed) => (*typed).to_owned(),
            None => is_uid.then_some(in_dn)?,
        };
        identity::principal_name(&name).is_ok().then_some(name)
    }
}

impl Policies<'_> {
    /// The policies of an entry, and the reasons why they do not have the effect that they had in MinIO.
    fn of(&self, entry: &Entry<'_>) -> (BTreeSet<String>, Vec<String>) {
        let (mut attached, mut differences, all) = (BTreeSet::new(), Vec::new(), entry.policies());
        if entry.mappings.iter().any(|mapping| names(Some(*mapping)).collect::<BTreeSet<_>>() != all) {
            differences.push("the export has different policies for several spellings of its DN".to_owned());
        }
        for (name, translated) in all.iter().filter_map(|name| Some((name, self.translated.get(*name)?))) {
            match translated {
                Ok(name) => attached.extend(name.clone()),
                Err(why) => differences.push(format!("policy {name:?} cannot be translated: {why}")),
            }
        }
        attached.extend((!all.is_empty()).then(|| self.no_owner_access.clone()));
        (attached, differences)
    }
}

#[cfg(test)]
mod tests;
