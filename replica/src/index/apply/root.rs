//! Root group: the dispatch of its commands, genesis, buckets and identities.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Configuration, Document, Versioning};
use holdfast_wire::feed::FeedChange;
use holdfast_wire::format::{REMOTES_FORMAT, REPLICATION_FORMAT};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::history::HistoryChange;
use holdfast_wire::id::{BucketId, BucketName, ClusterId, NodeId};
use holdfast_wire::identity::{EntityKind, IdentityChange, IdentityEdit, IdentityRefusal};
use holdfast_wire::lock::BucketLock;
use holdfast_wire::migration::MigrationStage;
use holdfast_wire::placement::Placement;
use holdfast_wire::relations::Relations;
use holdfast_wire::replication::{ReplicationLink, ReplicationRefusal, SiteRole};
use holdfast_wire::request::{RootRefusal, StateConflict};
use holdfast_wire::site::SiteMember;

use super::draft::Draft;
use super::nodes::{drain_node, join, remove_node, set_voters, update_node};
use super::{erasure, expiry, feed, migration, remote, replication, split};
use crate::index::IndexError;
use crate::index::command::{CommandOutcome, RootCommand};
use crate::index::key::{self, Table};
use crate::index::record::RootRecord;

pub fn apply(draft: &mut Draft<'_>, command: RootCommand) -> Result<CommandOutcome, IndexError> {
    if draft.site().is_none() || matches!(command, RootCommand::ChangeSite(_)) {
        return decide(draft, command);
    }
    let owned = |(kind, name): (EntityKind, &str)| (kind, name.to_owned());
    let named: Vec<_> = match &command {
        RootCommand::ChangeIdentities { changes, .. } => {
            changes.iter().map(IdentityChange::entity).map(owned).collect()
        }
        RootCommand::EditIdentities { edits, .. } => edits.iter().map(IdentityEdit::entity).map(owned).collect(),
        _ => Vec::new(),
    };
    let outcome = decide(draft, command)?;
    replication::site::guard::review(draft, &named, outcome)
}

fn decide(draft: &mut Draft<'_>, command: RootCommand) -> Result<CommandOutcome, IndexError> {
    let result = match command {
        RootCommand::Genesis { cluster, layout, replicas } => Ok(genesis(draft, cluster, layout, replicas)),
        RootCommand::CreateBucket { name, owner, placement, tags, lock, documents } => {
            initial_configuration(lock, documents)
                .and_then(|configuration| create(draft, name, owner, placement, tags, configuration))
        }
        RootCommand::ActivateBucket { bucket } => by_id(draft, bucket, |state| match state {
            BucketState::Creating | BucketState::Active => Ok(BucketState::Active),
            BucketState::Deleting => Err(RootRefusal::BucketBusy),
        }),
        RootCommand::ChangeBucket { name, change: BucketChange::Feed(FeedChange::Extend) } => {
            return feed::extension::extend(draft, &name);
        }
        RootCommand::ChangeBucket { name, change } => change_bucket(draft, &name, change),
        RootCommand::BeginDeleteBucket { name } => match draft.bucket_named(&name) {
            None => Err(RootRefusal::NoSuchBucket),
            Some(bucket) if MigrationStage::of(&bucket).is_some_and(|stage| !stage.has_ended()) => {
                Err(RootRefusal::BucketNotEmpty)
            }
            Some(bucket)
                if SiteRole::of(&bucket).is_some_and(SiteRole::is_paired) && SiteMember::of(&bucket).is_none() =>
            {
                Err(RootRefusal::Replication(ReplicationRefusal::Paired))
            }
            Some(bucket) => by_id(draft, bucket.id, |state| match state {
                BucketState::Active | BucketState::Deleting => Ok(BucketState::Deleting),
                BucketState::Creating => Err(RootRefusal::BucketBusy),
            }),
        },
        RootCommand::AbandonDeleteBucket { bucket } => by_id(draft, bucket, |state| match state {
            BucketState::Deleting | BucketState::Active => Ok(BucketState::Active),
            BucketState::Creating => Err(RootRefusal::BucketBusy),
        }),
        RootCommand::RemoveBucket { bucket } => {
            feed::extension::retire_era(draft, bucket)?;
            remove_bucket(draft, bucket)
        }
        RootCommand::Join { node } => Ok(join(draft, node)),
        RootCommand::RemoveNode { node } => erasure::keeping_voters(draft, |draft| remove_node(draft, node)),
        RootCommand::SetVoters { group, voters } => {
            erasure::keeping_voters(draft, |draft| set_voters(draft, vec![(group, voters)]))
        }
        RootCommand::SetVotersOfGroups { voters } => erasure::keeping_voters(draft, |draft| set_voters(draft, voters)),
        RootCommand::UpdateNode { node } => update_node(draft, node),
        RootCommand::DrainNode { node, drain } => {
            erasure::keeping_voters(draft, |draft| drain_node(draft, node, drain))
        }
        RootCommand::ChangeIdentities { expect, changes } => change_identities(draft, expect, changes, false),
        RootCommand::EditIdentities { expect, edits } => {
            let changes = draft.identities().expand(edits);
            change_identities(draft, expect, changes, true)
        }
        RootCommand::ChangeRemote { expect, name, remote } => Ok(remote::change(draft, expect, name, remote)?),
        RootCommand::BeginRound => Ok(CommandOutcome::Round(draft.place.position.index)),
        RootCommand::PlanSplit { group, at } => split::begin(draft, group, at),
        RootCommand::CutSplit { child } => Ok(split::cut(draft, child)),
        RootCommand::DropSplit { child } => Ok(split::give_up(draft, child)),
        RootCommand::EndSplit { child } => Ok(split::end(draft, child)),
        RootCommand::ChangeMigration(change) => Ok(migration::root::change(draft, change)?),
        RootCommand::ChangeReplication { bucket, change } => Ok(replication::link::change(draft, bucket, change)?),
        RootCommand::SetErasure { enabled } => erasure::switch(draft, enabled),
        RootCommand::SwitchExpiry { paused } => Ok(expiry::switch(draft, paused)),
        RootCommand::SetReplicas { replicas } => erasure::set_replicas(draft, replicas),
        RootCommand::RaiseKmsFormat => Ok(CommandOutcome::Done),
        RootCommand::ChangeSite(change) => Ok(replication::site::change(draft, change)?),
        RootCommand::Witness(change) => Ok(replication::witness::change(draft, change)?),
    };
    Ok(result.unwrap_or_else(CommandOutcome::RootRefused))
}

