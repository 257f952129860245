//! A stream of heartbeats as bytes.
//!
//! ```text
//! length u32 LE | changes | heartbeat | full | false | custody | applied hashes | durable marks | may bootstrap
//!               | quiescent groups | takes fragments | unreadable blobs | build | index disk
//!               | takes unhashed | file findings | cluster format | blob writes | failure domain | pressure
//!               | slow scrub
//! ```
//! All but the length is postcard. A reader ignores what follows the fields that it knows.
//!
//! The layout and the lists of groups grow with the cluster, and mostly repeat themselves. They are therefore left
//! empty in the heartbeat, and only their changes are sent.

use std::pin::pin;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use serde::{Deserialize, Serialize};

use super::encode;
use super::heartbeat_changes::Baseline;
use crate::awake;
use crate::endpoint::Route;
use crate::heartbeat::{AppliedHash, DurableMark, FileFindings, Heartbeat, Load};
use crate::service::Body;
use crate::shared_list::SharedList;
use crate::trailing::OmittedField;

/// Takes and returns the head `CHANGES`. The response's payload is an endless stream of heartbeats.
pub const HEARTBEATS: Route = Route::since(1, "/heartbeats");
/// The head of every request and response. Release 0.3.0 uses another form of records without it.
pub(super) const CHANGES: &[u8] = &[2];
/// A heartbeat stream is considered dead after this much silence.
const SILENCE: Duration = Duration::from_millis(1500);
/// Maximum size of a heartbeat, in bytes.
const HEARTBEAT_MAX: usize = 16 << 20;

/// Follows a heartbeat.
#[derive(Serialize, Deserialize)]
struct HeartbeatTrailer {
    full: bool,
    /// Always false. It keeps the positions of the following fields.
    layout_unchanged: bool,
    custody: bool,
    hashes: SharedList<AppliedHash>,
    durable: SharedList<DurableMark>,
    may_bootstrap: bool,
}

