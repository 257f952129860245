//! Reading what root and shards keep of moving buckets.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::moving::{KeyState, KeyStates, Keys, Move, Standing};

use super::IndexError;
use super::engine::{Space, behind};
use super::key::{self, BEFORE_KEY, Table};
use super::page::{just_behind, text};
use super::reader::Reader;
use super::record;
use super::rows::{Row, read};

const CORRUPT: IndexError = IndexError::Corrupt { table: Table::KeyStates as u8 };

impl Reader {
    /// Root: the last move of a bucket, or all moves that are not over.
    pub fn moves(&self, bucket: Option<BucketId>) -> Result<Vec<Move>, IndexError> {
        let prefix = bucket.map_or(key::table(Table::Moves), |bucket| key::bucket(Table::Moves, bucket));
        let mut moves = Vec::new();
        for row in self.rows().under(&prefix) {
            let (suffix, value) = row?;
            let found: Move = read(&suffix, record::decode(&value))?;
            if bucket.is_some() || !(found.rests() && found.origin.stage.has_ended()) {
                moves.push(found);
            }
        }
        Ok(moves)
    }

    /// States of keys, and what the bucket is at the same moment: they are removed once it no longer moves.
    pub fn key_states(&self, bucket: BucketId, keys: &Keys) -> Result<KeyStates, IndexError> {
        let rows = self.rows();
        let states: Result<_, _> = match keys {
            Keys::These(keys) => {
                let state = |key: &ObjectKey| {
                    Ok(rows.record(&key::state(bucket, key.as_str()))?.map(|state| (key.clone(), state)))
                };
                keys.iter().map(state).filter_map(Result::transpose).collect()
            }
            Keys::Page { prefix, after, limit } => {
                let first = key::state(bucket, prefix);
                let from = just_behind(key::state(bucket, after)).max(first.clone());
                rows.range(Space::Records, &from, &behind(&first)).take(*limit as usize).map(key_state).collect()
            }
        };
        Ok(KeyStates { standing: self.standing(bucket)?, states: states? })
    }

    /// A bucket whose move is over and has left something here.
    pub fn uncleared(&self) -> Result<Option<BucketId>, IndexError> {
        let mut from = key::table(Table::KeyStates);
        let to = behind(&from);
        while let Some(row) = self.rows().range(Space::Records, &from, &to).next() {
            let bucket = key::read_bucket(&row?.0).ok_or(CORRUPT)?;
            if !matches!(self.standing(bucket)?, Standing::Moving(_)) {
                return Ok(Some(bucket));
            }
            from = behind(&key::state(bucket, ""));
        }
        Ok(None)
    }

    /// What a bucket is to the shard in this view.
    pub fn standing(&self, bucket: BucketId) -> Result<Standing, IndexError> {
        let bucket: Option<Bucket> = self.rows().record(&key::bucket(Table::Buckets, bucket))?;
        Ok(bucket.as_ref().map_or(Standing::Away, Standing::of))
    }
}

/// What a row of [`Table::KeyStates`] says.
pub(super) fn key_state(row: Row) -> Result<(ObjectKey, KeyState), IndexError> {
    let (suffix, value) = row?;
    let key = text(suffix.get(BEFORE_KEY..).ok_or(CORRUPT)?)?.try_into().map_err(|_| CORRUPT)?;
    Ok((key, read(&suffix, record::decode(&value))?))
}
