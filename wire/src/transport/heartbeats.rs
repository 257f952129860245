//! A stream of heartbeats as bytes.
//!
//! ```text
//! length u32 LE | heartbeat | full | layout unchanged | custody | applied hashes | durable marks | may bootstrap
//!               | quiescent groups | takes fragments | unreadable blobs | build | index disk
//!               | takes unhashed | file findings | cluster format | blob writes | failure domain | pressure
//!               | slow scrub
//! ```
//! All but the length is postcard. Older releases end a record after the heartbeat or after `layout unchanged`, and
//! ignore what follows.
//!
//! The layout and the lists of groups grow with the cluster, and mostly repeat themselves. So the head of a request
//! selects one of three forms:
//!
//! | head | records |
//! |---|---|
//! | empty | Every heartbeat is whole. |
//! | [`LAYOUT_ONCE`] | A layout that was sent before is left empty. |
//! | [`CHANGES`] | The layout and the lists are left empty, and their changes come between the length and the heartbeat. |

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use serde::{Deserialize, Serialize};

use super::encode;
use super::heartbeat_changes::Baseline;
use crate::awake;
use crate::heartbeat::{AppliedHash, DurableMark, FileFindings, Heartbeat, Layout, Load};
use crate::service::Body;
use crate::shared_list::SharedList;
use crate::trailing::OmittedField;

/// The path of heartbeats.
pub const HEARTBEATS: &str = "/heartbeats";
/// The request head with which a listener asks to receive each layout only once.
pub const LAYOUT_ONCE: &[u8] = &[1];
/// The request head with which a listener asks for changes only. The response repeats it. An older release responds
/// with an empty head and whole heartbeats.
pub const CHANGES: &[u8] = &[2];
/// A heartbeat stream is considered dead after this much silence.
const SILENCE: Duration = Duration::from_millis(1500);
/// Maximum size of a heartbeat, in bytes.
const HEARTBEAT_MAX: usize = 16 << 20;

/// Follows a heartbeat. Older releases ignore it.
#[derive(Default, Serialize, Deserialize)]
struct HeartbeatTrailer {
    full: bool,
    layout_unchanged: bool,
}

/// Follows [`HeartbeatTrailer`]. It is decoded separately, because a record of an older release ends before it.
#[derive(Default, Serialize, Deserialize)]
struct CustodyTrailer {
    custody: bool,
    hashes: SharedList<AppliedHash>,
    durable: SharedList<DurableMark>,
    may_bootstrap: bool,
}

/// Serves a request to [`HEARTBEATS`] that has this head.
pub fn serve_heartbeats(head: &[u8], heartbeats: BoxStream<'static, Heartbeat>) -> (Bytes, Body) {
    let remembers = head == LAYOUT_ONCE;
    let (mut sent, mut baseline) = (None, (head == CHANGES).then(Baseline::default));
    let response = Bytes::from_static(if baseline.is_some() { CHANGES } else { &[] });
    let records = heartbeats.map(move |mut heartbeat| {
        let changes = baseline.as_mut().map(|baseline| encode(&baseline.advance(&mut heartbeat))).unwrap_or_default();
        let version = heartbeat.layout.version;
        let layout_unchanged = remembers && sent.replace(version) == Some(version);
        if layout_unchanged {
            heartbeat.layout = Arc::default();
        }
        let custody = CustodyTrailer {
            custody: heartbeat.custody,
            hashes: std::mem::take(&mut heartbeat.hashes),
            durable: std::mem::take(&mut heartbeat.durable),
            may_bootstrap: heartbeat.may_bootstrap,
        };
        let record = encode(&(
            &heartbeat,
            HeartbeatTrailer { full: heartbeat.full, layout_unchanged },
            custody,
            &heartbeat.quiescent,
            heartbeat.takes_fragments,
            &heartbeat.unreadable,
            &heartbeat.build,
            heartbeat.load.index_disk,
            heartbeat.takes_unhashed,
            &heartbeat.files,
            heartbeat.cluster_format,
            heartbeat.load.blob_writes,
            &heartbeat.domain,
            heartbeat.load.pressure,
            OmittedField(heartbeat.files.slow_scrub),
        ));
        Ok([&((changes.len() + record.len()) as u32).to_le_bytes()[..], &changes, &record].concat().into())
    });
    (response, Body::streamed(records))
}

/// What the listener of a stream remembers of its earlier records.
enum Received {
    Layout(Option<Arc<Layout>>),
    Changes(Baseline),
}

impl Received {
    fn read(&mut self, record: &[u8]) -> Option<Heartbeat> {
        match self {
            Self::Layout(layout) => {
                let heartbeat = read_heartbeat(record, layout.take())?;
                *layout = Some(heartbeat.layout.clone());
                Some(heartbeat)
            }
            Self::Changes(baseline) => {
                let (changes, rest) = postcard::take_from_bytes(record).ok()?;
                baseline.complete(read_heartbeat(rest, None)?, changes)
            }
        }
    }
}