/// Serves a request to [`HEARTBEATS`], whose head is always `CHANGES`.
pub fn serve_heartbeats(heartbeats: BoxStream<'static, Heartbeat>) -> (Bytes, Body) {
    let mut baseline = Baseline::default();
    let records = heartbeats.map(move |mut heartbeat| {
        let changes = encode(&baseline.advance(&mut heartbeat));
        let trailer = HeartbeatTrailer {
            full: heartbeat.full,
            layout_unchanged: false,
            custody: heartbeat.custody,
            hashes: std::mem::take(&mut heartbeat.hashes),
            durable: std::mem::take(&mut heartbeat.durable),
            may_bootstrap: heartbeat.may_bootstrap,
        };
        let record = encode(&(
            &heartbeat,
            trailer,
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
    (Bytes::from_static(CHANGES), Body::streamed(records))
}

/// Decodes a response into whole heartbeats, until a timeout, a malformed record or its end.
pub fn read_heartbeats(payload: Body) -> impl Stream<Item = Heartbeat> + Send + use<> {
    let state = (payload.stream, BytesMut::new(), Baseline::default());
    futures::stream::unfold(state, |(mut stream, mut buffer, mut baseline)| async move {
        loop {
            if let Some(len) = buffer.first_chunk().map(|len| u32::from_le_bytes(*len) as usize) {
                if len > HEARTBEAT_MAX {
                    return None;
                }
                if buffer.len() >= 4 + len {
                    buffer.advance(4);
                    let heartbeat = read_record(&buffer.split_to(len), &mut baseline)?;
                    return Some((heartbeat, (stream, buffer, baseline)));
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

fn read_record(record: &[u8], baseline: &mut Baseline) -> Option<Heartbeat> {
    let (changes, rest) = postcard::take_from_bytes(record).ok()?;
    baseline.complete(read_heartbeat(rest)?, changes)
}

fn read_heartbeat(record: &[u8]) -> Option<Heartbeat> {
    let (heartbeat, rest) = postcard::take_from_bytes::<Heartbeat>(record).ok()?;
    let (HeartbeatTrailer { full, custody, hashes, durable, may_bootstrap, .. }, rest) =
        postcard::take_from_bytes(rest).ok()?;
    let ((quiescent, takes_fragments, unreadable, build), rest) = postcard::take_from_bytes(rest).ok()?;
    let ((index_disk, takes_unhashed, files, cluster_format), rest) = postcard::take_from_bytes(rest).ok()?;

    // A record of 0.3.0 ends here or after the blob writes.
    crate::needed_for_protocol!(5);
    let (blob_writes, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (domain, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let (pressure, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
    let slow_scrub = postcard::from_bytes(rest).unwrap_or_default();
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
        ..heartbeat
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::balance::FailureDomain;
    use crate::heartbeat::{IndexDisk, Layout, NodeBuild, NodeInfo, UnreadableBlobs, WriteLoad};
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

    async fn records(said: &[Heartbeat]) -> Vec<Bytes> {
        let said = said.to_vec();
        let (_, body) = serve_heartbeats(futures::stream::iter(said).boxed());
        body.stream.map(Result::unwrap).collect().await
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
        let sent = records(&said).await;
        let heard: Vec<_> = read_heartbeats(Bytes::from(sent.concat()).into()).collect().await;
        assert_eq!(heard, said);
        assert!(heard[0].hashes.is_same(&heard[1].hashes) && Arc::ptr_eq(&heard[0].layout, &heard[2].layout));
    }

    #[tokio::test]
    async fn every_trailing_field_arrives_and_only_those_that_release_0_3_0_omits_are_optional() {
        let blobs = UnreadableBlobs { group: GroupId(1), lost: 1, unreachable: 2, obtainable_to: 0, reachable_to: 7 };
        let shortest = Heartbeat {
            full: true,
            custody: true,
            may_bootstrap: true,
            takes_fragments: true,
            unreadable: vec![blobs],
            build: Some(NodeBuild { commit: Some("7538f97c".into()), format: 3 }),
            load: Load { index_disk: Some(IndexDisk { free: 1, total: 2 }), ..Load::default() },
            takes_unhashed: true,
            files: FileFindings { scrub_found_damage: true, file_system: Some(7), ..FileFindings::default() },
            cluster_format: Some(5),
            ..heartbeat(1, 4)
        };
        let blob_writes = Some(WriteLoad { busy_ms: 1, bytes_per_second: 2 });
        let writing = Heartbeat { load: Load { blob_writes, ..shortest.load }, ..shortest.clone() };
        let domain = Some(FailureDomain { zone: "z".into(), machine: "m".into() });
        let located = Heartbeat { domain, ..writing.clone() };

        let record = records(std::slice::from_ref(&located)).await.remove(0);
        let without_last = |bytes: usize| read_record(&record[4..record.len() - bytes], &mut Baseline::default());
        assert_eq!(without_last(0), Some(located));
        assert_eq!(without_last(6), Some(writing));
        assert_eq!(without_last(9), Some(shortest));
        assert_eq!(without_last(10), None);
    }

    #[tokio::test]
    async fn a_slow_scrub_only_appends_to_the_record() {
        for pressure in [None, Some(Pressure::default())] {
            let usual = Heartbeat { load: Load { pressure, ..Load::default() }, ..heartbeat(1, 4) };
            let mut slow = usual.clone();
            slow.files.slow_scrub = Some(SlowScrub { needed_ms: 2, interval_ms: 1 });

            let usual_record = records(&[usual]).await.remove(0);
            let slow_record = records(std::slice::from_ref(&slow)).await.remove(0);
            assert!(slow_record[4..].starts_with(&usual_record[4..]));
            assert_eq!(read_record(&slow_record[4..], &mut Baseline::default()), Some(slow));
        }
    }
}
