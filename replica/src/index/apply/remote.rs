//! Root group: remotes, which are other S3 stores. A remote cannot be removed while a bucket refers to it.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::{REMOTES_MAX, Remote, RemoteBucket, RemoteRefusal};
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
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
    match remote {
        Some(remote) => {
            remotes.stores.insert(name, remote);
            if remotes.stores.len() > REMOTES_MAX {
                return Err(RootRefusal::Remote(RemoteRefusal::TooMany));
            }
        }
        None => {
            if let Some(bucket) =
                draft.buckets().find(|bucket| RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name))
            {
                let bucket = bucket.name.to_string();
                return Err(RootRefusal::Remote(RemoteRefusal::InUse { bucket }));
            }
            if remotes.stores.remove(&name).is_none() {
                return Err(RootRefusal::Remote(RemoteRefusal::NoSuch(name)));
            }
        }
    }
    remotes.version = draft.place.position.index;
    draft.put_remotes(remotes);
    Ok(CommandOutcome::Done)
}

/// Checks that a remote bucket refers to a known remote.
pub fn check_remote_exists(draft: &Draft<'_>, bucket: &Bucket) -> Result<(), RootRefusal> {
    match RemoteBucket::of(bucket) {
        Some(at) if !draft.remotes().stores.contains_key(&at.remote) => {
            Err(RootRefusal::Remote(RemoteRefusal::NoSuch(at.remote)))
        }
        Some(_) | None => Ok(()),
    }
}
