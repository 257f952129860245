//! Root group: the record of a migration, and the bucket configuration that is derived from it.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{Configuration, Document};
use holdfast_wire::migration::{Migration, MigrationChange, MigrationStage, SourceSettings};
use holdfast_wire::request::RootRefusal;

use crate::index::IndexError;
use crate::index::apply::draft::Draft;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};

const CHANGED: CommandOutcome = CommandOutcome::RootRefused(RootRefusal::Changed);

/// Applies a change to the migration record and returns the updated bucket.
pub fn change(draft: &mut Draft<'_>, change: MigrationChange) -> Result<CommandOutcome, IndexError> {
    let id = match &change {
        MigrationChange::Save(next) | MigrationChange::Progress(next) => next.bucket,
        MigrationChange::BeginWrite(id, _) | MigrationChange::EndWrite(id, _) => *id,
    };
    let Some(before) = draft.bucket(id).filter(|bucket| bucket.state == BucketState::Active) else {
        return Ok(CommandOutcome::RootRefused(RootRefusal::NoSuchBucket));
    };
    let row = key::bucket(Table::Migrations, id);
    let next = match (change, draft.record::<Migration>(&row)?) {
        (MigrationChange::Save(mut next) | MigrationChange::Progress(mut next), stored) => {
            let same = stored.as_ref().filter(|stored| stored.origin.id == next.origin.id);
            next.writes = same.map(|stored| stored.writes.clone()).unwrap_or_default();
            let follows = next.revision == stored.as_ref().map_or(0, |stored| stored.revision) + 1;
            if !follows && same != Some(&next) {
                return Ok(CHANGED);
            }
            *next
        }
        (MigrationChange::BeginWrite(_, write), Some(mut stored))
            if stored.origin.stage == MigrationStage::Announced =>
        {
            stored.writes.insert(write);
            stored
        }
        (MigrationChange::EndWrite(_, write), Some(mut stored)) => {
            stored.writes.remove(&write);
            stored
        }
        (MigrationChange::BeginWrite(..) | MigrationChange::EndWrite(..), _) => return Ok(CHANGED),
    };
    draft.put(row, &next);
    let mut bucket: Bucket = (*before).clone();
    configure(&mut bucket.configuration, &next);
    if bucket != *before {
        bucket.revision += 1;
        draft.put_bucket(bucket.clone());
    }
    Ok(CommandOutcome::Bucket(bucket))
}

fn configure(configuration: &mut Configuration, Migration { origin, settings, .. }: &Migration) {
    configuration.relations.origin = (origin.stage != MigrationStage::Aborted).then(|| origin.clone());
    configuration.relations.remote = origin.stage.is_remote().then(|| origin.at.clone());
    let SourceSettings { versioning, lock, encryption } = match origin.stage {
        MigrationStage::Opening => settings.clone(),
        MigrationStage::Closing => SourceSettings::default(),
        _ => return,
    };
    configuration.documents.remove(&Document::Encryption);
    configuration.documents.extend(encryption.map(|text| (Document::Encryption, text)));
    (configuration.versioning, configuration.lock, configuration.lifecycle) = (versioning, lock, None);
}
