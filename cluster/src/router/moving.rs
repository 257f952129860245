//! What root and shards know of moving buckets. Always strong.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::moving::{KeyStates, Keys, Move, MoveChange, Standing};
use holdfast_wire::request::{Read, Response, RootRequest};

use super::read::strong;
use super::{Modes, RouteError, Router};

impl Router {
    /// The last move of a bucket, or all moves that are not over.
    pub async fn moves(&self, bucket: Option<BucketId>) -> Result<Vec<Move>, RouteError> {
        match self.core.ask_root(RootRequest::Moves(bucket), self.core.deadline()).await? {
            Response::Moves(moves) => Ok(moves),
            other => Err(self.core.nonsense(&other)),
        }
    }

    /// Changes a move; gives the bucket as it is then.
    pub async fn change_move(&self, change: MoveChange) -> Result<Arc<Bucket>, RouteError> {
        self.core.changed_bucket(RootRequest::ChangeMove(change)).await
    }

    /// States of keys. The bucket counts as moving only if it does in every shard that is asked.
    pub async fn key_states(&self, bucket: &Bucket, keys: Keys) -> Result<KeyStates, RouteError> {
        let (core, modes) = (&self.core, strong(Modes::default()));
        let read = |bucket: &Bucket| Read::KeyStates { bucket: bucket.id, keys: keys.clone() };
        let answers = match &keys {
            Keys::These(keys) if keys.len() == 1 => {
                vec![core.read_key(bucket, &keys[0], modes, core.deadline(), read).await?.0.response]
            }
            Keys::These(_) => core.ask_shards_again(bucket, "", modes, read).await?,
            Keys::Page { prefix, .. } => core.ask_shards_again(bucket, prefix, modes, read).await?,
        };
        let (mut standing, mut states) = (None, Vec::new());
        for answer in answers {
            let Response::KeyStates(some) = answer else { return Err(core.nonsense(&answer)) };
            standing = Some(match (standing.unwrap_or(some.standing), some.standing) {
                (one, other) if one == other => one,
                (Standing::Here, _) | (_, Standing::Here) => Standing::Here,
                _ => Standing::Away,
            });
            states.extend(some.states);
        }
        states.sort_by(|one, other| one.0.cmp(&other.0));
        if let Keys::Page { limit, .. } = keys {
            states.truncate(limit as usize);
        }
        Ok(KeyStates { standing: standing.unwrap_or(Standing::Away), states })
    }
}
