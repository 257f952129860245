//! Applies a provision file: the second site, identities atomically, then remotes, buckets, erasure coding and
//! replication. An error lists the earlier changes.

use std::collections::BTreeMap;

use holdfast_gateway_iam::root_only;
use holdfast_replica::plan::targets::SharedZones;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::format::TENANT_FORMAT;
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use holdfast_wire::remote::{Remote, RemoteSetting};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::named;
use super::error::ProvisionError;
use super::remotes::{RemoteEntry, RemoteKind};
use super::revoked::{revoked_keys, without_removed_users};
use super::{
    BucketEntry, GroupEntry, KeyEntry, PolicyEntry, Provision, RoleEntry, TenantEntry, UserEntry, buckets, check,
    replication,
};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::bucket::standby;
use crate::resource::cluster::erasure;
use crate::resource::group::GroupSpec;
use crate::resource::history;
use crate::resource::key::KeyUpdate;
use crate::resource::policy::PolicySpec;
use crate::resource::remote::target::{self, TargetSpec};
use crate::resource::role::RoleSpec;
use crate::resource::tenant::LimitsSpec;
use crate::resource::user::UserSpec;
use crate::resource::{bucket, group, key, policy, remote, role, tenant, user};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyMode {
    Apply,
    /// Only reports what would change.
    DryRun,
}

/// The result of applying a provision file.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProvisionResult {
    /// What was created or updated, one line each.
    pub changed: Vec<String>,
    /// The signing secrets that were generated, by the name of their webhook. They cannot be read again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub signing_secrets: BTreeMap<String, String>,
    /// The targets that were left alone, because they stay silent after a restore until `holdfast remote add`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_targets: Vec<String>,
    /// What was left different from the file, or needs attention, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// What waits for another site, one sentence each. Applying the file again completes it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<String>,
}

/// One application of a provision file.
pub(super) struct Provisioning<'a> {
    pub admin: &'a Admin,
    pub mode: ApplyMode,
    pub result: ProvisionResult,
}

/// Applies a provision file. It is validated as a whole first, so an invalid file changes nothing.
pub async fn apply(admin: &Admin, spec: &Provision, mode: ApplyMode) -> Result<ProvisionResult, AdminError> {
    check::check(admin, spec).await?;
    let mut provisioning = Provisioning { admin, mode, result: ProvisionResult::default() };
    match provisioning.all(spec).await {
        Ok(()) => Ok(provisioning.result),
        Err(error) if provisioning.result.changed.is_empty() || mode == ApplyMode::DryRun => Err(error),
        Err(error) => Err(AdminError::Partial { done: provisioning.result.changed, error: Box::new(error) }),
    }
}

/// Like [`apply`], and then waits until every shard has the settings that an interrupted attempt may have stored. That
/// comes last, so that an unavailable shard delays no entry.
pub async fn apply_and_confirm(admin: &Admin, spec: &Provision) -> Result<ProvisionResult, AdminError> {
    let result = apply(admin, spec, ApplyMode::Apply).await?;
    match confirm(admin, spec).await {
        Ok(()) => Ok(result),
        Err(error) if result.changed.is_empty() => Err(error),
        Err(error) => Err(AdminError::Partial { done: result.changed, error: Box::new(error) }),
    }
}

async fn confirm(admin: &Admin, spec: &Provision) -> Result<(), AdminError> {
    for bucket in admin.buckets().await? {
        if spec.buckets.iter().any(|entry| entry.name == bucket.name.as_str())
            || spec.remotes.iter().any(|entry| remote::sends_to(&bucket, &entry.name))
        {
            admin.confirm_bucket(&bucket).await?;
        }
    }
    Ok(())
}

