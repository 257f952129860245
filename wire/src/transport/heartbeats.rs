//! A stream of heartbeats as bytes.
//!
//! ```text
//! length u32 LE | heartbeat | full | layout unchanged | custody | applied hashes | durable marks | may bootstrap
//!               | quiescent groups | takes fragments | unreadable blobs | build | index disk
//! ```
//! All but the length is postcard. Older releases end a record after the heartbeat or after `layout unchanged`, and
//! ignore what follows.
//!
//! A layout grows with the cluster and rarely changes. A listener can request to receive each layout only once; the
//! heartbeats in between then carry an empty one.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use serde::{Deserialize, Serialize};

use super::encode;
use crate::heartbeat::{AppliedHash, DurableMark, Heartbeat, Layout, Load};
use crate::service::Body;

/// The path of heartbeats.
pub const HEARTBEATS: &str = "/heartbeats";
/// The request head with which a listener asks to receive each layout only once.
pub(super) const LAYOUT_ONCE: &[u8] = &[1];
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
    hashes: Vec<AppliedHash>,
    durable: Vec<DurableMark>,
    may_bootstrap: bool,
}

/// Serves a request to [`HEARTBEATS`] that has this head.
pub fn serve_heartbeats(head: &[u8], heartbeats: BoxStream<'static, Heartbeat>) -> (Bytes, Body) {
    let remembers = head == LAYOUT_ONCE;
    let mut sent = None;
    let records = heartbeats.map(move |mut heartbeat| {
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
        ));
        Ok([&(record.len() as u32).to_le_bytes()[..], &record].concat().into())
    });
    (Bytes::new(), Body::streamed(records))
}

/// Decodes heartbeats, each with its layout, until a timeout, a malformed record or the end of the stream.
pub(super) fn read_heartbeats(payload: Body) -> impl Stream<Item = Heartbeat> + Send {
    futures::stream::unfold((payload.stream, BytesMut::new(), None), |(mut stream, mut buffer, layout)| async move {
        loop {
            if let Some(len) = buffer.first_chunk().map(|len| u32::from_le_bytes(*len) as usize) {
                if len > HEARTBEAT_MAX {
                    return None;
                }
                if buffer.len() >= 4 + len {
                    buffer.advance(4);
                    let heartbeat = read_heartbeat(&buffer.split_to(len), layout)?;
                    let layout = Some(heartbeat.layout.clone());
                    return Some((heartbeat, (stream, buffer, layout)));
                }
            }
            match tokio::time::timeout(SILENCE, stream.next()).await {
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
    let index_disk = postcard::from_bytes(rest).unwrap_or_default();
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
        load: Load { index_disk, ..heartbeat.load },
        layout,
        ..heartbeat
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heartbeat::{IndexDisk, NodeBuild, NodeInfo, UnreadableBlobs};
    use crate::id::{ClusterId, Epoch, GroupId, NodeId};
    use crate::placement::{GroupPlacement, HashRange, ShardMap};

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
            groups: Vec::new(),
            layout: Arc::new(Layout { version, map, ..Layout::default() }),
            full: false,
            custody: false,
            hashes: Vec::new(),
            durable: Vec::new(),
            may_bootstrap: false,
            quiescent: Vec::new(),
            takes_fragments: false,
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
        let heard: Vec<_> = read_heartbeats(Bytes::from(sent.concat()).into()).collect().await;
        assert!(heard == said && Arc::ptr_eq(&heard[2].layout, &heard[3].layout));
    }

    #[tokio::test]
    async fn the_custody_trailer_is_optional_for_senders_and_readers() {
        let old = Heartbeat { full: true, ..heartbeat(1, 4) };
        let hashes = vec![AppliedHash { group: GroupId(1), index: 7, hash: u64::MAX }];
        let durable = vec![DurableMark { group: GroupId(1), term: 2, index: 6 }];
        let new = Heartbeat {
            custody: true,
            hashes,
            durable,
            may_bootstrap: true,
            quiescent: vec![GroupId(1)],
            takes_fragments: true,
            ..old.clone()
        };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        let before_fragments = Heartbeat { takes_fragments: false, ..new.clone() };
        assert_eq!(read_heartbeat(&record[4..record.len() - 4], None), Some(before_fragments));
        assert_eq!(read_heartbeat(&record[4..record.len() - 3], None).as_ref(), Some(&new));
        let blobs = UnreadableBlobs { group: GroupId(1), lost: 1, unreachable: 2, obtainable_to: 0, reachable_to: 7 };
        let new = Heartbeat { unreadable: vec![blobs], ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 2], None).as_ref(), Some(&new));
        let new = Heartbeat { build: Some(NodeBuild { commit: Some("7538f97c".into()), format: 3 }), ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..record.len() - 1], None).as_ref(), Some(&new));
        let new = Heartbeat { load: Load { index_disk: Some(IndexDisk { free: 1, total: 2 }), ..new.load }, ..new };
        let record = records(&[], std::slice::from_ref(&new)).await.remove(0);
        assert_eq!(read_heartbeat(&record[4..], None), Some(new));

        let (_, trailer): (Heartbeat, HeartbeatTrailer) = postcard::from_bytes(&record[4..]).unwrap();
        assert!(trailer.full && !trailer.layout_unchanged);
        assert_eq!(read_heartbeat(&encode(&(&old, trailer)), None), Some(old));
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
