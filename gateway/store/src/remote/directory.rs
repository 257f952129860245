//! Produces listings in byte order from a store that lists like a file system, such as SeaweedFS.
//!
//! Such a store sorts each directory by name, so `data/1` comes before `data.csv`, although `.` is less than `/`. Its
//! markers follow the same order. SeaweedFS also keeps the versions of `a` under the name `a.versions`, after `a-b`.
//! Either way, only a name that is a prefix of another can be misplaced. So each directory is listed separately, and the
//! prefixes of the names at both ends of a page are looked up individually.

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::request::common_prefix;

use super::walk::{FEW, ListScope, MANY, Stretch};
use crate::{RemoteError, RemoteRequestError};

/// The number of directories after which a page ends early, because each costs a request.
const DIRECTORIES_MAX: u32 = 64;

/// The prefixes of `name` that the store may sort differently relative to it, and `name` itself.
fn ambiguous<'a>(prefix: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let ends = name.bytes().enumerate().filter(|(_, byte)| *byte < b'/').map(|(at, _)| at).chain([name.len()]);
    ends.map(|end| &name[..end])
        .filter(move |stem| stem.starts_with(prefix) && !stem.is_empty() && !stem.ends_with('/'))
}

fn stem(name: &str) -> &str {
    name.strip_suffix('/').unwrap_or(name)
}

/// Lists about `limit` names after `after`.
pub async fn page(
    scope: ListScope<'_>,
    prefix: &str,
    delimiter: Option<&str>,
    after: &str,
    limit: u32,
) -> Result<Stretch, RemoteRequestError> {
    if delimiter == Some("/") {
        let mut page = level(scope, prefix, after, limit).await?;
        if let Some(around) = common_prefix(prefix, Some("/"), after).filter(|around| *around != after)
            && exists(scope, around).await?
        {
            page.names.insert(around.to_owned(), None);
        }
        return Ok(page);
    }
    let (mut page, mut from) = (Stretch { more: true, ..Stretch::default() }, after.to_owned());
    while page.names.is_empty() && page.more {
        let mut descent = Descent { scope, limit, directories: 0, found: Stretch::default() };
        page.more = !descent.descend(prefix, &from).await?;
        for (key, entries) in descent.found.names {
            match common_prefix(prefix, delimiter, &key) {
                Some(common) if common == after => None,
                Some(common) => page.names.insert(common.to_owned(), None),
                None => page.names.insert(key.clone(), entries),
            };
            from = key;
        }
    }
    Ok(page)
}

/// A depth-first traversal.
struct Descent<'a> {
    scope: ListScope<'a>,
    limit: u32,
    directories: u32,
    found: Stretch,
}

impl Descent<'_> {
    /// Collects the keys under `prefix` after `after`. Returns whether it has reached their end.
    fn descend<'a>(&'a mut self, prefix: &'a str, after: &'a str) -> BoxFuture<'a, Result<bool, RemoteRequestError>> {
        async move {
            self.directories += 1;
            let mut after = match common_prefix(prefix, Some("/"), after) {
                Some(around) if !self.descend(around, after).await? => return Ok(false),
                around => around.unwrap_or(after).to_owned(),
            };
            loop {
                let Stretch { names, more } = level(self.scope, prefix, &after, self.limit).await?;
                for (name, entries) in names {
                    let count = self.found.names.len() as u32;
                    if count > 0 && (count >= self.limit || self.directories > DIRECTORIES_MAX) {
                        return Ok(false);
                    }
                    if entries.is_some() {
                        self.found.names.insert(name.clone(), entries);
                    } else if !self.descend(&name, "").await? {
                        return Ok(false);
                    }
                    after = name;
                }
                if !more {
                    return Ok(true);
                }
            }
        }
        .boxed()
    }
}

/// Lists the keys and subdirectories of one directory that start with `prefix` and follow `after`.
async fn level(scope: ListScope<'_>, prefix: &str, after: &str, limit: u32) -> Result<Stretch, RemoteRequestError> {
    let marker = common_prefix(prefix, Some("/"), after).map_or(after, stem);
    let mut found = Stretch::default();
    for directory in ambiguous(prefix, marker).map(|stem| format!("{stem}/")) {
        if directory.as_str() > after && exists(scope, &directory).await? {
            found.names.insert(directory, None);
        }
    }
    // Every name before this one has been seen, except for its own prefixes.
    let mut bound = String::new();
    let mut walk = scope.walk(prefix, Some("/"), if marker == prefix { "" } else { marker });
    while let Some(listing) = walk.next(Some((limit + 1).clamp(FEW, MANY))).await? {
        // A directory may also be shown as an object.
        let (directories, files): (Vec<_>, Vec<_>) =
            listing.entries.into_iter().partition(|entry| entry.key != prefix && entry.key.ends_with('/'));
        if !scope.versions && !files.is_sorted_by(|one, next| one.key <= next.key || one.key.starts_with(&next.key)) {
            return Err(RemoteError::invalid_response("the listing is not sorted by key").into());
        }
        let directories: Vec<_> = directories.into_iter().map(|entry| entry.key).chain(listing.prefixes).collect();
        let names = files.iter().map(|entry| entry.key.as_str()).chain(directories.iter().map(|name| stem(name)));
        bound = names.chain([bound.as_str()]).max().unwrap_or_default().to_owned();
        found.add(files.into_iter().filter(|entry| entry.key.as_str() > after));
        let inside = |name: &String| name.as_str() > after && name != prefix;
        found.names.extend(directories.into_iter().filter(inside).map(|name| (name, None)));
        if walk.next.is_some() && found.names.keys().next().is_some_and(|first| *first < bound) {
            found.more = true;
            found.names.retain(|name, _| *name < bound);
            for key in ambiguous(prefix, &bound).filter(|key| *key > after && *key != bound) {
                let entries = scope.entries(key, MANY).await?;
                found.names.extend((!entries.is_empty()).then(|| (key.to_owned(), Some(entries))));
            }
            break;
        }
    }
    Ok(found)
}

async fn exists(scope: ListScope<'_>, directory: &str) -> Result<bool, RemoteRequestError> {
    let mut walk = scope.walk(directory, Some("/"), "");
    while let Some(listing) = walk.next(Some(FEW)).await? {
        if !listing.entries.is_empty() || !listing.prefixes.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