/// Decodes a response with this head into whole heartbeats, until a timeout, a malformed record or its end.
pub fn read_heartbeats(head: &[u8], payload: Body) -> impl Stream<Item = Heartbeat> + Send + use<> {
    let received = if head == CHANGES { Received::Changes(Baseline::default()) } else { Received::Layout(None) };
    let state = (payload.stream, BytesMut::new(), received);
    futures::stream::unfold(state, |(mut stream, mut buffer, mut received)| async move {
        loop {
            if let Some(len) = buffer.first_chunk().map(|len| u32::from_le_bytes(*len) as usize) {
                if len > HEARTBEAT_MAX {
                    return None;
                }
                if buffer.len() >= 4 + len {
                    buffer.advance(4);
                    let heartbeat = received.read(&buffer.split_to(len))?;
                    return Some((heartbeat, (stream, buffer, received)));
                }
            }
            let next = awake::timeout(SILENCE, pin!(stream.next())).await;
            match next {
                Ok(Some(Ok(chunk))) => buffer.extend_from_slice(&chunk),
                _ => return None,
            }
        }
    })
}

fn read_heartbeat(record: &[u8], before: Option<Arc<Layout>>) -> Option<Heartbeat> {
    let (heartbeat, rest) = postcard::take_from_bytes::<Heartbeat>(record).ok()?;
    let (HeartbeatTrailer { full, layout_unchanged }, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (CustodyTrailer { custody, hashes, durable, may_bootstrap }, rest) =
        postcard::take_from_bytes(rest).unwrap_or_default();
    let (quiescent, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (takes_fragments, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (unreadable, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (build, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (index_disk, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (takes_unhashed, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (files, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (cluster_format, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (blob_writes, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (domain, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (pressure, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let slow_scrub = postcard::from_bytes(rest).unwrap_or_default();
    let layout = if layout_unchanged { before? } else { heartbeat.layout };
    Some(Heartbeat {
        full,
        custody,
        hashes,
        durable,
        may_bootstrap,
        quiescent,
        takes_fragments,
        unreadable,
        build,
        takes_unhashed,
        files: FileFindings { slow_scrub, ..files },
        cluster_format,
        domain,
        load: Load { index_disk, blob_writes, pressure, ..heartbeat.load },
        layout,
        ..heartbeat
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::FailureDomain;
    use crate::heartbeat::{IndexDisk, NodeBuild, NodeInfo, UnreadableBlobs, WriteLoad};
    use crate::id::{ClusterId, Epoch, GroupId, NodeId};
    use crate::placement::{GroupPlacement, HashRange, ShardMap};
    use crate::pressure::Pressure;
    use crate::scrub::SlowScrub;

    fn heartbeat(version: u64, shards: u32) -> Heartbeat {
        let place = |(id, range)| GroupPlacement {
            group: GroupId(id),
            range: Some(range),
            epoch: Epoch(1),
            voters: vec![NodeId(1); 3],
        };
        let map = ShardMap { epoch: Epoch(1), groups: (1..).zip(HashRange::tile(shards)).map(place).collect() };
        Heartbeat {
            cluster: ClusterId(1),
            node: NodeInfo { id: NodeId(1), name: "n1".into(), address: "n1:1".into(), version: "0".into() },
            clock_ms: 1,
            not_ready: None,
            load: Load::default(),
            groups: Default::default(),
            layout: Arc::new(Layout { version, map, ..Layout::default() }),
            full: false,
            custody: false,
            hashes: Default::default(),
            durable: Default::default(),
            may_bootstrap: false,
            quiescent: Default::default(),
            takes_fragments: false,
            takes_unhashed: false,
            cluster_format: None,
            domain: None,
            files: Default::default(),
            unreadable: Vec::new(),
            build: None,
        }
    }

    async fn records(head: &[u8], said: &[Heartbeat]) -> Vec<Bytes> {
        let said = said.to_vec();
        let (_, body) = serve_heartbeats(head, futures::stream::iter(said).boxed());
        body.stream.map(Result::unwrap).collect().await
    }

    #[tokio::test]
    async fn a_heartbeat_is_as_long_with_4000_shards_as_with_four() {
        let said =
            [heartbeat(1, 4), heartbeat(1, 4), heartbeat(2, 4000), Heartbeat { full: true, ..heartbeat(2, 4000) }];
        let sent = records(LAYOUT_ONCE, &said).await;
        assert!(sent[2].len() > 100_000 && sent[3].len() == sent[1].len() && sent[3].len() < 100);
        let heard: Vec<_> = read_heartbeats(&[], Bytes::from(sent.concat()).into()).collect().await;
        assert!(heard == said && Arc::ptr_eq(&heard[2].layout, &heard[3].layout));
    }

    #[tokio::test]
    async fn changes_add_up_to_the_heartbeats_that_were_sent() {
        let with_groups = |version, shards, groups: &[u32], index| {
            let groups = || groups.iter().copied().map(GroupId);
            Heartbeat {
                hashes: groups().map(|group| AppliedHash { group, index, hash: 7 }).collect(),
                durable: groups().map(|group| DurableMark { group, term: 1, index }).collect(),
                quiescent: groups().skip(1).collect(),
                full: index == 6,
                ..heartbeat(version, shards)
            }
        };
        let said = [
            with_groups(1, 4, &[1, 2, 3], 5),
            with_groups(1, 4, &[1, 2, 3], 5),
            with_groups(1, 4, &[1, 2, 3], 6),
            with_groups(2, 5, &[1, 3], 6),
            with_groups(2, 5, &[], 0),
            with_groups(0, 1, &[0, 1, 4], 2),
        ];
        let sent = records(CHANGES, &said).await;
        let heard: Vec<_> = read_heartbeats(CHANGES, Bytes::from(sent.concat()).into()).collect().await;
        assert_eq!(heard, said);
        assert!(heard[0].hashes.is_same(&heard[1].hashes) && Arc::ptr_eq(&heard[0].layout, &heard[2].layout));
    }

    #[tokio::test]
    async fn the_custody_trailer_is_optional_for_senders_and_readers() {
        let old = Heartbeat { full: true, ..heartbeat(1, 4) };
        let hashes = vec![AppliedHash { group: GroupId(1), index: 7, hash: u64::MAX }].into();
        let durable = vec![DurableMark { group: GroupId(1), term: 2, index: 6 }].into();
        let new = Heartbeat {
            custody: true,
            hashes,
            durable,
            may_bootstrap: true,
            quiescent: vec![GroupId(1)].into(),
            takes_fragments: true,
            ..old.clone()
        };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        let before_fragments = Heartbeat { takes_fragments: false, ..new.clone() };
        assert_eq!(read_heartbeat(&record[4..record.len() - 14], None), Some(before_fragments));
        assert_eq!(read_heartbeat(&record[4..record.len() - 13], None).as_ref(), Some(&new));
        let blobs = UnreadableBlobs { group: GroupId(1), lost: 1, unreachable: 2, obtainable_to: 0, reachable_to: 7 };
        let new = Heartbeat { unreadable: vec![blobs], ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 12], None).as_ref(), Some(&new));
        let new = Heartbeat { build: Some(NodeBuild { commit: Some("7538f97c".into()), format: 3 }), ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 11], None).as_ref(), Some(&new));
        let new = Heartbeat { load: Load { index_disk: Some(IndexDisk { free: 1, total: 2 }), ..new.load }, ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..], None).as_ref(), Some(&new));
        let newest = Heartbeat { takes_unhashed: true, ..new.clone() };
        let record = records(&[], std::slice::from_ref(&newest)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 10], None), Some(new));
        assert_eq!(read_heartbeat(&record[4..record.len() - 9], None).as_ref(), Some(&newest));
        let newest = Heartbeat {
            files: FileFindings {
                doubted: vec![(GroupId(1), 5)],
                kept: vec![GroupId(2)],
                damage: Some("its log is damaged".into()),
                scrub_found_damage: true,
                file_system: Some(7),
                slow_scrub: None,
            },
            ..newest
        };
        let finalized = Heartbeat { cluster_format: Some(5), ..newest.clone() };
        let record = records(&[], std::slice::from_ref(&finalized)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 5], None), Some(newest));
        assert_eq!(read_heartbeat(&record[4..], None).as_ref(), Some(&finalized));
        let blob_writes = Some(WriteLoad { busy_ms: 1, bytes_per_second: 2 });
        let writing = Heartbeat { load: Load { blob_writes, ..finalized.load }, ..finalized.clone() };
        let record = records(&[], std::slice::from_ref(&writing)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 5], None), Some(finalized));
        assert_eq!(read_heartbeat(&record[4..], None).as_ref(), Some(&writing));
        let domain = Some(FailureDomain { zone: "z".into(), machine: "m".into() });
        let located = Heartbeat { domain, ..writing.clone() };
        let record = records(&[], std::slice::from_ref(&located)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 6], None), Some(writing));
        assert_eq!(read_heartbeat(&record[4..], None), Some(located));

        let (_, trailer): (Heartbeat, HeartbeatTrailer) = postcard::from_bytes(&record[4..]).unwrap();
        assert!(trailer.full && !trailer.layout_unchanged);
        assert_eq!(read_heartbeat(&encode(&(&old, trailer)), None), Some(old));
    }

    #[tokio::test]
    async fn a_slow_scrub_only_appends_to_the_record() {
        for pressure in [None, Some(Pressure::default())] {
            let usual = Heartbeat { load: Load { pressure, ..Load::default() }, ..heartbeat(1, 4) };
            let mut slow = usual.clone();
            slow.files.slow_scrub = Some(SlowScrub { needed_ms: 2, interval_ms: 1 });

            let sent = records(&[], &[usual, slow.clone()]).await;
            assert!(sent[1][4..].starts_with(&sent[0][4..]));
            assert_eq!(read_heartbeat(&sent[1][4..], None), Some(slow));
        }
    }

    #[tokio::test]
    async fn protocol_1_hears_and_tells_the_layout_every_time() {
        let said = heartbeat(1, 4);
        for record in records(&[], &[said.clone(), said.clone()]).await {
            assert_eq!(postcard::from_bytes::<Heartbeat>(&record[4..]).unwrap(), said);
        }
        assert_eq!(read_heartbeat(&encode(&said), None), Some(said));
    }
}
