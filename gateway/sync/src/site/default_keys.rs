//! Tries the master keys that buckets name in their default encryption, each once at each site.
//!
//! A key that fails at both sites refuses the same writes before and after a switch, so it is only a warning.

use std::collections::BTreeMap;

use futures::future::{join, join_all};
use holdfast_gateway_store::local::{RequestedEncryption, Wrapping};
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::BucketFilter;
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::site::{KEY_EXAMPLES, SiteQuery};
use serde::{Deserialize, Serialize};

use super::error::summary;
use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::readiness::Readiness;
use super::{SiteError, SiteReplicator};

/// The maximum number of keys in one call. They are tried concurrently.
pub(super) const KEYS_PER_CALL: usize = 32;

/// The master key with which a bucket encrypts unless a request chooses another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DefaultKey {
    SseS3,
    /// `None` selects the cluster's default key.
    Kms(Option<String>),
}

impl DefaultKey {
    /// An unreadable configuration names no key, and is the same at both sites.
    fn of(bucket: &Bucket) -> Option<Self> {
        let wrapping = Wrapping::of(bucket, RequestedEncryption::BucketDefault).ok()??;
        Some(wrapping.kms().map_or(Self::SseS3, |choice| Self::Kms(choice.key_id.clone())))
    }
}

impl SiteReplicator {
    pub(super) async fn compare_default_keys(
        &self,
        partner: &SitePartner,
        readiness: &mut Readiness,
    ) -> Result<(), SiteError> {
        let members = if self.router().has_site_changes() {
            self.router().read_site(SiteQuery::Encrypted).await?.settings.buckets
        } else {
            self.members(BucketFilter::Having(Document::Encryption)).await?
        };
        let users = Vec::from_iter(buckets_by_key(&members));
        for batch in users.chunks(KEYS_PER_CALL) {
            let keys: Vec<DefaultKey> = batch.iter().map(|(key, _)| key.clone()).collect();
            let call = partner.call(SiteCall::TryKeys(keys.clone()));
            let (local_errors, answer) = join(self.errors_at_primary(partner, &keys), call).await;
            let standby_errors = match answer? {
                (_, SiteAnswer::KeysTried(errors)) if errors.len() == keys.len() => errors,
                _ => return Err(SiteError::unexpected_response()),
            };

            for (at, (_, buckets)) in batch.iter().enumerate() {
                judge(&subject(buckets), local_errors[at].as_deref(), standby_errors[at].as_deref(), readiness);
            }
        }
        Ok(())
    }

    /// A storage node has no keys, so it has the standby ask a gateway of this site. If that fails, the keys count as
    /// working here, so that no failure at the standby is taken for a shared one.
    async fn errors_at_primary(&self, partner: &SitePartner, keys: &[DefaultKey]) -> Vec<Option<String>> {
        // Only a process with a gateway knows the root key.
        if !self.root_key.is_empty() {
            return self.try_default_keys(keys).await;
        }

        match partner.call(SiteCall::TryKeysAtCaller(keys.to_vec())).await {
            Ok((_, SiteAnswer::KeysTried(errors))) if errors.len() == keys.len() => errors,
            Ok(_) | Err(_) => vec![None; keys.len()],
        }
    }

    /// The standby's part in that.
    pub(super) async fn try_keys_at_partner(
        &self,
        remote: &str,
        keys: Vec<DefaultKey>,
    ) -> Result<SiteAnswer, SiteError> {
        self.partner(remote).await?.call(SiteCall::TryKeys(keys)).await.map(|(_, answer)| answer)
    }

    /// For each key, why this site cannot encrypt with it.
    pub(super) async fn try_default_keys(&self, keys: &[DefaultKey]) -> Vec<Option<String>> {
        let mut attempts = Vec::new();
        for key in keys {
            let choice = match key {
                DefaultKey::SseS3 => None,
                DefaultKey::Kms(key_id) => Some(KmsChoice { key_id: key_id.clone(), ..KmsChoice::default() }),
            };
            attempts.push(async move { self.default_key_error(choice.as_ref()).await });
        }
        join_all(attempts).await
    }
}

fn buckets_by_key(members: &[Bucket]) -> BTreeMap<DefaultKey, Vec<&Bucket>> {
    let mut parsed = BTreeMap::<&str, Option<DefaultKey>>::new();
    let mut users = BTreeMap::<DefaultKey, Vec<&Bucket>>::new();
    for bucket in members.iter().filter(|bucket| bucket.state == BucketState::Active) {
        let Some(document) = bucket.document(Document::Encryption) else { continue };
        if let Some(key) = parsed.entry(document).or_insert_with(|| DefaultKey::of(bucket)) {
            users.entry(key.clone()).or_default().push(bucket);
        }
    }
    users
}

fn subject(buckets: &[&Bucket]) -> String {
    let names: Vec<String> = buckets.iter().map(|bucket| bucket.name.to_string()).collect();
    let noun = if names.len() == 1 { "bucket" } else { "the buckets" };
    if names.len() >= KEY_EXAMPLES {
        return format!("the default encryption of buckets such as {}", summary(&names[..KEY_EXAMPLES]));
    }
    format!("the default encryption of {noun} {}", summary(&names))
}

fn judge(subject: &str, local_error: Option<&str>, standby_error: Option<&str>, readiness: &mut Readiness) {
    match (local_error, standby_error) {
        (None, None) => {}
        (Some(cause), Some(_)) => readiness.warnings.push(format!("{subject} fails at both sites: {cause}")),
        (None, Some(cause)) => readiness.obstacles.push(format!("{subject} fails at the standby: {cause}")),
        (Some(cause), None) => readiness
            .obstacles
            .push(format!("{subject} fails at this site, which could not store the new primary's objects: {cause}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_that_fails_at_one_site_prevents_a_switch() {
        let counts = |local_error, standby_error| {
            let mut readiness = Readiness::default();
            judge("the key", local_error, standby_error, &mut readiness);
            (readiness.obstacles.len(), readiness.warnings.len())
        };

        assert_eq!(counts(None, None), (0, 0));
        assert_eq!(counts(Some("unknown key"), Some("unknown key")), (0, 1));
        assert_eq!(counts(None, Some("unknown key")), (1, 0));
        assert_eq!(counts(Some("unknown key"), None), (1, 0));
    }
}
