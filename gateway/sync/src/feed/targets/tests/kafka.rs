use std::time::Duration;

use bytes::BufMut;
use holdfast_wire::feed::target::TargetKind::Kafka;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::{Peer, Server, events, input, open};
use crate::feed::targets::{SEND_TIMEOUT, TargetError};

const PRODUCE: i16 = 0;
const METADATA: i16 = 3;
const VERSIONS: i16 = 18;
const NO_LEADER: i32 = -1;

fn numbers(out: &mut Vec<u8>, values: &[i32]) {
    values.iter().for_each(|value| out.put_i32(*value));
}

impl Peer {
    /// Reads a request, and returns its correlation ID and its bytes.
    async fn request(&mut self, api: i16) -> (i32, Vec<u8>) {
        let mut request = vec![0; self.0.read_u32().await.unwrap() as usize];
        self.0.read_exact(&mut request).await.unwrap();
        assert_eq!(request[..2], api.to_be_bytes());
        (i32::from_be_bytes(request[4..8].try_into().unwrap()), request)
    }

    async fn respond(&mut self, correlation: i32, body: &[u8]) {
        let mut response = Vec::new();
        numbers(&mut response, &[body.len() as i32 + 4, correlation]);
        response.put_slice(body);
        self.0.write_all(&response).await.unwrap();
    }

    async fn answer(&mut self, api: i16, body: &[u8]) -> Vec<u8> {
        let (correlation, request) = self.request(api).await;
        self.respond(correlation, body).await;
        request
    }
}

/// Accepts a client, and offers it Produce 7 and Metadata 4.
async fn greet(server: &Server) -> Peer {
    let mut peer = server.accept().await;
    peer.answer(VERSIONS, b"\0\0\x03\0\0\0\x07\0\x07\0\0\x03\0\x04\0\x04\0\0\0\0\0\0").await;
    peer
}

/// The leaders of the topic `s3`, where `server:1` is broker 1.
fn metadata(leaders: &[i32]) -> Vec<u8> {
    let mut body = Vec::new();
    numbers(&mut body, &[0, 1, 1]);
    body.put_slice(b"\0\x06server\0\0\0\x01\xFF\xFF\xFF\xFF");
    numbers(&mut body, &[1, 1]);
    body.put_slice(b"\0\0\0\x02s3\0");
    body.put_i32(leaders.len() as i32);
    for (index, leader) in leaders.iter().enumerate() {
        body.put_i16(0);
        numbers(&mut body, &[index as i32, *leader, 0, 0]);
    }
    body
}

/// Tells a client the leaders. Returns its connections for metadata and for records.
async fn introduce(server: &Server, leaders: &[i32]) -> (Peer, Peer) {
    let mut informant = greet(server).await;
    let request = informant.answer(METADATA, &metadata(leaders)).await;
    assert!(request.ends_with(b"\0\x02s3\0"), "the request must not allow creating the topic");
    (informant, greet(server).await)
}

/// The response that confirms the records of partition 0.
fn stored(throttle_ms: i32) -> Vec<u8> {
    let mut body = b"\0\0\0\x01\0\x02s3\0\0\0\x01".to_vec();
    body.put_bytes(0, 4 + 2 + 24);
    body.put_i32(throttle_ms);
    body
}