impl Provisioning<'_> {
    async fn all(&mut self, spec: &Provision) -> Result<(), AdminError> {
        let (own, unfinished) = self.site(spec).await?;
        let spec = &own;
        self.identities(spec).await?;
        let remotes = self.without_silent_remotes(&spec.remotes).await?;
        for remote in &remotes {
            self.remote(remote).await?;
        }
        let (entries, refusal) = self.without_refused_buckets(&spec.buckets).await?;
        let mut buckets = Vec::new();
        for entry in entries {
            buckets.push((entry, self.bucket(entry).await?));
        }
        // The buckets that a target excludes have now stopped using it.
        for remote in &remotes {
            if let (ApplyMode::Apply, RemoteKind::Target(target)) = (self.mode, remote.kind()?) {
                self.set_target(&remote.name, &target).await?;
            }
        }
        // A refusal must not keep replication from starting.
        let switched = self.erasure(spec).await;
        // This comes last, so that a destination that is down delays nothing else.
        let started = self.replication(&buckets).await;
        refusal.map_or(started, Err).and(unfinished.map_or(Ok(()), Err)).and(switched)
    }

    async fn erasure(&mut self, spec: &Provision) -> Result<(), AdminError> {
        let Some(enabled) = spec.erasure else { return Ok(()) };
        let shared_zones = SharedZones::allowed_if(spec.allow_shared_zones);
        let is_dry_run = self.mode == ApplyMode::DryRun;

        match erasure::switch(&self.admin.cluster, enabled, shared_zones, is_dry_run).await {
            Ok(false) => {}
            Ok(true) => self.result.changed.push(format!("erasure coding {}", if enabled { "on" } else { "off" })),
            Err(error) if erasure::is_refused_for_zones(&error) => {
                return Err(AdminError::conflict(format!(
                    "erasure coding stays off: {error} (in a provision file, `allow_shared_zones = true`; in the Helm \
                     chart, `cluster.allowSharedZones`)"
                )));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(super) fn note(&mut self, text: String) {
        tracing::warn!(note = text, "provisioning needs attention");
        self.result.notes.push(text);
    }

    /// Provisioning runs unattended, so it must not connect a restored copy of a cluster to production's consumers
    /// and destinations.
    async fn without_silent_remotes<'e>(
        &mut self,
        entries: &'e [RemoteEntry],
    ) -> Result<Vec<&'e RemoteEntry>, AdminError> {
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let known = remote::all(self.admin).await?;
        let is_silent = |entry: &&RemoteEntry| {
            // A target always has a list of buckets, and a store has one if it is a destination of replication.
            let receives =
                |remote: &Remote| entry.buckets.is_some() || remote.settings.contains_key(&RemoteSetting::Buckets);
            known.stores.get(&entry.name).is_some_and(|remote| remote.sealed.is_empty() && receives(remote))
        };
        let (silent, others): (Vec<_>, Vec<_>) = entries.iter().partition(is_silent);
        for RemoteEntry { name, .. } in silent {
            if known.stores.get(name).is_some_and(Remote::is_store) {
                self.note(format!("the restored destination {name} has no secret until `holdfast remote add {name}`"));
                continue;
            }
            tracing::warn!(
                remote = name,
                "not provisioning a restored target; `holdfast remote add` resumes its events"
            );
            self.result.silent_targets.push(name.clone());
        }
        Ok(others)
    }

    async fn identities(&mut self, spec: &Provision) -> Result<(), AdminError> {
        let (admin, mode, described) = (self.admin, self.mode, parking_lot::Mutex::new(Vec::new()));
        let skipped = parking_lot::Mutex::new(Vec::<String>::new());
        // An error would keep the nodes from starting, and so from being finalized.
        let omits_tenants = spec.has_tenants() && !admin.has_format(TENANT_FORMAT).await?;

        let decide = |now: &Identities| {
            let (remaining, user_notes) = without_removed_users(now, spec);
            let (revoked, key_notes): (Vec<&KeyEntry>, Vec<String>) =
                revoked_keys(admin, now, &remaining.keys).into_iter().unzip();
            let mut changes = identity_changes(admin, now, &remaining, &revoked)?;
            if omits_tenants {
                changes.retain(|change| change.format() < TENANT_FORMAT);
            }
            *skipped.lock() = [user_notes, key_notes].concat();
            *described.lock() = changes.iter().filter_map(describe).collect();
            Ok(if mode == ApplyMode::Apply { changes } else { Vec::new() })
        };
        admin.change_identities(decide).await?;
        self.result.changed.extend(described.into_inner());

        for note in skipped.into_inner() {
            self.note(note);
        }
        if omits_tenants {
            self.note("the tenants are not applied: run `holdfast cluster finalize`, and provision again".to_owned());
        }
        if mode == ApplyMode::Apply {
            let keys = spec.keys.iter().filter_map(|key| Some((key.access_key.as_str(), key.secret_key.as_deref()?)));
            let keys: Vec<(&str, &str)> = keys.collect();
            admin.record_declared(&keys).await?;
        }
        Ok(())
    }

    async fn remote(&mut self, entry: &RemoteEntry) -> Result<(), AdminError> {
        let (admin, name) = (self.admin, &entry.name);
        let changed = match (entry.kind()?, self.mode) {
            // The store may be down at the moment, so its credentials are tested only with its first bucket.
            (RemoteKind::Store(store), ApplyMode::Apply) => remote::set(admin, name, &store, false).await?,
            (RemoteKind::Store(store), ApplyMode::DryRun) => {
                let now = remote::all(admin).await?;
                remote::differs(admin, name, &remote::plan(admin, name, &store, &now)?, &now)?
            }
            (RemoteKind::Target(target), ApplyMode::Apply) => {
                return self.set_target(name, &with_current_users(admin, name, target).await?).await;
            }
            (RemoteKind::Target(target), ApplyMode::DryRun) => {
                target::plan(admin, name, &target, &remote::all(admin).await?)?.changed
            }
        };
        self.result.changed.extend(changed.then(|| format!("remote {name}")));
        Ok(())
    }

    async fn set_target(&mut self, name: &str, spec: &TargetSpec) -> Result<(), AdminError> {
        let (added, changed) = target::set(self.admin, name, spec).await?;
        self.result.signing_secrets.extend(added.signing_secret.map(|secret| (name.to_owned(), secret)));
        let line = format!("remote {name}");
        if changed && !self.result.changed.contains(&line) {
            self.result.changed.push(line);
        }
        Ok(())
    }

    /// Returns the bucket as it was before its settings were applied.
    async fn bucket(&mut self, spec: &BucketEntry) -> Result<Bucket, AdminError> {
        let (admin, name) = (self.admin, &spec.name);
        let bucket = match admin.bucket(name).await {
            Err(AdminError::NoSuchBucket(_)) => {
                let owner = spec.owner.as_deref().or(admin.root());
                let owner = owner.ok_or_else(|| InvalidInput::NoOwner(name.clone()))?;
                let (on, existing) = (spec.on.as_deref(), spec.existing.as_deref());
                let placement = spec.placement.unwrap_or_default();
                let made = match (self.mode, replication::standby_link(spec)?) {
                    (ApplyMode::Apply, None) => bucket::create(admin, name, owner, on, existing, placement).await?,
                    (ApplyMode::Apply, Some(link)) => standby::create(admin, name, owner, &link, placement).await?,
                    (ApplyMode::DryRun, link) => buckets::blank(name, link)?,
                };
                self.result.changed.push(format!("bucket {name}"));
                made
            }
            found => {
                let found = found?;
                if let Some(owner) = &spec.owner
                    && let Some(mismatch) = bucket::owner::mismatch(admin, &found, owner).await?
                {
                    self.note(mismatch);
                }
                if let Some(mismatch) = spec.placement.and_then(|wanted| wanted.mismatch(&found)) {
                    self.note(mismatch);
                }
                found
            }
        };
        for (setting, change) in buckets::differences(admin, spec, &bucket)? {
            if replication::is_up_to_the_primary(&bucket, &change) {
                self.note(format!("bucket {name} takes its {setting} from its primary, not from this file"));
                continue;
            }
            // The file describes the primary's bucket, and this copy may have objects that were deleted there.
            if matches!(change, BucketChange::Document(Document::Policy, _)) && root_only::is_released(&bucket) {
                self.note(format!("bucket {name} is a released copy, and stays private until you replace its policy"));
                continue;
            }
            if self.mode == ApplyMode::Apply {
                admin.change_bucket(name, change).await?;
            }
            self.result.changed.push(format!("{setting} of bucket {name}"));
        }
        if let Some(days) = spec.history_days {
            self.history(&bucket, history::window(admin, days)?).await?;
        }
        Ok(bucket)
    }

    /// Never shortens a history, because the console lets S3 keys with `admin:Write` apply a file.
    async fn history(&mut self, bucket: &Bucket, wanted: HistoryWindow) -> Result<(), AdminError> {
        let name = bucket.name.as_str();
        match HistoryWindow::of(bucket) {
            Some(current) if current == wanted => return Ok(()),
            Some(current) if current.ms() > wanted.ms() => {
                self.note(format!(
                    "bucket {name} keeps its longer history until `holdfast bucket history {name} --days {} --shorten`",
                    wanted.days
                ));
                return Ok(());
            }
            Some(_) | None => {}
        }
        // An error would keep the nodes from starting, and so from being finalized.
        if !history::is_available(self.admin).await? {
            self.note(format!("bucket {name} has no history: run `holdfast cluster finalize`, and provision again"));
            return Ok(());
        }

        if self.mode == ApplyMode::Apply {
            history::change(self.admin, name, HistoryChange::Extend(wanted)).await?;
        }
        self.result.changed.push(format!("history of bucket {name}"));
        Ok(())
    }
}

