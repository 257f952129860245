//! Wraps the data keys of received versions with this cluster's own master keys.
//!
//! This is the cluster's work, so the partner's user needs no `kms:` permission. It is never sent a key or plaintext.

use holdfast_gateway_store::encryption::DataKey;
use holdfast_gateway_store::local::{KeyUser, Wrapping};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::object::Object;
use holdfast_wire::replication::ReplicaRefusal;
use s3s::S3Error;
use tokio::time::Instant;

use super::error::PartnerCallError;
use crate::replication::Replicator;
use crate::replication::protocol::{PartnerRefusal, PlainDataKey};

impl Replicator {
    /// Removes any references to the primary's data and master keys, and wraps the data key if one was sent.
    pub(super) async fn localize(&self, object: &mut Object, sent: Option<PlainDataKey>) -> Result<(), PartnerRefusal> {
        let noncurrent_ms = object.detail.noncurrent_ms;
        *object = object.portable();
        object.detail.noncurrent_ms = noncurrent_ms;
        match sent {
            Some(plain) => self.wrap_for(object, &DataKey::of(&plain.0)).await,
            None => Ok(()),
        }
    }

    /// Gives `object` the data key that this site stores for the version, wrapped with the key that `object` names. A
    /// data key from the primary is not used for this, because a wrong one would destroy a locked version.
    pub(super) async fn rewrap_own_key(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        object: &mut Object,
    ) -> Result<(), PartnerCallError> {
        let view = self.router().key_view(bucket, key, &[object.summary.version()]).await?;
        let own = view.named.into_iter().find_map(|(_, own)| own).filter(|own| own.summary.seq == object.summary.seq);
        let stale = || PartnerRefusal::Replica(ReplicaRefusal::Stale);
        let own = own.ok_or_else(stale)?;
        let data_key = self.stores.local.key_of(&own, None, KeyUser::Cluster).await;
        let data_key = data_key.map_err(|error| refusal("decrypt", &error))?.ok_or_else(stale)?;
        Ok(self.wrap_for(object, &data_key).await?)
    }

    /// Renews the data key of an object that was localized at `wrapped_at`.
    pub(super) async fn renew_key(&self, object: &mut Object, wrapped_at: Instant) -> Result<(), PartnerRefusal> {
        let renewed = self.stores.local.renew(object.detail.seal.as_mut(), wrapped_at).await;
        renewed.map_err(|error| refusal("encrypt", &error))
    }

    async fn wrap_for(&self, object: &mut Object, key: &DataKey) -> Result<(), PartnerRefusal> {
        let Some(seal) = object.detail.seal.as_mut().filter(|seal| seal.by != SealedBy::Customer) else {
            return Ok(());
        };
        let wrapping = seal.by.kms().cloned().map_or(Wrapping::Cluster, Wrapping::Kms);
        let wrapped = self.stores.local.wrap(&wrapping, key, seal.salt, KeyUser::Cluster).await;
        *seal = wrapped.map_err(|error| refusal("encrypt", &error))?;
        Ok(())
    }
}

/// A refusal lets the primary park this key and go on with others. A 503 would open its circuit breaker for all.
fn refusal(verb: &str, error: &S3Error) -> PartnerRefusal {
    let reason = error.message().unwrap_or(error.code().as_str());
    PartnerRefusal::Other(format!("the standby's cluster cannot {verb} the object's data key: {reason}"))
}
