//! Decides whether a master key is still needed: by a stored record, or for the objects that are written next.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_gateway_store::KmsKeyMap;
use holdfast_wire::encryption::MasterKeyVersion;
use holdfast_wire::encryption::key_report::{KeyReport, KeySetup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether a key, or its older versions, can be retired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyVerdict {
    pub name: String,
    /// Whether the key is in the KMS, and not in the key ring.
    pub kms: bool,
    /// Why the key must be kept; null if it is no longer needed.
    pub needed_because: Option<String>,
    /// The oldest version of a KMS key that must be kept.
    pub oldest_needed_version: Option<u32>,
}

/// What is known about the whole cluster.
pub struct KeyFacts<'a> {
    /// The names in this process's key ring.
    pub ring: &'a [String],
    /// For KMS keys, a version that every gateway had reached before the count began; 0 if the KMS refuses the key.
    pub newest: BTreeMap<String, u32>,
    /// The keys of all records in all shards.
    pub used: BTreeSet<MasterKeyVersion>,
    /// For each key that a bucket's default encryption names, one such bucket.
    pub defaults: BTreeMap<String, String>,
    /// The gateways' reports from before the count.
    pub gateways: &'a [KeyReport],
    /// Why the reports may not describe every gateway.
    pub gap: Option<String>,
    /// The buckets that are being migrated, with their key maps.
    pub migrations: Vec<(String, KmsKeyMap)>,
}

impl KeyFacts<'_> {
    pub fn verdicts(&self) -> Vec<KeyVerdict> {
        let ring = self.ring.iter().map(|name| (name, None));
        let kms = self.newest.iter().map(|(name, newest)| (name, Some(*newest)));
        ring.chain(kms).map(|(name, newest)| self.verdict(name, newest)).collect()
    }

    fn verdict(&self, name: &str, newest: Option<u32>) -> KeyVerdict {
        let kms = newest.is_some();
        let oldest = self.used.iter().find(|key| key.name == name && key.version.is_some() == kms);
        let needed_because = oldest.map(|_| "stored objects use it".to_owned()).or_else(|| self.writer(name, kms));
        let oldest_version = newest.map(|newest| oldest.and_then(|key| key.version).unwrap_or(newest).min(newest));
        let oldest_needed_version = oldest_version.filter(|version| *version > 0 && needed_because.is_some());
        KeyVerdict { name: name.to_owned(), kms, needed_because, oldest_needed_version }
    }

    /// Why new objects may get the key although no client names it.
    fn writer(&self, name: &str, kms: bool) -> Option<String> {
        if let Some(report) = self.gateways.iter().find(|report| wraps_with(&report.setup, name, kms)) {
            return Some(format!("gateway {} encrypts new objects with it", report.gateway));
        }
        if self.gateways.iter().any(|report| report.setup.has_kms == kms) {
            if let Some(bucket) = self.defaults.get(name) {
                return Some(format!("it is the default key of bucket {bucket}"));
            }
            // A source's key IDs are those of a KMS, which it may share with this cluster.
            let selects = |keys: &KmsKeyMap| keys.maps_to(name) || (kms && keys.keeps(name));
            if let Some((bucket, _)) = self.migrations.iter().find(|(_, keys)| selects(keys)) {
                return Some(format!("the migration of bucket {bucket} may copy objects that name it"));
            }
        }
        let none = || self.gateways.is_empty().then(|| "no gateway has reported its key settings yet".to_owned());
        self.gap.clone().or_else(none)
    }
}

