use holdfast_wire::feed::target::TargetKind::{Kafka, Nats, Redis};

use super::{Peer, Server, events, input, open};
use crate::feed::event::{EventFormat, message};
use crate::feed::targets::TargetError;

/// The end of a request that carries an event.
const EVENT_END: &str = "}]}\r\n";
const ENTRY_ID: &str = "$3\r\n1-0\r\n";
const INFO: &str = r#"{"headers":true,"max_payload":4096}"#;
const STORED: &str = r#"{"stream":"S3", "seq":1}"#;

fn unreachable(reason: &str) -> Result<(), TargetError> {
    Err(TargetError::Unreachable(reason.to_owned()))
}

/// Accepts a connection, and responds to its first request, which ends with `end`.
async fn respond(server: &Server, end: &str, response: &str) -> Peer {
    let mut peer = server.accept().await;
    peer.until(end).await;
    peer.write(response).await;
    peer
}

#[tokio::test(start_paused = true)]
async fn redis_logs_in_and_pipelines_the_entries() {
    let (target, server) = open(Redis, &input(Redis, "redis://ann:pw@server:1/2")).await;
    let events = events(&["a", "b"]);
    let (sent, _peer) = tokio::join!(target.send(&events), async {
        let mut peer = server.accept().await;
        for request in ["*3\r\n$4\r\nAUTH\r\n$3\r\nann\r\n$2\r\npw\r\n", "*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n"] {
            assert_eq!(peer.until(request).await, request);
            peer.write("+OK\r\n").await;
        }
        for event in &events {
            let (request, json) = (peer.until(EVENT_END).await, message(std::slice::from_ref(event), EventFormat::Aws));
            let words: Vec<_> = request.lines().skip(2).step_by(2).collect();
            let json = std::str::from_utf8(&json).unwrap();
            assert_eq!(words, ["XADD", "s3", "*", "id", &event.id, "key", &event.key, "event", json]);
        }
        peer.write(&ENTRY_ID.repeat(2)).await;
        peer
    });
    assert_eq!(sent, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn redis_confirms_only_with_an_id_for_every_entry() {
    for (second, expected) in [
        ("", Err(TargetError::TimedOut)),
        ("-OOM no memory\r\n", unreachable("Redis responded with OOM no memory")),
        ("$-1\r\n", unreachable("the server's response is not that of Redis")),
        ("HTTP/1.1 400 Bad Request\r\n", unreachable("the server's response is not that of Redis")),
        (&"+".repeat(70_000), unreachable("the server's response is too long")),
    ] {
        let (target, server) = open(Redis, &input(Redis, "redis://server:1")).await;
        let (events, response) = (events(&["a", "b"]), format!("{ENTRY_ID}{second}"));
        assert_eq!(tokio::join!(target.send(&events), respond(&server, EVENT_END, &response)).0, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_password_that_redis_quotes_is_not_reported() {
    let (target, server) = open(Redis, &input(Redis, "redis://:hidden@server:1")).await;
    let (events, response) = (events(&["a"]), "-ERR unknown command 'AUTH', with args beginning with: 'hidden'\r\n");
    let (sent, _peer) = tokio::join!(target.send(&events), respond(&server, "hidden\r\n", response));
    assert_eq!(sent, unreachable("Redis authentication failed (ERR)"));
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_reused_and_a_stale_one_is_replaced_without_an_error() {
    let (target, server) = open(Redis, &input(Redis, "redis://server:1")).await;
    let events = events(&["a"]);
    let (first, mut peer) = tokio::join!(target.send(&events), respond(&server, EVENT_END, ENTRY_ID));
    let (second, ()) = tokio::join!(target.send(&events), async {
        peer.until(EVENT_END).await;
        peer.write(ENTRY_ID).await;
    });
    drop(peer);
    let (third, _peer) = tokio::join!(target.send(&events), respond(&server, EVENT_END, ENTRY_ID));
    assert_eq!([first, second, third], [Ok(()), Ok(()), Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_confirm_the_next_event() {
    let (target, server) = open(Redis, &input(Redis, "redis://server:1")).await;
    let events = events(&["a", "b"]);
    let (first, mut late) = tokio::join!(target.send(&events[..1]), respond(&server, EVENT_END, ""));
    late.write(ENTRY_ID).await;
    let second = target.send(&events[1..]).await;
    assert_eq!([first, second], [Err(TargetError::TimedOut), Err(TargetError::TimedOut)]);
}

/// Accepts a NATS client. Returns the connection, its `CONNECT` line, and its inbox.
async fn greet(server: &Server, info: &str) -> (Peer, String, String) {
    let mut peer = server.accept().await;
    peer.write(&format!("INFO {info} \r\n")).await;
    let (connect, subscribe) = (peer.until("\r\n").await, peer.until("PING\r\n").await);
    let inbox = subscribe.strip_prefix("SUB ").unwrap().strip_suffix(".* 1\r\nPING\r\n").unwrap();
    peer.write("PONG\r\n").await;
    (peer, connect, inbox.to_owned())
}

fn reply(subject: &str, payload: &str) -> String {
    format!("MSG {subject} 1  {}\r\n{payload}\r\n", payload.len())
}

#[tokio::test(start_paused = true)]
async fn nats_finds_a_working_server_and_waits_for_every_acknowledgement() {
    let (target, server) = open(Nats, &input(Nats, "nats://t0ken@server:2,server:1")).await;
    let events = events(&["a", "b"]);
    let (sent, _peer) = tokio::join!(target.send(&events), async {
        let (mut peer, connect, inbox) = greet(&server, INFO).await;
        assert!(connect.contains(r#""auth_token":"t0ken""#) && connect.contains(r#""no_responders":true"#));
        for (event, number) in events.iter().zip(1..) {
            let headers = format!("NATS/1.0\r\nNats-Msg-Id: s3:{}\r\n\r\n", event.id);
            let json = message(std::slice::from_ref(event), EventFormat::Aws);
            let head = format!("HPUB s3 {inbox}.{number} {} {}", headers.len(), headers.len() + json.len());
            let json = String::from_utf8_lossy(&json);
            assert_eq!(peer.until(EVENT_END).await, format!("{head}\r\n{headers}{json}\r\n"));
        }
        // A repeated acknowledgement does not stand in for the missing one, so the client is still there for the ping.
        peer.write(&format!("{}INFO {INFO}\r\nPING\r\n", reply(&format!("{inbox}.2"), STORED).repeat(2))).await;
        peer.until("PONG\r\n").await;
        peer.write(&reply(&format!("{inbox}.1"), STORED)).await;
        peer
    });
    assert_eq!(sent, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn nats_failures_name_their_cause() {
    let failed =
        |code| reply("REPLY", &format!(r#"{{"error":{{"code":{code},"description":"why"}},"stream":"S3","seq":0}}"#));
    for (response, expected) in [
        (failed(400), Err(TargetError::Rejected("JetStream responded with 400: why".to_owned()))),
        (failed(503), unreachable("JetStream responded with 503: why")),
        (reply("REPLY", "{}"), unreachable("the responder on the subject \"s3\" is not a JetStream stream")),
        (
            "HMSG REPLY 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n".to_owned(),
            unreachable("no JetStream stream listens on the subject \"s3\" (no responders)"),
        ),
        ("-ERR 'Permissions Violation'\r\n".to_owned(), unreachable("NATS responded with 'Permissions Violation'")),
        ("MSG REPLY 1 99999999\r\n".to_owned(), unreachable("the server's response is too long")),
        ("HMSG REPLY 1 9 2\r\n".to_owned(), unreachable("the server's response is not that of NATS")),
    ] {
        let (target, server) = open(Nats, &input(Nats, "nats://server:1")).await;
        let events = events(&["a"]);
        let (sent, _peer) = tokio::join!(target.send(&events), async {
            let (mut peer, _, inbox) = greet(&server, INFO).await;
            peer.until(EVENT_END).await;
            peer.write(&response.replace("REPLY", &format!("{inbox}.1"))).await;
            peer
        });
        assert_eq!(sent, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn nats_obeys_the_limits_that_the_server_announces() {
    let (target, server) = open(Nats, &input(Nats, "nats://server:1")).await;
    let events = events(&["a"]);
    let (sent, _peer) = tokio::join!(target.send(&events), greet(&server, r#"{"headers":true,"max_payload":99}"#));
    assert!(matches!(sent, Err(TargetError::Rejected(reason)) if reason.ends_with("max_payload of 99")));
    let info = "INFO {\"headers\":true,\"tls_required\":true}\r\n";
    let (sent, _peer) = tokio::join!(target.send(&events), respond(&server, "", info));
    assert_eq!(sent, unreachable("the NATS server requires TLS; use a tls:// URL"));
}

#[tokio::test(start_paused = true)]
async fn kafka_uses_no_broker_that_the_network_refuses() {
    let (target, _server) = open(Kafka, &input(Kafka, "kafka://127.0.0.1:1")).await;
    assert_eq!(target.send(&events(&["a"])).await, Err(TargetError::cannot_connect("connection refused")));
}
