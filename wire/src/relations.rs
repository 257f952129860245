//! A bucket's relations to other stores, to the readers of its changes and to its past, which the state machine interprets.
//!
//! They are stored as text among the bucket's [`Document`]s, and decoded once, together with the bucket. Text that
//! would not be written again byte for byte is an error, because no default is safe: it could make a remote bucket
//! local, let a standby take writes, or repeat an era.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::configuration::Document;
use crate::feed::FeedSettings;
use crate::history::HistoryWindow;
use crate::migration::MigrationOrigin;
use crate::remote::RemoteBucket;
use crate::replication::{Era, READER, ReplicationLink};
use crate::site::{SiteMember, TermStamp};

/// The default is that of a local bucket without a feed that was never migrated or paired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relations {
    /// Where the objects of a remote bucket are.
    pub remote: Option<RemoteBucket>,
    /// The source of a running or finished migration.
    pub origin: Option<MigrationOrigin>,
    pub feed: Option<FeedSettings>,
    pub link: Option<ReplicationLink>,
    /// The highest era of a bucket that is or was paired.
    pub era: Option<Era>,
    pub site: Option<SiteMember>,
    /// Each site has its own.
    pub history: Option<HistoryWindow>,
    pub term: Option<TermStamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bucket's {0:?} document is unreadable")]
pub struct UnreadableRelation(pub Document);

impl Relations {
    /// Decodes the relations among `documents`, and removes them there.
    pub fn take_from(documents: &mut BTreeMap<Document, String>) -> Result<Self, UnreadableRelation> {
        Ok(Self {
            remote: take(documents, Document::Remote, RemoteBucket::decode)?,
            origin: take(documents, Document::Origin, MigrationOrigin::decode)?,
            feed: take(documents, Document::Feed, FeedSettings::decode)?,
            link: take(documents, Document::Link, ReplicationLink::decode)?,
            era: take(documents, Document::Era, Era::decode)?,
            site: take(documents, Document::Site, SiteMember::decode)?,
            history: take(documents, Document::History, HistoryWindow::decode)?,
            term: take(documents, Document::Term, TermStamp::decode)?,
        })
    }

    /// Whether the bucket is a member of a pair of sites, and its feed serves nothing else.
    pub fn feeds_only_site(&self) -> bool {
        let has_no_other_use =
            |feed: &FeedSettings| feed.keep_ms.is_none() && feed.readers.keys().all(|name| name == READER);
        self.site.is_some_and(|member| !member.detached) && self.feed.as_ref().is_none_or(has_no_other_use)
    }

    /// Whether the bucket has no relation but those of every member of a pair of sites.
    pub fn is_only_member(&self) -> bool {
        self.feeds_only_site() && self.remote.is_none() && self.origin.is_none() && self.history.is_none()
    }

    /// The documents as which they are stored.
    pub fn documents(&self) -> impl Iterator<Item = (Document, String)> {
        let Self { remote, origin, feed, link, era, site, history, term } = self;
        let texts = [
            (Document::Remote, remote.as_ref().map(ToString::to_string)),
            (Document::Origin, origin.as_ref().map(ToString::to_string)),
            (Document::Feed, feed.as_ref().map(ToString::to_string)),
            (Document::Link, link.as_ref().map(ToString::to_string)),
            (Document::Era, era.as_ref().map(ToString::to_string)),
            (Document::Site, site.as_ref().map(ToString::to_string)),
            (Document::History, history.as_ref().map(ToString::to_string)),
            (Document::Term, term.as_ref().map(ToString::to_string)),
        ];
        texts.into_iter().filter_map(|(kind, text)| Some((kind, text?)))
    }
}

fn take<T: Display>(
    documents: &mut BTreeMap<Document, String>,
    kind: Document,
    decode: fn(&str) -> Option<T>,
) -> Result<Option<T>, UnreadableRelation> {
    let exact = |text: String| decode(&text).filter(|value| value.to_string() == text).ok_or(UnreadableRelation(kind));
    documents.remove(&kind).map(exact).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::{Configuration, Versioning};
    use crate::replication::SiteRole;

    /// A configuration as every release stores it.
    fn stored(documents: &[(Document, &str)]) -> Vec<u8> {
        let documents: BTreeMap<_, _> = documents.iter().copied().collect();
        postcard::to_vec(&(Versioning::Enabled, None::<()>, None::<()>, None::<()>, documents)).unwrap()
    }

    #[test]
    fn stored_bytes_stay_as_they_are() {
        let link = "primary other=west/photos-dr since=17 round=41 complete=true odd=false until=0 \
                    partner=0000000000000000000000000000000a/7 key=a key=b";
        let bytes = stored(&[
            (Document::Policy, "{}"),
            (Document::Remote, "old/photos"),
            (Document::Origin, "announced 9 true old/photos"),
            (Document::Feed, "keep=7 listen=9 strict=ledger reader=thumbs"),
            (Document::Link, link),
            (Document::Era, "3"),
            (Document::KeyMap, "a=b"),
            (Document::Site, "origin=0000000000000000000000000000000a/7 offset=-2 detached=false"),
        ]);
        let configuration: Configuration = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(Vec::from_iter(configuration.documents.keys().copied()), [Document::Policy, Document::KeyMap]);
        assert_eq!(configuration.relations.era, Some(Era(3)));
        assert_eq!(configuration.relations.link.as_ref().unwrap().key, "a key=b");
        assert_eq!(postcard::to_vec(&configuration).unwrap(), bytes);
    }

    #[test]
    fn a_member_with_events_or_a_copy_that_is_detached_has_relations_of_its_own() {
        let is_only_member = |feed: &str, detached: bool| {
            let member = format!("origin=0000000000000000000000000000000a/7 offset=0 detached={detached}");
            let relations = Relations {
                feed: FeedSettings::decode(feed),
                site: SiteMember::decode(&member),
                ..Relations::default()
            };
            assert!(relations.feed.is_some() && relations.site.is_some());
            relations.is_only_member()
        };

        let replicating = format!("reader={READER}");
        assert!(is_only_member(&replicating, false));
        assert!(!is_only_member(&replicating, true));
        assert!(!is_only_member("reader=thumbs", false));
        assert!(!is_only_member("keep=7", false));
        assert!(!Relations::default().is_only_member());
    }

    #[test]
    fn an_unreadable_relation_is_an_error() {
        for document in [
            (Document::Remote, "old"),
            (Document::Origin, "paused 9 true old/photos"),
            (Document::Feed, "keep=7 mirror=thumbs"),
            (Document::Feed, "keep=soon"),
            (Document::Link, "primary other=west/photos"),
            (Document::Era, ""),
            (Document::Era, "-1"),
            (Document::Site, "origin=0000000000000000000000000000000a/7"),
        ] {
            assert!(postcard::from_bytes::<Configuration>(&stored(&[document])).is_err(), "{document:?}");
        }
    }

    #[test]
    fn a_link_is_readable_whatever_the_other_bucket_is_called() {
        for name in ["", "a b", "a key=b", "a since=1", "a/b"] {
            let other = RemoteBucket { remote: "west".to_owned(), bucket: name.to_owned() };
            let link = Some(ReplicationLink::new(SiteRole::Source, other, 5));
            let relations = Relations { link, ..Relations::default() };
            assert_eq!(Relations::take_from(&mut relations.documents().collect()), Ok(relations));
        }
    }
}
