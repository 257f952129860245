//! Reads and changes the state of bucket migrations in the root group and the shards. Reads are always strong.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::{KeySelection, KeyStates, Migration, MigrationChange, ShardBucketState};
use holdfast_wire::request::{Read, Response, RootRequest};

use super::read::strong;
use super::{RequestModes, RouteError, Router};

impl Router {
    /// The latest migration of `bucket` or, without one, all unfinished migrations.
    pub async fn migrations(&self, bucket: Option<BucketId>) -> Result<Vec<Migration>, RouteError> {
        match self.core.ask_root(RootRequest::Migrations(bucket), self.core.deadline()).await? {
            Response::Migrations(all) => Ok(all),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Changes a migration and returns the updated bucket.
    pub async fn change_migration(&self, change: MigrationChange) -> Result<Arc<Bucket>, RouteError> {
        self.core.changed_bucket(RootRequest::ChangeMigration(change)).await
    }

    /// The migration states of `keys`. The bucket counts as migrating only if it does in every queried shard.
    pub async fn key_states(&self, bucket: &Bucket, keys: KeySelection) -> Result<KeyStates, RouteError> {
        let (core, modes) = (&self.core, strong(RequestModes::default()));
        let read = |bucket: &Bucket| Read::KeyStates { bucket: bucket.id, keys: keys.clone() };
        let answers = match &keys {
            KeySelection::These(keys) if keys.len() == 1 => {
                vec![core.read_key(bucket, &keys[0], modes, core.deadline(), read).await?.0.response]
            }
            KeySelection::These(_) => core.ask_shards_again(bucket, "", modes, read).await?,
            KeySelection::Page { prefix, .. } => core.ask_shards_again(bucket, prefix, modes, read).await?,
        };
        let (mut standing, mut states) = (None, Vec::new());
        for answer in answers {
            let Response::KeyStates(some) = answer else { return Err(core.unexpected_response(&answer)) };
            standing = Some(match (standing.unwrap_or(some.standing), some.standing) {
                (one, other) if one == other => one,
                (ShardBucketState::Here, _) | (_, ShardBucketState::Here) => ShardBucketState::Here,
                _ => ShardBucketState::Away,
            });
            states.extend(some.states);
        }
        states.sort_by(|one, other| one.0.cmp(&other.0));
        if let KeySelection::Page { limit, .. } = keys {
            states.truncate(limit as usize);
        }
        Ok(KeyStates { standing: standing.unwrap_or(ShardBucketState::Away), states })
    }
}
