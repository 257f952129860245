//! Bucket keys: sharing, refreshing, expiry, and changes to their master keys.

use std::sync::Arc;

use futures::future::join_all;
use holdfast_wire::encryption::{KmsChoice, Salt, SealedBy};
use holdfast_wire::seam::OsRandom;
use tokio::time::{Instant, advance, sleep, timeout};

use super::{DATA_KEY, Rig, TTL, config, is_disabled, is_unavailable, seconds};
use crate::encryption::kms::KmsConfig;
use crate::encryption::kms::bucket_keys::LIFETIME;
use crate::encryption::{DataKey, DecryptError, KeyProvider, KeyProviderError, KeyRing};

#[tokio::test(start_paused = true)]
async fn concurrent_misses_share_a_request_that_outlives_its_first_caller() {
    let rig = Rig::new().await;
    rig.vault.lock().latency = seconds(1);
    assert!(timeout(seconds(2) + seconds(1) / 2, rig.write("a")).await.is_err());
    for seal in join_all((0..50).map(|_| rig.write("alias/a"))).await {
        rig.read(&seal.unwrap()).await.unwrap();
    }
    assert_eq!((rig.count("transit/datakey"), rig.count("transit/decrypt")), (1, 1));
    assert_eq!(rig.count("auth/approle"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_hot_key_never_stalls_and_keeps_its_bucket_key_for_a_day() {
    let rig = Rig::new().await;
    rig.change_key("a", |key| key.derived = true);
    let first = rig.write("a").await.unwrap();
    rig.vault.lock().latency = seconds(1);
    for _ in 0..300 {
        sleep(seconds(1)).await;
        let start = Instant::now();
        assert_eq!(rig.write("a").await.unwrap().by, first.by);
        rig.read(&first).await.unwrap();
        assert_eq!(Instant::now(), start);
    }
    assert!((5..=11).contains(&rig.count("transit/datakey")));
    // Requests that are in flight end before the clock jumps.
    rig.vault.lock().latency = seconds(0);
    sleep(seconds(5)).await;
    advance(LIFETIME).await;
    sleep(seconds(10)).await;
    assert_ne!(rig.write("a").await.unwrap().by, first.by);
    rig.read(&first).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn during_an_outage_a_key_expires_one_ttl_after_its_request_started() {
    let rig = Rig::new().await;
    sleep(seconds(1)).await;
    rig.vault.lock().latency = seconds(2);
    let start = Instant::now();
    let seal = rig.write("a").await.unwrap();
    rig.vault.lock().latency = seconds(0);
    rig.vault.lock().sealed = true;
    while start.elapsed() < TTL {
        rig.write("a").await.unwrap();
        rig.read(&seal).await.unwrap();
        sleep(seconds(1)).await;
    }
    assert!(is_unavailable(rig.write("a").await));
    // The request that decrypted the bucket key was the second one.
    sleep(seconds(2)).await;
    assert!(is_unavailable(rig.read(&seal).await));
    sleep(seconds(2)).await;
    assert_eq!(rig.keys.status().cached_keys, 0);
    rig.vault.lock().sealed = false;
    sleep(seconds(2)).await;
    assert_eq!(rig.write("a").await.unwrap().by, seal.by);
}

#[tokio::test(start_paused = true)]
async fn writes_follow_a_rotated_or_recreated_key() {
    let rig = Rig::new().await;
    let (rotated, recreated) = (rig.write("a").await.unwrap(), rig.write("b").await.unwrap());
    rig.change_key("a", |key| key.rotations = 1);
    rig.change_key("b", |key| key.material = 1);
    sleep(TTL).await;
    let (a, b) = (rig.write("a").await.unwrap(), rig.write("b").await.unwrap());
    assert_eq!(a.by.master().unwrap().version, Some(2));
    rig.read(&rotated).await.unwrap();
    assert!(is_disabled(rig.read(&recreated).await));
    rig.change_key("a", |key| key.min_decryption_version = 2);
    sleep(TTL).await;
    assert!(is_disabled(rig.read(&rotated).await));
    rig.read(&a).await.unwrap();
    rig.read(&b).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refused_key_affects_neither_other_keys_nor_the_health() {
    let rig = Rig::new().await;
    let seal = rig.write("a").await.unwrap();
    rig.change_key("a", |key| key.soft_deleted = true);
    sleep(TTL).await;
    assert!(is_disabled(rig.write("a").await));
    assert!(is_disabled(rig.read(&seal).await));
    assert_eq!(rig.write("c").await, Err(KeyProviderError::NotInKms("c".to_owned())));

    rig.change_key("write-only", |_| {});
    rig.vault.lock().denied.insert("transit/decrypt/write-only".to_owned());
    assert!(is_disabled(rig.write("write-only").await), "the object would be unreadable");
    rig.write("b").await.unwrap();
    assert_eq!((rig.error().as_str(), rig.count("auth/approle")), ("", 1));
}

#[tokio::test(start_paused = true)]
async fn unknown_keys_cause_few_requests() {
    let rig = Rig::new().await;
    rig.write("a").await.unwrap();
    for _ in 0..100 {
        rig.write("typo").await.unwrap_err();
    }
    assert_eq!(rig.count("transit/datakey/plaintext/typo"), 1);

    sleep(TTL).await;
    let start = Instant::now();
    let names: Vec<_> = (0..500).map(|number| format!("x{number}")).collect();
    let known = async {
        sleep(seconds(1) / 20).await;
        rig.write("a").await.unwrap();
        assert!(start.elapsed() < seconds(1) / 10);
    };
    tokio::join!(join_all(names.iter().map(|name| rig.write(name))), known);
    assert_eq!(rig.count("transit/datakey/plaintext/x"), 128);
    assert!(start.elapsed() > seconds(3));
    assert_eq!(rig.error(), "");
}

#[tokio::test(start_paused = true)]
async fn the_ring_stays_readable_and_never_replaces_a_kms_key() {
    let ring = Arc::new(KeyRing::parse(&format!("old:{}", KeyRing::draw_key(&OsRandom))).unwrap());
    let default = KmsChoice { context: [("team".to_owned(), "a".to_owned())].into(), ..KmsChoice::default() };
    let by_ring = ring.wrap(Some(&default), &DataKey::of(&DATA_KEY), Salt(1), &OsRandom).await.unwrap();

    let rig = Rig::with(config(), Some(ring.clone())).await;
    rig.read(&by_ring).await.unwrap();
    let sse_s3 = rig.wrap(None).await.unwrap();
    assert_eq!(sse_s3.by, SealedBy::Ring("old".to_owned()));
    assert_eq!(rig.write("old").await, Err(KeyProviderError::NotInKms("old".to_owned())));
    assert_eq!(rig.wrap(Some(&default)).await, Err(KeyProviderError::NoDefaultKey));

    let keys = KmsConfig { default_key: Some("alias/a".to_owned()), sse_s3_key: Some("b".to_owned()), ..config() };
    let rig = Rig::with(keys, Some(ring.clone())).await;
    rig.read(&sse_s3).await.unwrap();
    assert_eq!(rig.keys.master_name(Some(&default)).unwrap(), "a");
    let moved = rig.wrap(None).await.unwrap();
    assert!(matches!(&moved.by, SealedBy::Transit(key) if key.master == "b"));
    rig.read(&moved).await.unwrap();
    assert!(is_unavailable(KeyProvider::unwrap(&*ring, &moved).await));

    let mut seal = rig.wrap(Some(&default)).await.unwrap();
    let SealedBy::Kms(kms) = &mut seal.by else { panic!("the method must be SSE-KMS") };
    kms.choice.context.clear();
    assert_eq!(rig.read(&seal).await, Err(KeyProviderError::Decrypt(DecryptError)));

    rig.vault.lock().sealed = true;
    sleep(TTL).await;
    assert!(is_unavailable(rig.wrap(None).await));
    rig.read(&sse_s3).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_the_cluster_does_not_list_stops_writing_with_a_rotated_key() {
    let rig = Rig::new().await;
    let version = async || rig.write("a").await.unwrap().by.master().unwrap().version;
    rig.keys.listed_until(Instant::now() + seconds(10));
    assert_eq!(version().await, Some(1));
    rig.change_key("a", |key| key.rotations = 1);
    sleep(seconds(5)).await;
    assert_eq!((version().await, rig.keys.known_for("a", 2)), (Some(1), seconds(0)));
    sleep(seconds(6)).await;
    assert_eq!(version().await, Some(2));
    sleep(seconds(3)).await;
    assert_eq!(rig.keys.known_for("a", 2).as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_slow_confirmation_allows_no_write_until_the_cluster_lists_the_gateway() {
    let rig = Rig::new().await;
    rig.write("a").await.unwrap();
    rig.keys.listed_until(Instant::now());
    sleep(seconds(2)).await;
    rig.vault.lock().latency = seconds(1);
    assert!(is_unavailable(rig.write("a").await), "the key may have been rotated since the request began");
    assert_eq!(rig.count("transit/datakey"), 2);
    rig.keys.listed_until(Instant::now() + TTL);
    rig.write("a").await.unwrap();
}
