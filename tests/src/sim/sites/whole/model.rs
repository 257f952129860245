//! What the primaries have had, and what the operator has done. Pure.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::BucketName;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::{SharedSettings, SiteId, SiteRole};
use holdfast_wire::site::{AccessSettings, SITE_USER, SettingsVersion, SiteMember, SiteSettings};

use crate::client::sign::Keys;
use crate::sim::sites::plan::SimSide;

pub const ACCESS_FOLLOWS: &str = "access follows";

/// The replicated settings of a site, without what differs by cluster. It does not use the product's own selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedState {
    identities: Identities,
    buckets: BTreeMap<BucketName, (SiteId, AccessSettings, SharedSettings)>,
}

impl SharedState {
    pub fn of(settings: &SiteSettings) -> Self {
        let mut identities = Identities { version: 0, ..settings.identities.clone() };
        identities.users.remove(SITE_USER);
        identities.keys.remove(SITE_USER);
        identities.keys.update_secrets(|_, secret| secret.clear());
        for (name, _) in settings.identities.policies.with_prefix("holdfast,ended,") {
            identities.policies.remove(name);
        }
        let buckets = settings.buckets.iter().filter_map(|bucket| {
            let member = (SiteMember::of(bucket)?.origin, AccessSettings::of(bucket), SharedSettings::of(bucket));
            Some((bucket.name.clone(), member))
        });
        Self { identities, buckets: buckets.collect() }
    }

    /// The users, keys and buckets in which the states differ.
    pub fn differences(&self, other: &Self) -> BTreeSet<String> {
        let (ours, theirs) = (&self.identities, &other.identities);
        let users = ours.users.differences(&theirs.users).map(|it| it.name.clone());
        let keys = ours.keys.differences(&theirs.keys).map(|it| it.name.clone());
        let names = self.buckets.keys().chain(other.buckets.keys());
        let buckets = names.filter(|name| self.buckets.get(*name) != other.buckets.get(*name));
        users.chain(keys).chain(buckets.map(BucketName::to_string)).collect()
    }
}

/// An object that was written after a key had been revoked.
#[derive(Clone, Debug)]
pub struct GuardedObject {
    pub name: String,
    pub revoked: Keys,
    /// The site that was the standby then.
    pub standby: SimSide,
}

#[derive(Default)]
pub struct AccessModel {
    /// The states in which a primary was seen.
    states: BTreeMap<SettingsVersion, SharedState>,
    /// The highest version that each site was seen to have adopted.
    pub adopted: [Option<SettingsVersion>; 2],
    /// Every key that was ever created, or may have been.
    pub keys: Vec<Keys>,
    /// The newest such object. A key that is unknown would make the gateways refresh their caches.
    pub guarded: Option<GuardedObject>,
    /// The acknowledged objects that no forced promotion has left behind, each with its site and its Unix milliseconds.
    pub objects: BTreeMap<String, (SimSide, u64)>,
    /// Makes names unique.
    counter: u64,
}

impl AccessModel {
    pub fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Those of the [`objects`](Self::objects) that are not `present`.
    pub fn missing(&self, present: &BTreeSet<String>) -> BTreeMap<String, (SimSide, u64)> {
        self.objects.clone().into_iter().filter(|(name, _)| !present.contains(name)).collect()
    }

    /// Checks a site's settings. `floor` is what it had adopted before they were requested.
    pub fn check(
        &mut self,
        side: SimSide,
        floor: Option<SettingsVersion>,
        settings: &SiteSettings,
    ) -> Result<(), String> {
        let Some(link) = &settings.link else { return Err(format!("{ACCESS_FOLLOWS}: {side:?} has lost its link")) };
        let state = SharedState::of(settings);
        if link.role.sends() {
            let (version, known) = (link.version(), self.states.entry(link.version()).or_insert_with(|| state.clone()));
            let changed = || format!("{ACCESS_FOLLOWS}: version {version} was {known:?}, and is {state:?}");
            return if *known == state { Ok(()) } else { Err(changed()) };
        }
        let Some(version) = link.adopted.filter(|_| link.role == SiteRole::Standby) else { return Ok(()) };
        if let Some(floor) = floor.filter(|floor| version < *floor) {
            return Err(format!("{ACCESS_FOLLOWS}: {side:?} has gone back from version {floor} to {version}"));
        }
        self.adopted[side as usize] = self.adopted[side as usize].max(Some(version));
        let Some(mut expected) = self.states.get(&version).cloned() else { return Ok(()) };
        // A standby may lack a bucket only while it says so.
        let is_awaited = |name: &BucketName| link.wants_snapshot || link.blocked.contains(name);
        expected.buckets.retain(|name, _| state.buckets.contains_key(name) || !is_awaited(name));
        if expected == state {
            return Ok(());
        }
        let differing = expected.differences(&state);
        Err(format!(
            "{ACCESS_FOLLOWS}: version {version} at {side:?} differs in {differing:?}: {state:?}, not {expected:?}"
        ))
    }
}
