//! Which bucket of which remote a bucket may replicate to. An operator decides that with `remote add --for`.

use super::ReplicationRefusal;
use crate::feed::target::matches;
use crate::remote::{Remote, RemoteBucket, RemoteSetting, Remotes};

impl Remote {
    /// The name of the bucket in this store that `bucket` may replicate to. In `photos=photos-dr,team-*`, the first
    /// entry that matches counts, and one without `=` allows the same name.
    pub fn destination_of<'a>(&'a self, bucket: &'a str) -> Option<&'a str> {
        let entries = self.settings.get(&RemoteSetting::Buckets).filter(|_| self.is_store())?;
        entries.split(',').find_map(|entry| {
            let (pattern, name) = entry.split_once('=').unwrap_or((entry, bucket));
            matches(pattern, bucket).then_some(name)
        })
    }
}

impl Remotes {
    /// Finds the one store that offers `bucket` the destination `name`.
    pub fn destination(&self, bucket: &str, name: &str) -> Result<RemoteBucket, ReplicationRefusal> {
        let mut offers = self.stores.iter().filter(|(_, remote)| remote.destination_of(bucket) == Some(name));
        match (offers.next(), offers.next()) {
            (Some((remote, _)), None) => Ok(RemoteBucket { remote: remote.clone(), bucket: name.to_owned() }),
            (Some(_), Some(_)) => Err(ReplicationRefusal::AmbiguousDestination(name.to_owned())),
            (None, _) => Err(ReplicationRefusal::NoDestination(name.to_owned())),
        }
    }
}
