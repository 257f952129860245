//! Root group: remotes, which are other S3 stores or targets of events. A remote cannot be removed while a bucket
//! refers to it.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::{REMOTES_MAX, Remote, RemoteBucket, RemoteRefusal};
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
use super::feed;
use crate::index::command::CommandOutcome;

/// Sets a remote, or removes it if `remote` is `None`.
pub fn change(
    draft: &mut Draft<'_>,
    expect: u64,
    name: String,
    remote: Option<Remote>,
) -> Result<CommandOutcome, RootRefusal> {
    let mut remotes = draft.remotes().clone();
    if remotes.version != expect {
        return Err(RootRefusal::Remote(RemoteRefusal::Moved));
    }
    let stays_a_store = remote.as_ref().is_some_and(Remote::is_store);
    let uses_it = |bucket: &&Arc<Bucket>| RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name);
    if !stays_a_store && let Some(bucket) = draft.buckets().find(uses_it) {
        return Err(RootRefusal::Remote(RemoteRefusal::InUse { bucket: bucket.name.to_string() }));
    }
    let changed = feed::settings::follow_target(draft, &name, remote.as_ref()).map_err(RootRefusal::Remote)?;
    match remote {
        Some(remote) => {
            remotes.stores.insert(name, remote);
            if remotes.stores.len() > REMOTES_MAX {
                return Err(RootRefusal::Remote(RemoteRefusal::TooMany));
            }
        }
        None => {
            if remotes.stores.remove(&name).is_none() {
                return Err(RootRefusal::Remote(RemoteRefusal::NoSuch(name)));
            }
        }
    }
    changed.into_iter().for_each(|bucket| draft.put_bucket(bucket));
    remotes.version = draft.place.position.index;
    draft.put_remotes(remotes);
    Ok(CommandOutcome::Done)
}

/// Checks that a remote bucket refers to a known store.
pub fn check_remote_exists(draft: &Draft<'_>, bucket: &Bucket) -> Result<(), RootRefusal> {
    match RemoteBucket::of(bucket) {
        Some(at) if !draft.remotes().stores.get(&at.remote).is_some_and(Remote::is_store) => {
            Err(RootRefusal::Remote(RemoteRefusal::NoSuch(at.remote)))
        }
        Some(_) | None => Ok(()),
    }
}