fn genesis(draft: &mut Draft<'_>, cluster: ClusterId, layout: Layout, replicas: u8) -> CommandOutcome {
    let root = draft.root();
    if root.cluster.is_none() {
        let highest = layout.nodes.iter().map(|node| node.id).max().unwrap_or_default();
        let next_node = root.next_node.max(NodeId(highest.0 + 1));
        let version = draft.place.position.index;
        draft.put_root(RootRecord {
            cluster: Some(cluster),
            replicas,
            next_node,
            layout: Layout { version, copies: replicas, ..layout },
            ..root
        });
    }
    CommandOutcome::Done
}

fn initial_configuration(lock: bool, documents: Vec<(Document, String)>) -> Result<Configuration, RootRefusal> {
    // Only changes that check the targets and destinations set these.
    let is_plain = |(kind, _): &(Document, String)| {
        !matches!(
            kind,
            Document::Feed
                | Document::Notification
                | Document::Replication
                | Document::Era
                | Document::Site
                | Document::Term
                | Document::History
        )
    };
    let mut documents = documents.into_iter().filter(is_plain).collect();
    let relations =
        Relations::take_from(&mut documents).map_err(|_| RootRefusal::BucketState(StateConflict::Unreadable))?;
    let (versioning, lock) =
        if lock { (Versioning::Enabled, Some(BucketLock::default())) } else { (Versioning::Off, None) };
    Ok(Configuration { versioning, lock, documents, relations: Box::new(relations), ..Configuration::default() })
}

