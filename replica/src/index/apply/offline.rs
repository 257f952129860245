//! Changes that a restore or salvage makes outside the log. No command reaches this code, and no change is rejected.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::KeyState;
use holdfast_wire::planted::PlantedBug;

use super::draft::Draft;
use super::{bucket, multipart, undelete, version};
use crate::index::IndexError;
use crate::index::key::{self, Table};
use crate::index::names::{BlobReference, ReferenceKind};

/// Removes an entry and releases its bytes.
pub fn remove(draft: &mut Draft<'_>, BlobReference { bucket, key, named }: &BlobReference) -> Result<(), IndexError> {
    match named {
        ReferenceKind::Version(summary) => {
            // The migration report then lists the key, because the source may have the last copy.
            let row = key::state(*bucket, key.as_str());
            if let Some(state) = draft.record::<KeyState>(&row)? {
                draft.put(row, &KeyState { lost: true, ..state });
            }
            let found = version::find(draft, *bucket, key, summary.version())?;
            found.map_or(Ok(()), |found| version::destroy(draft, *bucket, key, &found))
        }
        ReferenceKind::Deleted(_) if PlantedBug::DeletedWithoutBytes.is_planted() => Ok(()),
        ReferenceKind::Deleted(summary) => undelete::forget_one(draft, *bucket, key, summary.seq).map(drop),
        ReferenceKind::Upload(upload) => {
            let place = draft.record(&key::by_upload(Table::UploadIds, *upload))?;
            place.map_or(Ok(()), |place| multipart::abandon(draft, *upload, &place))
        }
    }
}

/// Gives an empty shard, which replaces a lost one, its copy of a bucket.
pub fn install_bucket(draft: &mut Draft<'_>, bucket: &Bucket) -> Result<(), IndexError> {
    bucket::install(draft, bucket.clone())?;
    // A horizon of now would make the history of every other shard unusable. `oldest_ms` keeps the time of the loss.
    draft.change_history(bucket.id, |history| history.oldest_ms = Some(std::mem::take(&mut history.horizon_ms)));
    Ok(())
}

/// Removes a shard's copy of an empty bucket, as the last step of its deletion would have.
pub fn remove_bucket(draft: &mut Draft<'_>, id: BucketId) -> Result<(), IndexError> {
    if let Some(copy) = draft.bucket(id) {
        draft.put_bucket(Bucket { state: BucketState::Deleting, ..(*copy).clone() });
    }
    bucket::remove(draft, id).map(drop)
}