/// Keeps a target open to the buckets that still use it. Each of them can then switch to another target atomically,
/// without missing an event.
async fn with_current_users(admin: &Admin, name: &str, mut spec: TargetSpec) -> Result<TargetSpec, AdminError> {
    let narrowed = target::plan(admin, name, &spec, &remote::all(admin).await?)?.remote;
    for bucket in admin.buckets().await?.iter().filter(|bucket| target::is_excluded(bucket, name, &narrowed)) {
        spec.buckets += &format!(",{}", bucket.name);
    }
    Ok(spec)
}

fn identity_changes(
    admin: &Admin,
    now: &Identities,
    spec: &Provision,
    revoked: &[&KeyEntry],
) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = Vec::new();
    for PolicyEntry { name, document, document_file } in &spec.policies {
        let missing = || ProvisionError::Incomplete { what: "policy", name: name.clone(), element: "document" };
        let document = document.clone().ok_or_else(missing)?;
        let change = policy::changes(now, name, &PolicySpec { document });
        changes.extend(change.map_err(|error| named(error, document_file.as_ref()))?);
    }
    // Later entries must know the directory users of earlier ones, whose keys are encrypted differently.
    let (mut declared, mut applied) = (now.clone(), 0);
    for UserEntry { name, ldap, enabled, policies, tenant } in &spec.users {
        // The keys of a local user in the file must not go to a person who happens to have the same name.
        if ldap.is_none() && holdfast_gateway_iam::ldap::is_directory_user(&declared, name) {
            return Err(ProvisionError::DirectoryUser(name.clone()).into());
        }
        user::check_not_root(&declared, name, admin.root())?;
        let user =
            UserSpec { enabled: *enabled, policies: policies.clone(), ldap: ldap.clone(), tenant: tenant.clone() };
        changes.extend(user::changes(&declared, name, &user)?);
        if ldap.is_some() && applied < changes.len() {
            declared = declared.change(changes[applied..].to_vec()).map_err(AdminError::Refused)?;
            applied = changes.len();
        }
    }
    let now = &declared;
    for GroupEntry { name, ldap, members, policies } in &spec.groups {
        let group = GroupSpec { members: members.clone(), policies: policies.clone(), ldap: ldap.clone() };
        changes.extend(group::changes(now, name, &group)?);
    }
    for RoleEntry { name, trust, trust_file, policies, session_max_s, tenant } in &spec.roles {
        let role = RoleSpec {
            trust: trust.clone(),
            policies: policies.clone(),
            session_max_s: *session_max_s,
            tenant: tenant.clone(),
        };
        changes.extend(role::changes(now, name, &role).map_err(|error| named(error, trust_file.as_ref()))?);
    }
    if !spec.tenants.is_empty() {
        // Limits are checked against the assignments of the same file.
        let assigned = now.change(changes[applied..].to_vec()).map_err(AdminError::Refused)?;
        for TenantEntry { name, requests, bandwidth, buckets, bytes } in spec.tenants.iter().cloned() {
            changes.extend(tenant::limit(&assigned, &name, &LimitsSpec { requests, bandwidth, buckets, bytes })?);
        }
    }
    for key in &spec.keys {
        // An existing key keeps its secret, but the file may still disable or restrict it.
        let is_revoked = revoked.contains(&key);
        if !is_revoked || now.keys.get(&key.access_key).is_some_and(|stored| stored.user == key.user) {
            changes.extend(key_change(admin, now, key, is_revoked)?);
        }
    }
    Ok(changes)
}

