//! Converts the secret keys of a snapshot, because each site encrypts them with its own cluster secret. Pure.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_gateway_iam::records;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::identity::{Identities, IdentityChange, IdentityEdit};
use holdfast_wire::seam::Random;
use holdfast_wire::site::{SettingsVersion, SiteBucket, SiteSnapshot};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zeroize::{Zeroize, Zeroizing};

/// A snapshot whose secret keys are not encrypted. It is never printed. A key that does not work at the primary,
/// because its secret cannot be decrypted, has an empty one.
#[derive(Serialize, Deserialize)]
pub struct PlainSnapshot(SiteSnapshot);

impl PlainSnapshot {
    pub fn open(mut snapshot: SiteSnapshot, seal: &Seal) -> Self {
        convert(&mut snapshot.identities, |_, context, sealed| seal.open(context, sealed).unwrap_or_default());
        Self(snapshot)
    }

    /// Encrypts the secrets for the cluster that has the identities `own`. An unchanged secret keeps its stored bytes,
    /// so that it is no difference, and the console sessions that depend on those bytes go on.
    pub fn seal(&self, seal: &Seal, random: &dyn Random, own: &Identities) -> SiteSnapshot {
        let mut snapshot = self.0.clone();
        convert(&mut snapshot.identities, |id, context, plain| stored_form(seal, random, own, id, context, plain));
        snapshot
    }

    /// Replaces the buckets, and returns the previous ones.
    pub fn replace_buckets(&mut self, buckets: Vec<SiteBucket>) -> Vec<SiteBucket> {
        std::mem::replace(&mut self.0.buckets, buckets)
    }

    /// A hash of the identities with their secrets, which is the same at two sites that agree on them.
    pub fn identities_digest(&self) -> [u8; 32] {
        let Identities { version: _, users, groups, roles, policies, keys } = &self.0.identities;
        let encoded = postcard::to_vec(&(users, groups, roles, policies, keys));
        let encoded = Zeroizing::new(encoded.expect("identities are always encodable"));
        Sha256::digest(encoded.as_slice()).into()
    }

    /// For everything but the secrets.
    pub fn view(&self) -> &SiteSnapshot {
        &self.0
    }
}

/// Like a [`PlainSnapshot`], with only the changes to the identities since the version `base`.
#[derive(Serialize, Deserialize)]
pub struct PlainChanges {
    pub base: SettingsVersion,
    /// Everything but the identities.
    pub bare: SiteSnapshot,
    edits: Vec<IdentityEdit>,
}

impl PlainChanges {
    /// `before` are the primary's identities at `base`, and `after` those that belong to `bare`. The standby gets
    /// only what `format` has.
    pub fn open(
        base: SettingsVersion,
        bare: SiteSnapshot,
        [before, after]: [&Identities; 2],
        format: u8,
        seal: &Seal,
    ) -> Self {
        let bare = bare.limited_to(format);
        let mut changes = bare.scope.changes_for(format, before, after);
        for (id, secret) in changes.iter_mut().filter_map(secret_of) {
            *secret = seal.open(&records::context_of(after, id), secret).unwrap_or_default();
        }
        Self { base, bare, edits: before.shorten(changes) }
    }

    /// Like [`PlainSnapshot::seal`]. Returns `None` if the changes do not apply to `own`.
    pub fn seal(&self, seal: &Seal, random: &dyn Random, own: &Identities) -> Option<Vec<IdentityChange>> {
        let mut changes = own.expand(self.edits.clone());
        let secrets = changes.iter_mut().filter_map(secret_of);
        let secrets: Vec<_> = secrets.map(|(_, secret)| Zeroizing::new(std::mem::take(secret))).collect();
        let after = own.change(changes.clone()).ok()?;
        for ((id, secret), plain) in changes.iter_mut().filter_map(secret_of).zip(secrets) {
            *secret = stored_form(seal, random, own, id, &records::context_of(&after, id), &plain);
        }
        Some(changes)
    }
}

/// The identities in one of three forms, with the buckets of a last page.
#[derive(Debug, Serialize, Deserialize)]
pub enum PlainSettings {
    Whole(PlainSnapshot),
    Changes(PlainChanges),
    /// It stands for the whole snapshot if the standby's own identities have this
    /// [digest](PlainSnapshot::identities_digest).
    Unchanged {
        bare: SiteSnapshot,
        digest: [u8; 32],
    },
}

impl PlainSettings {
    /// For everything but the identities.
    pub fn view(&self) -> &SiteSnapshot {
        match self {
            Self::Whole(snapshot) => snapshot.view(),
            Self::Changes(changes) => &changes.bare,
            Self::Unchanged { bare, .. } => bare,
        }
    }
}

