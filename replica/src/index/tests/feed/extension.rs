//! The sequencers and the metadata of a feed whose settings ask for them.

use holdfast_wire::feed::{Change, FeedSettings, SequenceStart};
use holdfast_wire::id::POSITIONS_PER_MS;
use holdfast_wire::replication::Era;
use holdfast_wire::request::Write;

use super::{BUCKET, Shard, THUMBS};
use crate::index::command::Command;
use crate::index::feed::FeedExtent;
use crate::index::record;
use crate::index::tests::support::{inline, pull_all, put_object};

impl Shard {
    fn extend(&mut self, start: Option<SequenceStart>, metadata: bool) {
        self.install(|home| FeedSettings { start, metadata, ..FeedSettings::of(home).unwrap() }.store_in(home));
    }

    fn put_in_room(&mut self, room: &str) -> Change {
        let (before, mut put) = (self.log.index, put_object("a", inline("body")));
        put.attributes.metadata = vec![("room".to_owned(), room.to_owned())];
        self.apply(Command::Write(Write::Put(put)));
        pull_all(&self.index, BUCKET, before).pop().unwrap()
    }
}

#[test]
fn sequencers_continue_above_the_start() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let plain = shard.put("a");
    assert_eq!(shard.feed().extent.position.0, None);
    assert_eq!(record::encode(&FeedExtent::default()).len(), 12, "the version and the fields of format 3");
    shard.extend(Some(SequenceStart { era: Era(2), time_ms: 1000 }), false);
    let sequencers = [shard.put("a"), shard.put("a")].map(|change| change.sequencer());
    let start = 1000 * POSITIONS_PER_MS;
    assert_eq!(sequencers, [start, start + 1].map(|position| format!("002{position:013X}0000")));
    assert!(plain.extension.is_none() && plain.sequencer() < sequencers[0]);
    assert_eq!(record::decode(&record::encode(&shard.feed().extent)), Ok(shard.feed().extent));

    // A restored shard continues at a log index that is above the start.
    let restored = SequenceStart { era: Era(0), time_ms: 1000 }.sequence(Era(3), start + 500, start + 2);
    assert_eq!((restored.era, restored.position), (Era(3), start + 500));
}

#[test]
fn a_change_keeps_the_metadata_of_its_own_version() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    shard.put_in_room("11");
    shard.extend(None, true);
    let parked = shard.put_in_room("12");
    shard.put_in_room("13");
    let room = |change: &Change| change.metadata().map(|metadata| metadata.user[0].1.clone());
    let rooms: Vec<_> = shard.backlog(THUMBS).iter().map(room).collect();
    assert_eq!(rooms, [None, Some("12".to_owned()), Some("13".to_owned())]);
    shard.advance(THUMBS, &parked, &[&parked]);
    assert_eq!(shard.parked(THUMBS), [parked]);
}