fn key_change(
    admin: &Admin,
    now: &Identities,
    spec: &KeyEntry,
    keeps_secret: bool,
) -> Result<Vec<IdentityChange>, AdminError> {
    let id = &spec.access_key;
    let missing = |element| ProvisionError::Incomplete { what: "key", name: id.clone(), element };
    let secret = spec.secret_key.as_deref().ok_or_else(|| missing("secret_key"))?;
    key::check_credentials(id, secret)?;
    // The server reads no files. Without its policy, the key would get all permissions of its user.
    if spec.policy_file.is_some() && spec.policy.is_none() {
        return Err(missing("policy").into());
    }
    let update = KeyUpdate {
        user: Some(&spec.user),
        secret: (!keeps_secret).then_some(secret),
        enabled: spec.enabled,
        expires: spec.expires.as_deref(),
        policy: spec.policy.as_ref().map(Some),
    };
    key::changes(admin, now, id, update).map_err(|error| named(error, spec.policy_file.as_ref()))
}

/// Describes a change, without secrets. The records that only index others are left out.
fn describe(change: &IdentityChange) -> Option<String> {
    let (kind, name, removed) = match change {
        IdentityChange::User(name, value) => ("user", name, value.is_none()),
        IdentityChange::Group(name, value) => ("group", name, value.is_none()),
        IdentityChange::Role(name, value) => ("role", name, value.is_none()),
        IdentityChange::Policy(name, value) => match RecordName::parse(name) {
            Some(RecordName::KeyPolicy(id)) => return Some(format!("policy of key {id}")),
            Some(RecordName::LdapUser(user)) => return Some(format!("LDAP entry of user {user}")),
            Some(RecordName::LdapGroup(group)) => return Some(format!("LDAP entry of group {group}")),
            Some(RecordName::TenantOf(member)) => return Some(format!("tenant of {member}")),
            Some(RecordName::TenantLimits(tenant)) => return Some(format!("limits of tenant {tenant}")),
            Some(RecordName::LdapUserIndex { .. } | RecordName::LdapGroupIndex { .. }) => return None,
            _ => ("policy", name, value.is_none()),
        },
        IdentityChange::Key(name, value) => ("key", name, value.is_none()),
    };
    Some(format!("{kind} {name}{}", if removed { " removed" } else { "" }))
}