fn secret_of(change: &mut IdentityChange) -> Option<(&str, &mut Vec<u8>)> {
    match change {
        IdentityChange::Key(id, Some(key)) => Some((id.as_str(), &mut key.sealed)),
        _ => None,
    }
}

/// The bytes that the cluster with the identities `own` stores for a secret.
fn stored_form(seal: &Seal, random: &dyn Random, own: &Identities, id: &str, context: &[u8], plain: &[u8]) -> Vec<u8> {
    match own.keys.get(id) {
        _ if plain.is_empty() => Vec::new(),
        Some(stored) if seal.open(context, &stored.sealed).is_ok_and(|had| had == plain) => stored.sealed.clone(),
        _ => seal.seal(random, context, plain),
    }
}

/// Replaces each secret by what `change` returns for its access key ID, its context and itself.
fn convert(identities: &mut Identities, change: impl Fn(&str, &[u8], &[u8]) -> Vec<u8>) {
    let contexts: BTreeMap<_, _> =
        identities.keys.keys().map(|id| (id.clone(), records::context_of(identities, id))).collect();
    identities.keys.update_secrets(|id, secret| {
        let changed = change(id, &contexts[id], secret);
        std::mem::replace(secret, changed).zeroize();
    });
}

impl fmt::Debug for PlainSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PlainSnapshot({})", self.0.version)
    }
}

impl Drop for PlainSnapshot {
    fn drop(&mut self) {
        self.0.identities.keys.update_secrets(|_, secret| secret.zeroize());
    }
}

impl fmt::Debug for PlainChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PlainChanges({} to {})", self.base, self.bare.version)
    }
}

impl Drop for PlainChanges {
    fn drop(&mut self) {
        for edit in &mut self.edits {
            if let IdentityEdit::Whole(IdentityChange::Key(_, Some(key))) = edit {
                key.sealed.zeroize();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::handshake::ClusterSecret;
    use holdfast_wire::id::ClusterId;
    use holdfast_wire::identity::AccessKey;
    use holdfast_wire::seam::OsRandom;

    use super::*;

    fn seal_of(site: &str) -> Seal {
        Seal::new(&ClusterSecret::new(site), "access keys")
    }

    /// A snapshot with the key `AK`, as the cluster `site` stores it.
    fn snapshot(site: &str, secret: &str, has_policy: bool) -> SiteSnapshot {
        let sealed = seal_of(site).seal(&OsRandom, &records::seal_context("AK", has_policy), secret.as_bytes());
        let key = AccessKey { user: "ann".to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        let mut identities = Identities { keys: [("AK".to_owned(), key)].into(), ..Identities::default() };
        identities.policies.extend(has_policy.then(|| (records::key_policy_name("AK"), "{}".to_owned())));
        let (version, scope) = Default::default();
        SiteSnapshot {
            from: ClusterId(1),
            version,
            read_ms: 0,
            scope,
            identities,
            buckets: Vec::new(),
            behind: [].into(),
        }
    }

    /// The bytes that west stores for the key.
    fn sent(east: SiteSnapshot, west: &SiteSnapshot) -> Vec<u8> {
        let plain = PlainSnapshot::open(east, &seal_of("east"));
        assert_eq!(format!("{plain:?}"), "PlainSnapshot(0.0)");
        plain.seal(&seal_of("west"), &OsRandom, &west.identities).identities.keys["AK"].sealed.clone()
    }

    #[test]
    fn a_secret_keeps_its_stored_bytes_only_if_it_and_its_context_are_unchanged() {
        let west = snapshot("west", "first", false);
        assert_eq!(sent(snapshot("east", "first", false), &west), west.identities.keys["AK"].sealed);
        for (secret, has_policy) in [("second", false), ("first", true)] {
            let stored = sent(snapshot("east", secret, has_policy), &west);
            let opened = seal_of("west").open(&records::seal_context("AK", has_policy), &stored);
            assert_eq!(opened.as_deref(), Ok(secret.as_bytes()));
        }
    }

    #[test]
    fn the_digest_depends_on_secrets_and_policies_but_not_on_the_site() {
        let digest = |site: &str, secret: &str, has_policy: bool| {
            let mut stored = snapshot(site, secret, has_policy);
            stored.identities.version = site.as_bytes()[0].into();
            PlainSnapshot::open(stored, &seal_of(site)).identities_digest()
        };

        let east = digest("east", "first", false);
        assert_eq!(digest("west", "first", false), east);
        assert_ne!(digest("west", "second", false), east);
        assert_ne!(digest("west", "first", true), east);
    }

    #[test]
    fn a_key_that_the_primary_cannot_decrypt_does_not_work_at_the_standby() {
        assert!(sent(snapshot("another cluster", "first", false), &snapshot("west", "first", false)).is_empty());
    }
}
