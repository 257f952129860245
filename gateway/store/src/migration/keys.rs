//! SSE-KMS in a migration: whether this cluster has a key, and who may read a version that is still in the source.

use holdfast_wire::encryption::{KmsChoice, Salt};
use holdfast_wire::id::ObjectKey;
use http::HeaderMap;
use s3s::S3Result;

use super::{MigratingBucket, MigrationError};
use crate::encryption::{DataKey, KeyAction, KeyUse, key_name};
use crate::local::{KeyCaller, KeyUser, Wrapping};
use crate::remote::description::ObjectDescription;
use crate::{ObjectHead, StoreError};

impl MigratingBucket {
    /// Checks that new objects can be encrypted with this key.
    pub async fn check_key(&self, choice: KmsChoice) -> Result<(), MigrationError> {
        if self.local.keys.is_none() {
            return Err(MigrationError::no_keys(&choice));
        }
        let (wrapping, key) = (Wrapping::Kms(choice), DataKey::draw(self.local.random.as_ref()));
        self.local.wrap(&wrapping, &key, Salt::default(), KeyUser::Cluster).await.map_err(StoreError::Local)?;
        Ok(())
    }

    /// Requires the `kms:Decrypt` permission that the caller will need once the version is local. `described` are the
    /// source's response headers for it.
    pub fn authorize_read(&self, call: &dyn KeyCaller, key: &ObjectKey, described: &HeaderMap) -> S3Result<()> {
        let described = ObjectDescription(described);
        let head = ObjectHead { encryption: described.encryption(), kms: described.kms(), ..ObjectHead::default() };
        let sink = self.sink(key, &HeaderMap::new())?;
        let Some(Wrapping::Kms(choice)) = Wrapping::of(&self.bucket, sink.encryption(&head))? else { return Ok(()) };
        // The key need not exist here yet, and its ID need not be valid here.
        let name = match &choice.key_id {
            Some(id) => key_name(id).unwrap_or(id.as_str()).to_owned(),
            None => self.local.master_name(Some(&choice)).unwrap_or_default(),
        };
        let (bucket, key) = (self.bucket.name.as_str(), key.as_str());
        call.authorize(&KeyUse { action: KeyAction::Decrypt, name: &name, choice: &choice, bucket, key })
    }
}