fn create(
    draft: &mut Draft<'_>,
    name: BucketName,
    owner: String,
    placement: Placement,
    tags: Vec<(String, String)>,
    configuration: Configuration,
) -> Result<CommandOutcome, RootRefusal> {
    if let Some(existing) = draft.bucket_named(&name) {
        return match existing.state {
            BucketState::Active => Err(RootRefusal::BucketExists(Box::new((*existing).clone()))),
            BucketState::Creating if existing.owner == owner => Ok(CommandOutcome::Bucket((*existing).clone())),
            BucketState::Creating | BucketState::Deleting => Err(RootRefusal::BucketBusy),
        };
    }
    check_bucket_limit(draft, &owner)?;
    let mut root = draft.root();
    let id = root.next_bucket;
    let bucket = Bucket {
        id,
        name,
        owner,
        created_ms: draft.place.now_ms,
        revision: 1,
        state: BucketState::Creating,
        placement,
        tags,
        configuration,
    };
    remote::check_remote_exists(draft, &bucket)?;
    let bucket = match ReplicationLink::of(&bucket) {
        Some(link) => replication::link::create_standby(draft, bucket, link)?,
        None => bucket,
    };
    root.next_bucket = BucketId(id.0 + 1);
    draft.put_root(root);
    draft.put_bucket(bucket.clone());
    Ok(CommandOutcome::Bucket(bucket))
}

/// Only a tenant with a limit has its buckets counted.
fn check_bucket_limit(draft: &Draft<'_>, owner: &str) -> Result<(), RootRefusal> {
    // A rejoin keeps diverged versions in new buckets of their owners, and a fenced site cannot raise a limit.
    if draft.site().is_some_and(|site| site.role == SiteRole::Fenced) {
        return Ok(());
    }

    let identities = draft.identities();
    let tenant = identities.tenant_of_owner(owner);
    let Some(limit) = identities.tenant_limits(&tenant).buckets else { return Ok(()) };

    let mut by_owner: BTreeMap<&str, u64> = BTreeMap::new();
    for bucket in draft.buckets() {
        *by_owner.entry(bucket.owner.as_str()).or_default() += 1;
    }
    by_owner.retain(|owner, _| identities.tenant_of_owner(owner) == tenant);
    if by_owner.values().sum::<u64>() >= limit {
        return Err(RootRefusal::TooManyBuckets { tenant: tenant.into_owned(), limit });
    }
    Ok(())
}

/// Moves a bucket to the state that `next` returns for its current state.
fn by_id(
    draft: &mut Draft<'_>,
    id: BucketId,
    next: impl FnOnce(BucketState) -> Result<BucketState, RootRefusal>,
) -> Result<CommandOutcome, RootRefusal> {
    let mut bucket = (*draft.bucket(id).ok_or(RootRefusal::NoSuchBucket)?).clone();
    let state = next(bucket.state)?;
    if state != bucket.state {
        bucket.state = state;
        bucket.revision += 1;
        draft.put_bucket(bucket.clone());
    }
    Ok(CommandOutcome::Bucket(bucket))
}

fn change_bucket(
    draft: &mut Draft<'_>,
    name: &BucketName,
    change: BucketChange,
) -> Result<CommandOutcome, RootRefusal> {
    let before = draft.bucket_named(name).ok_or(RootRefusal::NoSuchBucket)?;
    let mut bucket = (*before).clone();
    match bucket.state {
        BucketState::Active => {}
        BucketState::Creating | BucketState::Deleting => return Err(RootRefusal::BucketBusy),
    }
    match change {
        BucketChange::Feed(change) => feed::settings::change(draft, &mut bucket, change).map_err(RootRefusal::Feed)?,
        // Rules that are stored without their targets must not leave the readers of the previous rules behind.
        BucketChange::Document(Document::Notification, document) => {
            let change = FeedChange::Notify { document, targets: BTreeSet::new() };
            feed::settings::change(draft, &mut bucket, change).map_err(RootRefusal::Feed)?;
        }
        BucketChange::Owner { acl_before, .. } if acl_before.as_deref() != bucket.document(Document::Acl) => {
            return Err(RootRefusal::Changed);
        }
        BucketChange::LifecycleOfOwner { owner, .. } if owner != bucket.owner => return Err(RootRefusal::Changed),
        change => make(&mut bucket, change).map_err(RootRefusal::BucketState)?,
    }
    if bucket != *before {
        bucket.revision += 1;
        draft.put_bucket(bucket.clone());
    }
    Ok(CommandOutcome::Bucket(bucket))
}

