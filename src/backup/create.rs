//! Creates a backup.
//!
//! Shards are snapshotted one at a time, and the root group last, so that every shard either knows the state in root's
//! snapshot or is sent it again. Each snapshot is consistent and contains every write that was acknowledged before the
//! backup began. The referenced blobs that the store lacks are then copied, while garbage collection is suspended.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use holdfast_replica::index::transplant;
use holdfast_replica::index::transplant::Ranges;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::Seams;
use indicatif::ProgressBar;
use time::OffsetDateTime;
use time::macros::format_description;
use tokio::sync::Mutex;

use super::blob_set::{BlobSet, ListedBlob};
use super::chunk::ChunkDecoder;
use super::manifest::{self, Manifest, ManifestGroup};
use super::routes::{HoldRequest, INDEX};
use super::store::BackupStore;
use super::trailer::TrailerHasher;
use super::{BackupError, hold, remove};
use crate::admin::client::{AdminClient, ClientError};
use crate::command::progress;

/// The number of blobs that are copied concurrently.
const PARALLEL: usize = 8;
/// The time allowed for a running split to finish and become visible on all nodes.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of attempts at an interrupted stream or a whole pass.
const ATTEMPTS: usize = 3;

/// Makes a backup of the cluster behind `client`.
pub async fn create(client: &AdminClient, store: &dyn BackupStore, seams: &Seams) -> Result<Manifest, BackupError> {
    manifest::check(store, true).await?;
    let path = format!("/v1/backup/hold?id={}", seams.random.next_u128() as u64);
    let hold = async |seconds| client.post(&path, &HoldRequest { seconds }).await.map_err(BackupError::from);
    hold::during(hold, until_consistent(|| make(client, store, seams.clock.unix_millis()))).await
}

/// Starts over if the cluster changed under a pass; blobs that were copied already are not copied again. A shard may
/// have been split just before its nodes got the hold. A shard that moves leaves behind the blobs of objects that were
/// deleted after its cut.
async fn until_consistent<T, F: Future<Output = Result<T, BackupError>>>(
    pass: impl Fn() -> F,
) -> Result<T, BackupError> {
    for _ in 1..ATTEMPTS {
        match pass().await {
            Err(BackupError::Split | BackupError::Unavailable { .. }) => tokio::time::sleep(SPLIT_TIMEOUT).await,
            made => return made,
        }
    }
    pass().await
}

async fn make(client: &AdminClient, store: &dyn BackupStore, now_ms: u64) -> Result<Manifest, BackupError> {
    let name = name_of(now_ms);
    let wanted = Mutex::new(BlobSet::new(store, &name));
    let made = copy_all(client, store, name, now_ms, &wanted).await;
    wanted.into_inner().discard().await;
    made
}

async fn copy_all(
    client: &AdminClient,
    store: &dyn BackupStore,
    name: String,
    now_ms: u64,
    wanted: &Mutex<BlobSet<'_>>,
) -> Result<Manifest, BackupError> {
    let status = client.status().await?;
    let mut ids: Vec<u32> = status.groups.iter().map(|group| group.id).collect();
    // Root is group 0.
    ids.sort_unstable_by_key(|id| (*id == 0, *id));
    let (mut groups, mut format) = (Vec::new(), 1);
    let (mut held_ranges, mut given) = (BTreeMap::new(), Vec::new());
    let bar = progress::counter("rows");
    for id in ids {
        let GroupSnapshot { group, format: needed, ranges } =
            anew(|| cut(client, store, &name, id, wanted, &bar)).await?;
        match ranges {
            Some(Ranges::Held(range)) => drop(held_ranges.insert(GroupId(id), range)),
            Some(Ranges::Given(map)) => given = map,
            None => {}
        }
        groups.push(group);
        format = needed.max(format);
    }
    bar.finish_and_clear();
    let copied = |shard: &GroupId| groups.iter().any(|group| group.id == shard.0);
    let fits = |shard: &GroupId, range| held_ranges.get(shard).is_none_or(|held| held == range);
    if !given.iter().all(|(shard, range)| copied(shard) && fits(shard, range)) {
        return Err(BackupError::Split);
    }
    // Check this after writing the rows and before relying on any existing blob; see `remove`.
    if remove::is_under_way(store).await? {
        return Err(BackupError::Removing(store.url().to_owned()));
    }
    let (copied_blobs, copied_bytes) = copy_missing(client, store, &mut *wanted.lock().await).await?;
    let manifest = Manifest {
        format: format.into(),
        name,
        cluster: status.cluster,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        created_ms: now_ms,
        groups,
        copied_blobs,
        copied_bytes,
    };
    manifest.save(store).await?;
    Ok(manifest)
}

/// Copies the blobs that the store lacks. Returns their number and size.
async fn copy_missing(
    client: &AdminClient,
    store: &dyn BackupStore,
    wanted: &mut BlobSet<'_>,
) -> Result<(u64, u64), BackupError> {
    let (bar, mut count, mut bytes) = (progress::bar("blobs", 0), 0, 0);
    while let Some(window) = wanted.next_window().await? {
        let (mut is_held, mut pages) = (vec![false; window.blobs.len()], store.pages(&window.directory));
        while let Some(page) = pages.try_next().await? {
            let held = page.iter().filter_map(|(path, _)| window.position(manifest::blob_at(path)?));
            held.for_each(|at| is_held[at] = true);
        }
        let missing = || window.blobs.iter().zip(&is_held).filter(|(_, is_held)| !**is_held).map(|(blob, _)| blob);
        count += missing().count() as u64;
        bytes += missing().map(|blob| blob.len).sum::<u64>();
        bar.set_length(bytes);
        let copies = missing().map(|blob| anew(|| copy(client, store, blob.group, blob.id, blob.len, &bar)));
        futures::stream::iter(copies).buffer_unordered(PARALLEL).try_collect::<()>().await?;
    }
    bar.finish_and_clear();
    Ok((count, bytes))
}