/// A key ID means a key of the KMS if the gateway has one, and otherwise a key of its ring.
fn wraps_with(setup: &KeySetup, name: &str, kms: bool) -> bool {
    let is = |setting: &Option<String>| setting.as_deref() == Some(name);
    let for_sse_s3 = if kms { is(&setup.sse_s3_key) } else { setup.sse_s3_key.is_none() && is(&setup.newest_ring_key) };
    for_sse_s3 || (setup.has_kms == kms && is(&setup.default_key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gateway(name: &str, ring_key: &str, has_kms: bool) -> KeyReport {
        let setup = KeySetup { newest_ring_key: Some(ring_key.to_owned()), has_kms, ..KeySetup::default() };
        KeyReport { gateway: name.to_owned(), setup, ..KeyReport::default() }
    }

    fn facts<'a>(used: &[(&str, Option<u32>)], gateways: &'a [KeyReport]) -> KeyFacts<'a> {
        let used = used.iter().map(|&(name, version)| MasterKeyVersion { name: name.to_owned(), version }).collect();
        KeyFacts {
            ring: &[],
            newest: BTreeMap::new(),
            used,
            defaults: BTreeMap::new(),
            gateways,
            gap: None,
            migrations: Vec::new(),
        }
    }

    #[test]
    fn a_ring_key_is_needed_while_anything_uses_or_may_use_it() {
        let why = |facts: KeyFacts<'_>| facts.verdict("old", None).needed_because;
        let (restarted, mixed) =
            ([gateway("a", "new", false)], [gateway("a", "new", false), gateway("b", "old", false)]);
        assert_eq!(why(facts(&[("new", None), ("old", Some(1))], &restarted)), None);
        assert_eq!(why(facts(&[("old", None)], &restarted)).unwrap(), "stored objects use it");
        assert_eq!(why(facts(&[], &mixed)).unwrap(), "gateway b encrypts new objects with it");
        assert!(why(facts(&[], &[])).is_some());
        let defaults = BTreeMap::from([("old".to_owned(), "photos".to_owned())]);
        assert!(why(KeyFacts { defaults, ..facts(&[], &restarted) }).unwrap().ends_with("bucket photos"));
        let gap = Some("node b is down".to_owned());
        assert_eq!(why(KeyFacts { gap: gap.clone(), ..facts(&[], &restarted) }), gap);
        let migrating = |map: &str| {
            why(KeyFacts { migrations: vec![("logs".to_owned(), map.parse().unwrap())], ..facts(&[], &restarted) })
        };
        assert!(migrating("*=old").unwrap().starts_with("the migration of bucket logs"));
        assert_eq!((migrating("*=new"), migrating("a=b")), (None, None));
    }

    #[test]
    fn a_kms_version_is_needed_from_the_oldest_that_is_stored_or_cached() {
        let gateways = [gateway("a", "k", true)];
        let oldest = |used: &[(&str, Option<u32>)]| facts(used, &gateways).verdict("k", Some(3)).oldest_needed_version;
        assert_eq!(oldest(&[("k", Some(3)), ("k", Some(2)), ("k", None)]), Some(2));
        assert_eq!(oldest(&[("k", Some(4))]), Some(3));
        assert_eq!(oldest(&[("k", None)]), None);
    }

    #[test]
    fn a_kms_key_is_needed_while_a_migration_may_keep_its_id() {
        let gateways = [gateway("a", "k", true)];
        let is_needed = |map: &str| {
            let migrations = vec![("logs".to_owned(), map.parse().unwrap())];
            KeyFacts { migrations, ..facts(&[], &gateways) }.verdict("k", Some(2)).needed_because.is_some()
        };
        assert_eq!(["a=b", "*=arn:aws:kms:k", "k=new,a=k"].map(is_needed), [true; 3]);
        assert_eq!(["k=new", "*=AES256"].map(is_needed), [false; 2]);
    }

    #[test]
    fn a_disabled_kms_key_is_needed_in_all_versions_or_not_at_all() {
        let gateways = [gateway("a", "k", true)];
        assert_eq!(facts(&[], &gateways).verdict("k", Some(0)).needed_because, None);
        let used = facts(&[("k", Some(2))], &gateways).verdict("k", Some(0));
        assert_eq!((used.needed_because.is_some(), used.oldest_needed_version), (true, None));
    }
}
