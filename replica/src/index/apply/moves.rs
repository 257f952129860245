//! Root group: the record of a migration, and the bucket configuration that is derived from it.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{Configuration, Document};
use holdfast_wire::moving::{Move, MoveChange, Settings, Stage};
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::Outcome;
use crate::index::key::{self, Table};

const CHANGED: Outcome = Outcome::RootRefused(RootRefusal::Changed);

/// Applies a change to the migration record and returns the updated bucket.
pub fn change(draft: &mut Draft<'_>, change: MoveChange) -> Result<Outcome, IndexError> {
    let id = match &change {
        MoveChange::Save(next) | MoveChange::Progress(next) => next.bucket,
        MoveChange::BeginWrite(id, _) | MoveChange::EndWrite(id, _) => *id,
    };
    let Some(before) = draft.bucket(id).filter(|bucket| bucket.state == BucketState::Active) else {
        return Ok(Outcome::RootRefused(RootRefusal::NoSuchBucket));
    };
    let row = key::bucket(Table::Moves, id);
    let next = match (change, draft.record::<Move>(&row)?) {
        (MoveChange::Save(mut next) | MoveChange::Progress(mut next), stored) => {
            let same = stored.as_ref().filter(|stored| stored.origin.id == next.origin.id);
            next.writes = same.map(|stored| stored.writes.clone()).unwrap_or_default();
            let follows = next.revision == stored.as_ref().map_or(0, |stored| stored.revision) + 1;
            if !follows && same != Some(&next) {
                return Ok(CHANGED);
            }
            *next
        }
        (MoveChange::BeginWrite(_, write), Some(mut stored)) if stored.origin.stage == Stage::Announced => {
            stored.writes.insert(write);
            stored
        }
        (MoveChange::EndWrite(_, write), Some(mut stored)) => {
            stored.writes.remove(&write);
            stored
        }
        (MoveChange::BeginWrite(..) | MoveChange::EndWrite(..), _) => return Ok(CHANGED),
    };
    draft.put(row, &next);
    let mut bucket: Bucket = (*before).clone();
    configure(&mut bucket.configuration, &next);
    if bucket != *before {
        bucket.revision += 1;
        draft.put_bucket(bucket.clone());
    }
    Ok(Outcome::Bucket(bucket))
}

fn configure(configuration: &mut Configuration, Move { origin, settings, .. }: &Move) {
    let mut set = |kind, text: Option<String>| match text {
        Some(text) => configuration.documents.insert(kind, text),
        None => configuration.documents.remove(&kind),
    };
    set(Document::Origin, (origin.stage != Stage::Aborted).then(|| origin.to_string()));
    set(Document::Elsewhere, origin.stage.is_elsewhere().then(|| origin.at.to_string()));
    let Settings { versioning, lock, encryption } = match origin.stage {
        Stage::Opening => settings.clone(),
        Stage::Closing => Settings::default(),
        _ => return,
    };
    set(Document::Encryption, encryption);
    (configuration.versioning, configuration.lock, configuration.lifecycle) = (versioning, lock, None);
}