fn has_key(request: &[u8], key: &str) -> bool {
    String::from_utf8_lossy(request).contains(&format!(r#""key":"{key}""#))
}

#[tokio::test(start_paused = true)]
async fn a_throttle_time_confirms_the_records_and_delays_the_next_request() {
    let (target, server) = open(Kafka, &input(Kafka, "kafka://server:1")).await;
    let (events, start) = (events(&["a", "b"]), Instant::now());
    let sender = async { [target.send(&events[..1]).await, target.send(&events[1..]).await] };
    let (sent, _peers) = tokio::join!(sender, async {
        let (informant, mut leader) = introduce(&server, &[1]).await;
        leader.answer(PRODUCE, &stored(2000)).await;
        let second = leader.answer(PRODUCE, &stored(0)).await;
        assert!(has_key(&second, "b") && !has_key(&second, "a"));
        (informant, leader)
    });
    assert_eq!((sent, start.elapsed().as_secs()), ([Ok(()), Ok(())], 2));
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_a_leader_fails_only_its_own_events() {
    let (target, server) = open(Kafka, &input(Kafka, "kafka://server:1")).await;
    let (keys, start) = (["a", "b", "c", "d", "e", "f", "g", "h"], Instant::now());
    let events = events(&keys);
    let (sent, (request, _peers)) = tokio::join!(target.send(&events), async {
        let (informant, mut leader) = introduce(&server, &[1, NO_LEADER]).await;
        (leader.answer(PRODUCE, &stored(0)).await, (informant, leader))
    });
    let confirmed = (0..keys.len()).filter(|position| has_key(&request, keys[*position])).collect();
    let cause = Box::new(TargetError::Rejected(r#"partition 1 of the Kafka topic "s3" has no leader"#.to_owned()));
    assert_eq!(sent, Err(TargetError::Partial { confirmed, cause }));
    assert!(start.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_late_response_confirms_nothing_and_the_repeat_follows_on_the_same_connection() {
    let (target, server) = open(Kafka, &input(Kafka, "kafka://server:1")).await;
    let events = events(&["a"]);
    let (first, (correlation, informant, mut leader)) = tokio::join!(target.send(&events), async {
        let (informant, mut leader) = introduce(&server, &[1]).await;
        (leader.request(PRODUCE).await.0, informant, leader)
    });
    assert_eq!(first, Err(TargetError::TimedOut));
    drop(informant);
    let (second, _peer) = tokio::join!(target.send(&events), async {
        let mut informant = greet(&server).await;
        informant.answer(METADATA, &metadata(&[1])).await;
        tokio::time::sleep(SEND_TIMEOUT / 10).await;
        leader.respond(correlation, &stored(0)).await;
        let mut too_large = stored(0);
        too_large[17] = 10;
        leader.answer(PRODUCE, &too_large).await;
        informant
    });
    assert!(matches!(&second, Err(TargetError::Rejected(why)) if why.ends_with("MESSAGE_TOO_LARGE")), "{second:?}");
}

/// The response that refuses the records of partition 0.
fn refused(code: i16) -> Vec<u8> {
    let mut body = stored(0);
    body[16..18].copy_from_slice(&code.to_be_bytes());
    body
}

#[tokio::test(start_paused = true)]
async fn every_error_about_outdated_leaders_is_followed_by_a_lookup_and_a_repeat() {
    // The subclasses of Kafka's InvalidMetadataException. 56 is a failed disk.
    for code in [3, 5, 6, 9, 13, 56, 72, 74, 80, 83, 84, 100, 103] {
        let (target, server) = open(Kafka, &input(Kafka, "kafka://server:1")).await;
        let events = events(&["a"]);
        let broker = timeout(SEND_TIMEOUT, async {
            let (mut informant, mut leader) = introduce(&server, &[1]).await;
            leader.answer(PRODUCE, &refused(code)).await;
            informant.answer(METADATA, &metadata(&[1])).await;
            leader.answer(PRODUCE, &stored(0)).await;
            (informant, leader)
        });

        let (sent, _peers) = tokio::join!(target.send(&events), broker);
        assert_eq!(sent, Ok(()), "code {code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retriable_error_is_followed_by_a_lookup_and_a_final_one_is_not() {
    for (code, name, is_retriable) in [
        (7, "REQUEST_TIMED_OUT", true),
        (19, "NOT_ENOUGH_REPLICAS", true),
        (999, "error code 999", true),
        (10, "MESSAGE_TOO_LARGE", false),
        (31, "CLUSTER_AUTHORIZATION_FAILED", false),
    ] {
        let (target, server) = open(Kafka, &input(Kafka, "kafka://server:1")).await;
        let events = events(&["a"]);
        let broker = async {
            let (mut informant, mut leader) = introduce(&server, &[1]).await;
            leader.answer(PRODUCE, &refused(code)).await;
            let has_asked = timeout(SEND_TIMEOUT, informant.answer(METADATA, &metadata(&[1]))).await.is_ok();
            (has_asked, informant, leader)
        };

        let (sent, (has_asked, _informant, _leader)) = tokio::join!(target.send(&events), broker);
        assert_eq!(has_asked, is_retriable, "{name}");
        assert!(matches!(&sent, Err(TargetError::Rejected(why)) if why.ends_with(name)), "{sent:?}");
    }
}
