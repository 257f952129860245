//! Uploads of fragments.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use holdfast_fragments::fanout::FollowerPace;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::error::CallError;

use super::UploadForm;
use super::tests::{ID, ThreeNodes, nodes};
use crate::blob::BlobForm;
use crate::blob::encode::{EncoderInput, EncoderPlan, FileEncoder};
use crate::blob::format::{BLOCK, BlobTrailer, FooterBuilder};
use crate::blob::fragment::FragmentFooterBuilder;
use crate::blob::fragment::stripes::StripeCutter;
use crate::blob::tests::fixtures::{GROUP, Rig, body, bytes, kind, until};
use crate::file::{self, RealFiles};

/// The seats of the receiver and its two followers.
const SEATS: [u8; 3] = [1, 2, 0];

fn fragments(len: usize) -> UploadForm {
    UploadForm::Fragments { len: len as u64, k: CodeWidth(2), seats: SEATS.map(Seat).into() }
}

fn trailer(data: &Bytes, created_ms: u64) -> BlobTrailer {
    BlobTrailer { group: GROUP, id: ID, len: data.len() as u64, created_ms }
}

/// The file that the background encoder makes of a copy.
fn encoded(data: &Bytes, kind: FragmentKind, created_ms: u64) -> Vec<u8> {
    let mut sums = FooterBuilder::new(ID);
    sums.update(data);
    let (form, input) = (BlobForm::Fragment(kind), EncoderInput::Whole);
    let plan = EncoderPlan { trailer: trailer(data, created_ms), form, input };
    let mut encoder = FileEncoder::new(plan, sums.footer(GROUP, created_ms).table().to_vec()).unwrap();
    let blocks: Vec<Bytes> = data.chunks(BLOCK).map(|block| data.slice_ref(block)).collect();
    let mut file = Vec::new();
    for stripe in blocks.chunks(usize::from(kind.k.0)) {
        file.extend_from_slice(&encoder.encode(stripe).unwrap());
    }
    file.extend(encoder.footer().unwrap());
    file
}

async fn assert_has_fragment(rig: &Rig, data: &Bytes, seat: u8) {
    let stored = file::read(&RealFiles, &rig.file(ID)).unwrap().unwrap();
    let created_ms = BlobTrailer::at_end_of(&stored, 2).unwrap().created_ms;
    assert!(stored == encoded(data, kind(2, seat), created_ms), "seat {seat}");
    assert_eq!(rig.store.verify(GROUP, ID).await.unwrap(), Some(data.len() as u64));
}

#[test]
fn files_equal_those_of_the_background_encoder() {
    let (all, seats) = (bytes(9 * BLOCK, 1), [0, 1, 2, 3, 4, 5, 6].map(Seat));
    for k in 2..=4 {
        let stripe = usize::from(k) * BLOCK;
        let lens = [BLOCK + 1, 2 * BLOCK, stripe - 1, stripe, stripe + 1, stripe + BLOCK, 2 * stripe + BLOCK - 1];
        for (len, chunk) in lens.into_iter().zip([1000, BLOCK, BLOCK + 16, usize::MAX].into_iter().cycle()) {
            let data = all.slice(..len);
            let mut cutter = StripeCutter::new(trailer(&data, 7), CodeWidth(k), &seats);
            let mut shares = vec![Vec::new(); seats.len()];
            for chunk in data.chunks(chunk) {
                cutter.push(data.slice_ref(chunk)).unwrap();
                cutter.drain(|position, blocks| shares[position].extend_from_slice(&blocks.concat()));
            }
            let footers = cutter.end().unwrap();
            cutter.drain(|position, blocks| shares[position].extend_from_slice(&blocks.concat()));
            for ((seat, mut share), footer) in seats.iter().zip(shares).zip(footers) {
                assert!([&share, footer.bytes()].concat() == encoded(&data, kind(k, seat.0), 7));
                // A follower computes every checksum from the bytes, and derives none.
                share.extend_from_slice(footer.original());
                let mut sums = FragmentFooterBuilder::new(trailer(&data, 7), kind(k, seat.0));
                let mut file = Vec::new();
                share.chunks(21_846).for_each(|piece| file.extend_from_slice(sums.update(piece)));
                file.extend_from_slice(sums.footer().unwrap().bytes());
                assert!(file == encoded(&data, kind(k, seat.0), 7), "k = {k}, seat {seat}, {len} bytes");
            }
        }
    }
}

#[test]
fn a_share_of_the_wrong_length_gets_no_footer() {
    let data = bytes(2 * BLOCK, 1);
    for (len, fits) in [(BLOCK, false), (BLOCK + 7, false), (BLOCK + 8, true), (BLOCK + 9, false)] {
        let mut sums = FragmentFooterBuilder::new(trailer(&data, 7), kind(2, 0));
        sums.update(&data[..len]);
        assert_eq!(sums.footer().is_ok(), fits, "{len}");
    }
}

#[test]
fn a_body_of_the_wrong_length_gets_no_footers() {
    let data = bytes(2 * BLOCK - 1, 1);
    for len in [0, 2 * BLOCK - 2, 2 * BLOCK] {
        let mut cutter = StripeCutter::new(trailer(&data, 7), CodeWidth(2), &SEATS.map(Seat));
        cutter.push(bytes(len, 1)).unwrap();
        assert!(cutter.end().is_err(), "{len}");
    }
}

