use std::time::Duration;

use holdfast_wire::feed::target::TargetKind::Webhook;
use holdfast_wire::seam::OsRandom;
use tokio::time::Instant;

use super::{Peer, events, input, open};
use crate::feed::event::{Event, EventFormat, message};
use crate::feed::targets::{SEND_TIMEOUT, SigningSecret, TargetError, TargetInput};

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// Reads a request whose body is the message of `events`, and returns its head.
async fn serve(peer: &mut Peer, events: &[Event], response: &str) -> String {
    let head = peer.until("\r\n\r\n").await;
    let body = message(events, EventFormat::Aws);
    let body = std::str::from_utf8(&body).unwrap();
    assert_eq!(peer.until(body).await, body);
    peer.write(response).await;
    head
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[tokio::test(start_paused = true)]
async fn requests_are_signed_with_both_secrets_and_share_a_connection() {
    let secrets = [SigningSecret::generate(&OsRandom), SigningSecret::generate(&OsRandom)];
    let signing_secrets = secrets.iter().map(SigningSecret::expose).collect();
    let given = TargetInput { signing_secrets, batch: Some(2), ..input(Webhook, "http://server:1/s3?a=b") };
    let (target, server) = open(Webhook, &given).await;
    assert_eq!((target.limits().in_flight, target.limits().batch), (32, 2));
    let events = events(&["a", "b", "c"]);
    let batches = [&events[..1], &events[..2], &events[..2], &events[1..]];
    let sender = async {
        for batch in batches {
            target.send(batch).await.unwrap();
            // The connection returns to the pool in a task of its own.
            tokio::time::sleep(SEND_TIMEOUT / 10).await;
        }
    };
    let receiver = async {
        let (mut peer, mut ids) = (server.accept().await, Vec::new());
        for batch in batches {
            let head = serve(&mut peer, batch, OK).await;
            assert!(head.starts_with("POST /s3?a=b HTTP/1.1\r\n"), "{head}");
            let (id, timestamp) = (header(&head, "webhook-id").unwrap(), header(&head, "webhook-timestamp").unwrap());
            let body = message(batch, EventFormat::Aws);
            let signatures = secrets.each_ref().map(|secret| secret.sign(id, timestamp.parse().unwrap(), &body));
            assert_eq!(header(&head, "webhook-signature").unwrap(), signatures.join(" "));
            ids.push(id.to_owned());
        }
        ids
    };
    let ((), ids) = tokio::join!(sender, receiver);
    assert_eq!((&ids[0], &ids[1]), (&events[0].id, &ids[2]));
    assert!(ids[1] != ids[0] && ids[1] != ids[3]);
}

#[tokio::test(start_paused = true)]
async fn credentials_become_the_authorization_header() {
    for (url, token, expected) in [
        ("http://server:1", "", None),
        ("http://server:1", "t0ken", Some("Bearer t0ken")),
        ("http://server:1", "Splunk t0ken", Some("Splunk t0ken")),
        ("http://ann:secret@server:1", "", Some("Basic YW5uOnNlY3JldA==")),
    ] {
        let (target, server) =
            open(Webhook, &TargetInput { token: Some(token.to_owned()), ..input(Webhook, url) }).await;
        let events = events(&["a"]);
        let (sent, head) =
            tokio::join!(target.send(&events), async { serve(&mut server.accept().await, &events, OK).await });
        assert_eq!(
            (sent, header(&head, "authorization"), header(&head, "webhook-signature")),
            (Ok(()), expected, None)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_2xx_in_time_confirms_and_no_error_names_the_path() {
    let rejected = |reason: &str| Err(TargetError::Rejected(reason.to_owned()));
    for (response, expected) in [
        ("HTTP/1.1 204 No Content\r\n\r\n", Ok(())),
        ("HTTP/1.1 200 OK\r\ncontent-length: 999999999\r\n\r\nit never ends", Ok(())),
        ("HTTP/1.1 404 No\r\ncontent-length: 7\r\n\r\n/hidden", rejected("status 404 Not Found")),
        (
            "HTTP/1.1 302 Found\r\nlocation: /hidden/\r\ncontent-length: 0\r\n\r\n",
            rejected("status 302 Found; redirects are not followed"),
        ),
        (
            "HTTP/1.1 429 Wait\r\ncontent-length: 0\r\n\r\n",
            Err(TargetError::Unreachable("status 429 Too Many Requests".to_owned())),
        ),
        ("HTTP/1.1 200 O", Err(TargetError::TimedOut)),
    ] {
        let (target, server) = open(Webhook, &input(Webhook, "http://server:1/hidden")).await;
        let (events, start) = (events(&["a"]), Instant::now());
        let (sent, _peer) = tokio::join!(target.send(&events), async {
            let mut peer = server.accept().await;
            serve(&mut peer, &events, response).await;
            peer
        });
        assert_eq!(start.elapsed() >= SEND_TIMEOUT, expected == Err(TargetError::TimedOut));
        assert_eq!(sent, expected);
    }
    let (target, _server) = open(Webhook, &input(Webhook, "http://server:2/hidden")).await;
    assert_eq!(target.send(&events(&["a"])).await, Err(TargetError::cannot_connect("connection refused")));
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_gets_no_request_while_it_has_asked_for_a_pause() {
    for (status, seconds) in [
        ("429 Wait\r\nretry-after: 120", 120),
        ("503 Wait\r\nretry-after: 99999999999999999999999", 3600),
        ("503 Wait\r\nretry-after: Tue, 31 Dec 2999 23:59:59 GMT", 3600),
        ("410 Gone", 600),
        ("429 Wait\r\nretry-after: 2", 2),
        ("429 Wait\r\nretry-after: soon", 0),
        ("500 Oops\r\nretry-after: 120", 0),
    ] {
        let (target, server) = open(Webhook, &input(Webhook, "http://server:1")).await;
        let (events, start) = (events(&["a"]), Instant::now());
        let sender = async {
            while target.send(&events).await.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        let receiver = async {
            let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
            serve(&mut server.accept().await, &events, &response).await;
            let mut peer = server.accept().await;
            serve(&mut peer, &events, OK).await;
            (start.elapsed(), peer)
        };
        let ((), (waited, _peer)) = tokio::join!(sender, receiver);
        assert_eq!(waited.as_secs(), seconds, "{status}");
    }
}
