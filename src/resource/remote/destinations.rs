//! The settings with which a store takes part in replication: `--for` and `--strict`. It performs no I/O.

use holdfast_wire::feed::target::matches;
use holdfast_wire::id::BucketName;
use holdfast_wire::remote::{Remote, RemoteSetting};

use super::RemoteSpec;
use super::bucket::is_bucket_name;

/// A mistake in a store's name or in its list of buckets.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DestinationListError {
    #[error("names that begin with @ are reserved")]
    Reserved,
    #[error("the name of a remote that is used for replication cannot contain spaces or /")]
    Name,
    #[error("{0:?} in `for` is not a bucket name, a pattern with *, or BUCKET=DESTINATION")]
    Entry(String),
    #[error("{0:?} in `for` has no effect, because an earlier entry matches the same bucket")]
    Shadowed(String),
    #[error("`for` gives two buckets the destination {0:?}, where they would overwrite each other")]
    Shared(String),
}

/// A bucket's link stores `REMOTE/BUCKET` among other words.
pub fn check_name(name: &str) -> Result<(), DestinationListError> {
    if name.contains([' ', '/']) { Err(DestinationListError::Name) } else { Ok(()) }
}

/// Sets `for` and `strict` in the new record of the store `name`. What `spec` omits is taken from the `known` record,
/// so that replacing the credentials does not change replication.
pub fn configure(
    mut remote: Remote,
    name: &str,
    spec: &RemoteSpec,
    known: Option<&Remote>,
) -> Result<Remote, DestinationListError> {
    // A store that already has such a name can still be updated.
    if name.starts_with('@') && known.is_none() {
        return Err(DestinationListError::Reserved);
    }
    let kept = |setting: RemoteSetting| known.filter(|known| known.is_store())?.settings.get(&setting).cloned();
    let buckets = match spec.buckets.as_deref().map(str::trim) {
        None => kept(RemoteSetting::Buckets),
        Some("") => None,
        Some(list) => Some(check_name(name).and_then(|()| parse(list))?),
    };
    let strict = spec.strict.map_or_else(|| kept(RemoteSetting::Strict), |strict| strict.then(|| "true".to_owned()));
    remote.settings.extend(buckets.map(|list| (RemoteSetting::Buckets, list)));
    remote.settings.extend(strict.map(|value| (RemoteSetting::Strict, value)));
    Ok(remote)
}

/// Validates a list such as `photos=photos-dr, team-*`, and returns it as it is stored.
fn parse(list: &str) -> Result<String, DestinationListError> {
    let entries: Vec<_> = list.split(',').map(str::trim).collect();
    let mut earlier: Vec<(&str, &str)> = Vec::new();
    for &entry in &entries {
        let legal = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'*');
        let (source, destination) = match entry.split_once('=') {
            Some((source, name)) if source.parse::<BucketName>().is_ok() && is_bucket_name(name) => (source, name),
            None if !entry.is_empty() && entry.bytes().all(legal) => (entry, entry),
            _ => return Err(DestinationListError::Entry(entry.to_owned())),
        };
        if source != destination && earlier.iter().any(|(pattern, _)| matches(pattern, source)) {
            return Err(DestinationListError::Shadowed(entry.to_owned()));
        }
        if earlier.iter().any(|&(other, name)| name == destination && other != source) {
            return Err(DestinationListError::Shared(destination.to_owned()));
        }
        earlier.push((source, destination));
    }
    Ok(entries.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> Remote {
        let (endpoint, region, access_key) = Default::default();
        Remote { endpoint, region, access_key, sealed: Vec::new(), settings: Default::default() }
    }

    fn spec(buckets: Option<&str>, strict: Option<bool>) -> RemoteSpec {
        RemoteSpec { buckets: buckets.map(str::to_owned), strict, ..RemoteSpec::default() }
    }

    #[test]
    fn a_list_has_names_patterns_and_pairs() {
        assert_eq!(parse("photos=Photos_DR, team-*,logs").as_deref(), Ok("photos=Photos_DR,team-*,logs"));
        for entry in ["", "Photos", "team-*=all", "photos=", "=photos", "photos=a=b", "photos=a b", "photos=dr-*"] {
            assert_eq!(parse(&format!("logs,{entry}")), Err(DestinationListError::Entry(entry.to_owned())));
        }
        assert_eq!(parse("*,photos=copy"), Err(DestinationListError::Shadowed("photos=copy".to_owned())));
        for list in ["photos=copy,logs=copy", "copy,logs=copy", "logs=copy,copy"] {
            assert_eq!(parse(list), Err(DestinationListError::Shared("copy".to_owned())), "{list}");
        }
    }

    #[test]
    fn omitted_settings_keep_their_values() {
        let known = configure(store(), "west", &spec(Some("photos=copy"), Some(true)), None).unwrap();
        assert!(known.is_strict() && known.destination_of("photos") == Some("copy"));
        assert_eq!(configure(store(), "west", &spec(None, None), Some(&known)), Ok(known.clone()));
        assert_eq!(configure(store(), "west", &spec(Some(""), Some(false)), Some(&known)), Ok(store()));
        let mut target = known;
        target.settings.insert(RemoteSetting::Kind, "webhook".to_owned());
        assert_eq!(configure(store(), "west", &spec(None, None), Some(&target)), Ok(store()));
    }

    #[test]
    fn some_names_are_refused() {
        let plain = spec(None, None);
        assert_eq!(configure(store(), "@replication", &plain, None), Err(DestinationListError::Reserved));
        assert_eq!(configure(store(), "@old", &plain, Some(&store())), Ok(store()));
        assert_eq!(configure(store(), "far west", &plain, None), Ok(store()));
        assert_eq!(configure(store(), "far west", &spec(Some("*"), None), None), Err(DestinationListError::Name));
    }
}