fn make(bucket: &mut Bucket, change: BucketChange) -> Result<(), StateConflict> {
    let is_remote = bucket.is_remote();
    let is_migrating = MigrationStage::of(bucket).is_some_and(MigrationStage::is_migrating);
    // The rule for the members of a site covers all of their settings.
    let follows = SiteRole::of(bucket).is_some_and(|role| !role.takes_writes()) && SiteMember::of(bucket).is_none();
    let configuration = &mut bucket.configuration;
    match change {
        BucketChange::Tags(tags) => bucket.tags = tags,
        BucketChange::LifecycleOfOwner { lifecycle, .. } => return make(bucket, BucketChange::Lifecycle(lifecycle)),
        BucketChange::Owner { owner, acl, .. } => {
            bucket.owner = owner;
            configuration.documents.extend(acl.map(|acl| (Document::Acl, acl)));
        }
        BucketChange::Versioning(_)
        | BucketChange::Lock(_)
        | BucketChange::Lifecycle(_)
        | BucketChange::Quota(_)
        | BucketChange::History(_)
            if is_remote =>
        {
            return Err(StateConflict::Remote);
        }
        BucketChange::Versioning(_)
        | BucketChange::Lock(_)
        | BucketChange::Lifecycle(_)
        | BucketChange::Document(Document::Encryption, _)
            if follows =>
        {
            return Err(StateConflict::NotPrimary);
        }
        // A new quota could reject objects that are still to be migrated.
        BucketChange::Quota(Some(_)) if is_migrating => return Err(StateConflict::Migrating),
        // A history would not know the objects that are still in the source.
        BucketChange::History(_) if is_migrating => return Err(StateConflict::Migrating),
        BucketChange::History(HistoryChange::Extend(window)) => {
            if configuration.relations.history.is_some_and(|before| before.ms() > window.ms()) {
                return Err(StateConflict::LongerHistory);
            }
            configuration.relations.history = Some(window);
        }
        BucketChange::History(HistoryChange::Shorten(window)) => configuration.relations.history = window,
        // Only a migration may change where a bucket is stored.
        BucketChange::Document(Document::Remote | Document::Origin, _) => return Err(StateConflict::Remote),
        // These are derived or checked elsewhere, and never stored as they are given.
        BucketChange::Document(
            Document::Feed
            | Document::Replication
            | Document::Link
            | Document::Era
            | Document::Site
            | Document::Term
            | Document::History,
            _,
        )
        | BucketChange::Feed(_) => {}
        BucketChange::Versioning(Versioning::Off) if configuration.versioning != Versioning::Off => {
            return Err(StateConflict::VersioningOff);
        }
        BucketChange::Versioning(Versioning::Suspended) if configuration.lock.is_some() => {
            return Err(StateConflict::Locked);
        }
        BucketChange::Versioning(versioning) => configuration.versioning = versioning,
        BucketChange::Lock(_) if configuration.versioning != Versioning::Enabled => {
            return Err(StateConflict::NotVersioned);
        }
        BucketChange::Lock(lock) => configuration.lock = Some(lock),
        BucketChange::Lifecycle(lifecycle) => configuration.lifecycle = lifecycle,
        BucketChange::Quota(quota) => configuration.quota = quota.filter(|quota| !quota.is_none()),
        BucketChange::Document(kind, Some(text)) => drop(configuration.documents.insert(kind, text)),
        BucketChange::Document(kind, None) => drop(configuration.documents.remove(&kind)),
    }
    Ok(())
}

fn remove_bucket(draft: &mut Draft<'_>, id: BucketId) -> Result<CommandOutcome, RootRefusal> {
    match draft.bucket(id).map(|bucket| bucket.state) {
        None => {}
        Some(BucketState::Deleting | BucketState::Creating) => {
            // Members that run a release without migrations must compute the same changes.
            if draft.format() >= REMOTES_FORMAT {
                draft.remove(key::bucket(Table::Migrations, id));
            }
            if draft.format() >= REPLICATION_FORMAT {
                draft.remove_progress(id);
            }
            draft.remove_bucket(id);
        }
        Some(BucketState::Active) => return Err(RootRefusal::BucketBusy),
    }
    Ok(CommandOutcome::Done)
}

fn change_identities(
    draft: &mut Draft<'_>,
    expect: u64,
    changes: Vec<IdentityChange>,
    may_migrate: bool,
) -> Result<CommandOutcome, RootRefusal> {
    if draft.identities().version != expect {
        return Err(RootRefusal::Identity(IdentityRefusal::Moved));
    }
    draft.change_identities(changes, may_migrate).map_err(RootRefusal::Identity)?;
    Ok(CommandOutcome::Done)
}