/// Retries a copy from the start if its stream is interrupted. The node may have died, and other replicas have the
/// data.
async fn anew<T, F: Future<Output = Result<T, BackupError>>>(copy: impl Fn() -> F) -> Result<T, BackupError> {
    for _ in 1..ATTEMPTS {
        match copy().await {
            Err(BackupError::Cluster(ClientError::Unreachable { .. })) => {}
            copied => return copied,
        }
    }
    copy().await
}

/// Formats a time as a backup name, such as `2026-11-20T16-59-03Z`.
fn name_of(now_ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp((now_ms / 1000) as i64).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(format_description!("[year]-[month]-[day]T[hour]-[minute]-[second]Z")).expect("every part is known")
}

/// A summary of a group's copied rows.
struct GroupSnapshot {
    group: ManifestGroup,
    /// The format version that the rows require.
    format: u8,
    /// The hash ranges that the rows record.
    ranges: Option<Ranges>,
}

/// Copies a group's rows, and adds the blobs that they reference to `wanted`.
async fn cut(
    client: &AdminClient,
    store: &dyn BackupStore,
    name: &str,
    id: u32,
    wanted: &Mutex<BlobSet<'_>>,
    bar: &ProgressBar,
) -> Result<GroupSnapshot, BackupError> {
    let (headers, mut stream) = client.stream(&format!("/v1/backup/groups/{id}")).await?;
    let index = headers.get(INDEX).and_then(|index| index.to_str().ok()?.parse().ok());
    let index = index.ok_or_else(|| client.unexpected_response())?;
    let mut writer = store.create(&manifest::group_path(name, id)).await?;
    let (mut trailer, mut chunks) = (TrailerHasher::default(), ChunkDecoder::default());
    let (mut format, mut ranges, mut blobs, mut blob_bytes) = (1, None, 0, 0);
    let rows = |source| BackupError::Rows { group: id, source };
    while let Some(bytes) = stream.next().await.transpose()? {
        bar.inc(bytes.len() as u64);
        trailer.update(&bytes);
        chunks.push(&bytes);
        while let Some(chunk) = chunks.next().map_err(rows)? {
            let listed = ListedBlob::all(id, transplant::blobs(&chunk).map_err(rows)?);
            blobs += listed.len() as u64;
            blob_bytes += listed.iter().map(|blob| blob.len).sum::<u64>();
            wanted.lock().await.extend(listed).await?;
            format = transplant::format(&chunk).map_err(rows)?.unwrap_or(format);
            ranges = transplant::ranges(&chunk).map_err(rows)?.or(ranges);
        }
        writer.write(bytes).await?;
    }
    chunks.end().map_err(rows)?;
    let rows_bytes = trailer.len();
    writer.write(trailer.trailer()).await?;
    writer.finish().await?;
    let group = ManifestGroup { id, index, rows_bytes, blobs, blob_bytes };
    Ok(GroupSnapshot { group, format, ranges })
}

async fn copy(
    client: &AdminClient,
    store: &dyn BackupStore,
    group: u32,
    blob: BlobId,
    len: u64,
    bar: &ProgressBar,
) -> Result<(), BackupError> {
    let (_, mut stream) =
        client.stream(&format!("/v1/backup/groups/{group}/blobs/{blob}")).await.map_err(|error| match error {
            ClientError::Refused(reason) => BackupError::Unavailable { blob: blob.to_string(), reason },
            other => other.into(),
        })?;
    let mut writer = store.create(&manifest::blob_path(&blob.to_string())).await?;
    let mut trailer = TrailerHasher::default();
    while let Some(bytes) = stream.next().await.transpose()? {
        bar.inc(bytes.len() as u64);
        trailer.update(&bytes);
        writer.write(bytes).await?;
    }
    if trailer.len() != len {
        return Err(BackupError::Length { group, blob: blob.to_string(), found: trailer.len(), wanted: len });
    }
    writer.write(trailer.trailer()).await?;
    Ok(writer.finish().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backup_starts_over_for_a_blob_that_was_left_behind_and_fails_for_one_that_is_lost() {
        for (failures, succeeds) in [(ATTEMPTS - 1, true), (ATTEMPTS, false)] {
            let passes = std::cell::Cell::new(0);
            let pass = || async {
                match passes.replace(passes.get() + 1) < failures {
                    true => Err(BackupError::Unavailable { blob: String::new(), reason: String::new() }),
                    false => Ok(()),
                }
            };
            assert_eq!((until_consistent(pass).await.is_ok(), passes.get()), (succeeds, ATTEMPTS));
        }
    }

    #[test]
    fn backups_are_named_by_their_time() {
        assert_eq!(name_of(1_795_191_543_999), "2026-11-20T16-19-03Z");
    }

    #[tokio::test]
    async fn only_what_broke_off_is_copied_anew_and_not_for_ever() {
        let broken: fn() -> ClientError = || ClientError::Unreachable { url: String::new(), reason: String::new() };
        let refused = || ClientError::Refused(String::new());
        for (error, failures, expected) in [(broken, 2, (true, 3)), (broken, 9, (false, 3)), (refused, 1, (false, 1))] {
            let begun = std::cell::Cell::new(0);
            let copy =
                || async { if begun.replace(begun.get() + 1) < failures { Err(error().into()) } else { Ok(()) } };
            assert_eq!((anew(copy).await.is_ok(), begun.get()), expected);
        }
    }
}
