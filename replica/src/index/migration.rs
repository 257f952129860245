//! Reads the migration state that the root group and the shards store.

use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::migration::{KeySelection, KeyState, KeyStates, Migration, ShardBucketState};

use super::engine::{KeySpace, behind};
use super::key::{self, BEFORE_KEY, Table};
use super::page::{just_behind, text};
use super::reader::IndexReader;
use super::rows::{GroupRow, decode, read};
use super::{IndexError, record};

const CORRUPT: IndexError = IndexError::Corrupt { table: Table::KeyStates as u8 };

impl IndexReader {
    /// Root: the latest migration of `bucket`, or all unfinished migrations if it is `None`.
    pub fn migrations(&self, bucket: Option<BucketId>) -> Result<Vec<Migration>, IndexError> {
        let prefix = bucket.map_or(key::table(Table::Migrations), |bucket| key::bucket(Table::Migrations, bucket));
        let mut migrations = Vec::new();
        for row in self.rows().under(&prefix) {
            let found: Migration = decode(row)?;
            if bucket.is_some() || !(found.rests() && found.origin.stage.has_ended()) {
                migrations.push(found);
            }
        }
        Ok(migrations)
    }

    /// Reads key states together with the bucket's migration state, since they are removed when the migration ends.
    pub fn key_states(&self, bucket: BucketId, keys: &KeySelection) -> Result<KeyStates, IndexError> {
        let rows = self.rows();
        let states: Result<_, _> = match keys {
            KeySelection::These(keys) => {
                let state = |key: &ObjectKey| {
                    Ok(rows.record(&key::state(bucket, key.as_str()))?.map(|state| (key.clone(), state)))
                };
                keys.iter().map(state).filter_map(Result::transpose).collect()
            }
            KeySelection::Page { prefix, after, limit } => {
                let first = key::state(bucket, prefix);
                let from = just_behind(key::state(bucket, after)).max(first.clone());
                rows.range(KeySpace::Records, &from, &behind(&first)).take(*limit as usize).map(key_state).collect()
            }
        };
        Ok(KeyStates { standing: self.standing(bucket)?, states: states? })
    }

    /// Finds a bucket whose migration has ended and left key states in this shard.
    pub fn uncleared(&self) -> Result<Option<BucketId>, IndexError> {
        let mut from = key::table(Table::KeyStates);
        let to = behind(&from);
        while let Some(row) = self.rows().range(KeySpace::Records, &from, &to).next() {
            let bucket = key::read_bucket(&row?.0).ok_or(CORRUPT)?;
            if !matches!(self.standing(bucket)?, ShardBucketState::Migrating(_)) {
                return Ok(Some(bucket));
            }
            from = behind(&key::state(bucket, ""));
        }
        Ok(None)
    }

    /// The bucket's migration state in this shard, as of this view.
    pub fn standing(&self, bucket: BucketId) -> Result<ShardBucketState, IndexError> {
        let bucket = self.rows().stored_bucket(bucket)?;
        Ok(bucket.as_deref().map_or(ShardBucketState::Away, ShardBucketState::of))
    }
}

/// Decodes a row of [`Table::KeyStates`].
pub(super) fn key_state(row: GroupRow) -> Result<(ObjectKey, KeyState), IndexError> {
    let (suffix, value) = row?;
    let key = text(suffix.get(BEFORE_KEY..).ok_or(CORRUPT)?)?.try_into().map_err(|_| CORRUPT)?;
    Ok((key, read(&suffix, record::decode(&value))?))
}