#[tokio::test]
async fn a_bit_that_flips_on_the_way_to_a_follower_is_never_stored() {
    let data = bytes(5 * BLOCK + 100, 1);
    for form in [UploadForm::Copies { len: None }, fragments(data.len())] {
        let upload = async |flipped: [Option<usize>; 2]| {
            let three = ThreeNodes::new().await;
            three.followers.iter().zip(flipped).for_each(|(node, at)| *node.link.flipped.lock() = at);
            let (holders, _) = three.receive_as(form.clone(), body(&data, data.len())).await.unwrap();
            for (node, id) in three.followers.iter().zip(nodes(&[2, 3])) {
                assert_eq!(node.rig.store.holds(GROUP, ID).await.unwrap(), holders.contains(&id));
            }
            let sent = three.followers.each_ref().map(|node| node.link.sent.lock().clone());
            three.end().await;
            (holders, sent)
        };
        let (holders, sent) = upload([None; 2]).await;
        assert_eq!(holders, nodes(&[1, 2, 3]));
        assert_eq!(sent[1][0], 5, "the frames are not hashed");
        // The first block, the last block, the last checksum of the copy if it is sent, and the last frame.
        for (follower, other) in [(0, 3), (1, 2)] {
            let len = sent[follower].len();
            for at in [100, len - 60, len - 18, len - 1] {
                let flipped = [0, 1].map(|number| (number == follower).then_some(at));
                assert_eq!(upload(flipped).await.0, nodes(&[1, other]), "{form:?}, byte {at} of {len}");
            }
        }
    }
}

#[tokio::test]
async fn every_voter_stores_its_fragment() {
    let (three, data) = (ThreeNodes::new().await, bytes(5_000_000, 1));
    assert_eq!(three.receive_as(fragments(data.len()), body(&data, 300_000)).await, Ok((nodes(&[1, 2, 3]), 5_000_000)));
    for (rig, seat) in [&three.own, &three.followers[0].rig, &three.followers[1].rig].into_iter().zip(SEATS) {
        assert_has_fragment(rig, &data, seat).await;
    }
    assert_eq!(three.own.store.stats().followers_dropped, 0);
    three.end().await;
}

#[tokio::test]
async fn a_majority_keeps_its_fragments_if_a_follower_fails_or_stalls() {
    for (stalls, len) in [(false, 1_000_000), (true, 200_000)] {
        let (mut three, data) = (ThreeNodes::new().await, bytes(len, 1));
        three.paces[1] = if stalls { FollowerPace::Slow } else { FollowerPace::Normal };
        match stalls {
            true => three.followers[1].stalled.store(true, Ordering::Relaxed),
            false => three.kill(1).await,
        }
        assert_eq!(three.receive_as(fragments(len), body(&data, 100_000)).await, Ok((nodes(&[1, 2]), len as u64)));
        assert_has_fragment(&three.own, &data, SEATS[0]).await;
        assert_has_fragment(&three.followers[0].rig, &data, SEATS[1]).await;
        assert_eq!(three.own.store.stats().followers_dropped, 1);
        three.end().await;
    }
}

#[tokio::test]
async fn a_minority_keeps_no_fragment() {
    let three = ThreeNodes::new().await;
    three.followers.iter().for_each(|node| node.rig.faults.fail_sync.store(true, Ordering::Relaxed));
    let failed = three.receive_as(fragments(300_000), body(&bytes(300_000, 1), 100_000)).await;
    assert!(matches!(failed, Err(CallError::Unavailable { .. })), "{failed:?}");
    three.nothing_is_kept().await;
    three.end().await;
}

#[tokio::test]
async fn disks_that_fill_during_the_upload_fail_it_with_no_space() {
    let data = bytes(3_000_000, 1);
    for is_receiver_full in [true, false] {
        let three = ThreeNodes::new().await;
        match is_receiver_full {
            true => three.own.faults.room.store(500_000, Ordering::Relaxed),
            false => three.followers.iter().for_each(|node| node.rig.faults.room.store(500_000, Ordering::Relaxed)),
        }
        assert_eq!(three.receive_as(fragments(data.len()), body(&data, 100_000)).await, Err(CallError::NoSpace));
        three.nothing_is_kept().await;
        three.end().await;
    }
}

#[tokio::test]
async fn followers_that_are_still_syncing_keep_nothing_of_a_failed_upload() {
    let (data, three) = (bytes(300_000, 1), ThreeNodes::new().await);
    three.own.faults.fail_sync.store(true, Ordering::Relaxed);
    *three.own.faults.sync_delay.lock() = Duration::from_millis(300);
    three.followers.iter().for_each(|node| *node.rig.faults.sync_delay.lock() = Duration::from_millis(900));
    assert!(three.receive_as(fragments(data.len()), body(&data, 100_000)).await.is_err());
    three.nothing_is_kept().await;
    three.end().await;
}

#[tokio::test]
async fn a_body_of_another_length_than_announced_leaves_nothing() {
    let data = bytes(3_000_000, 1);
    for form in [fragments(2_999_999), fragments(3_000_001), UploadForm::Copies { len: Some(3_000_001) }] {
        let three = ThreeNodes::new().await;
        let failed = three.receive_as(form, body(&data, 100_000)).await;
        assert!(matches!(failed, Err(CallError::Malformed { .. })), "{failed:?}");
        three.nothing_is_kept().await;
        three.end().await;
    }
}

#[tokio::test]
async fn followers_hear_of_a_client_that_has_not_filled_a_stripe() {
    let three = ThreeNodes::new().await;
    let trickle = futures::stream::repeat(()).then(|()| async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        Ok(Bytes::from_static(b"x"))
    });
    tokio::select! {
        _ = three.receive_as(fragments(1_000_000), trickle.boxed()) => panic!("the body has not ended"),
        () = until(|| three.followers.iter().all(|node| node.rig.store.is_claimed(GROUP, ID))) => {}
    }
    three.end().await;
}
