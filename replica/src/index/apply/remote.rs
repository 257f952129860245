//! Root group: remotes, which are other S3 stores or targets of events. A remote cannot be removed while a bucket
//! refers to it.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::remote::{REMOTES_MAX, Remote, RemoteBucket, RemoteRefusal, Remotes};
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
use super::{feed, replication};
use crate::index::IndexError;
use crate::index::command::CommandOutcome;

/// Sets a remote, or removes it if `remote` is `None`.
pub fn change(
    draft: &mut Draft<'_>,
    expect: u64,
    name: String,
    remote: Option<Remote>,
) -> Result<CommandOutcome, IndexError> {
    let changed = match check(draft, expect, &name, remote.as_ref()) {
        Ok(changed) => changed,
        Err(refusal) => return Ok(CommandOutcome::RootRefused(RootRefusal::Remote(refusal))),
    };
    changed.into_iter().for_each(|bucket| draft.put_bucket(bucket));
    let mut remotes = Remotes { version: draft.place.position.index, ..draft.remotes().clone() };
    match remote {
        Some(remote) => {
            replication::link::follow_remote(draft, &name, &remote)?;
            remotes.stores.insert(name, remote)
        }
        None => remotes.stores.remove(&name),
    };
    draft.put_remotes(remotes);
    Ok(CommandOutcome::Done)
}

/// Checks that the change is allowed, and returns the buckets whose notifications change with it.
fn check(draft: &Draft<'_>, expect: u64, name: &str, remote: Option<&Remote>) -> Result<Vec<Bucket>, RemoteRefusal> {
    let Remotes { version, stores } = draft.remotes();
    if *version != expect {
        return Err(RemoteRefusal::Moved);
    }
    let uses_it = |bucket: &&Arc<Bucket>| RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name);
    if !remote.is_some_and(Remote::is_store)
        && let Some(bucket) = draft.buckets().find(uses_it)
    {
        return Err(RemoteRefusal::InUse { bucket: bucket.name.to_string() });
    }
    replication::link::check_remote(draft, name, remote)?;
    let changed = feed::settings::follow_target(draft, name, remote)?;
    match (remote, stores.contains_key(name)) {
        (Some(_), false) if stores.len() >= REMOTES_MAX => Err(RemoteRefusal::TooMany),
        (None, false) => Err(RemoteRefusal::NoSuch(name.to_owned())),
        _ => Ok(changed),
    }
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
