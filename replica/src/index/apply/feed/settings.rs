//! Root group: the feed settings of buckets. A bucket's readers are always targets that are open to it.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::feed::{FeedChange, FeedRefusal, FeedSettings, KEEP_MIN_MS, READERS_MAX, ReaderSettings};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::remote::{Remote, RemoteRefusal};
use holdfast_wire::replication;

use crate::index::apply::Draft;

pub fn change(draft: &Draft<'_>, bucket: &mut Bucket, change: FeedChange) -> Result<(), FeedRefusal> {
    let (mut settings, now_ms) = (FeedSettings::of(bucket).unwrap_or_default(), draft.place.now_ms);
    match change {
        FeedChange::Keep(keep_ms) => settings.keep_ms = keep_ms,
        FeedChange::Listen => settings.listen_until_ms = settings.listen_until_ms.max(Some(now_ms + KEEP_MIN_MS)),
        FeedChange::EndListening => settings.listen_until_ms = settings.listen_until_ms.filter(|ms| *ms > now_ms),
        // The root group applies it in `extension`, where it can read the rows that this needs.
        FeedChange::Extend => {}
        FeedChange::Notify { targets, .. } if targets.len() > READERS_MAX => return Err(FeedRefusal::TooManyTargets),
        FeedChange::Notify { document, targets } => {
            settings.readers.retain(|name, _| name == replication::READER);
            for name in targets {
                let open = |remote: &&Remote| {
                    remote.accepts_events_of(bucket.name.as_str()) || PlantedBug::TargetUnchecked.is_planted()
                };
                let Some(remote) = draft.remotes().stores.get(&name).filter(open) else {
                    return Err(FeedRefusal::NoSuchTarget(name));
                };
                settings.readers.insert(name, ReaderSettings { strict: remote.is_strict() });
            }
            match document {
                Some(text) => bucket.configuration.documents.insert(Document::Notification, text),
                None => bucket.configuration.documents.remove(&Document::Notification),
            };
        }
    }
    settings.store_in(bucket);
    Ok(())
}

/// Checks that every bucket which uses the target `name` may go on using `remote`, and returns those whose settings
/// change with it.
pub fn follow_target(draft: &Draft<'_>, name: &str, remote: Option<&Remote>) -> Result<Vec<Bucket>, RemoteRefusal> {
    let mut changed = Vec::new();
    for bucket in draft.buckets() {
        let Some(mut settings) = FeedSettings::of(bucket) else { continue };
        let Some(reader) = settings.readers.get_mut(name) else { continue };
        let Some(remote) = remote.filter(|remote| remote.accepts_events_of(bucket.name.as_str())) else {
            return Err(RemoteRefusal::Notifies { bucket: bucket.name.to_string() });
        };
        if reader.strict != remote.is_strict() {
            reader.strict = remote.is_strict();
            let mut bucket = Bucket { revision: bucket.revision + 1, ..(**bucket).clone() };
            settings.store_in(&mut bucket);
            changed.push(bucket);
        }
    }
    Ok(changed)
}
