//! Clients that are slow in any phase are disconnected, and other clients are unaffected.

use std::time::Duration;

use super::*;

fn impatient() -> Limits {
    Limits {
        header_timeout: Duration::from_millis(200),
        idle_timeout: Duration::from_millis(600),
        upload_timeout: Duration::from_millis(200),
        download_timeout: Duration::from_millis(200),
        min_body_rate: 10_000,
        ..Limits::default()
    }
}

#[tokio::test]
async fn a_head_that_drips_is_cut() {
    let harness = Harness::start(impatient()).await;
    let mut connection = harness.connect().await;
    connection.write(b"GET /bucket/key HTTP/1.1\r\n").await;
    for _ in 0..1000 {
        if connection.try_write(b"x").await.is_err() || harness.metrics.refusals(RefusalCause::SlowHead) > 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    connection.closed().await;
    until("it is counted", || harness.metrics.refusals(RefusalCause::SlowHead) == 1).await;
}

#[tokio::test]
async fn a_connection_without_requests_is_closed() {
    let harness = Harness::start(impatient()).await;
    let mut silent = harness.connect().await;
    silent.closed().await;
    let mut once = harness.connect().await;
    once.write(&harness.request("GET", READY_PATH).bytes()).await;
    assert_eq!(once.response(false).await.unwrap().status, 200);
    once.closed().await;
    until("both are gone", || harness.metrics.connections() == 0).await;
    assert_eq!(harness.metrics.refusals(RefusalCause::SlowHead), 0);
}

#[tokio::test]
async fn a_body_that_stands_still_is_cut_and_told_so() {
    let harness = Harness::start(impatient()).await;
    let request = harness.request("PUT", "/bucket/key").body("hello world").sign();
    let mut connection = harness.connect().await;
    connection.write(&request.head()).await;
    connection.write(b"hello").await;
    let answer = connection.response(false).await.unwrap();
    assert_eq!((answer.status, answer.code().as_str()), (400, "RequestTimeout"));
    assert_eq!(answer.header("connection"), Some("close"));
    assert_eq!(harness.metrics.refusals(RefusalCause::SlowBody), 1);
    assert_eq!(harness.fake.object("key"), None);
}

#[tokio::test]
async fn a_body_that_drips_is_cut_too() {
    let harness = Harness::start(impatient()).await;
    let request = harness.request("PUT", "/bucket/key").body(&"x".repeat(100_000)).sign();
    let mut connection = harness.connect().await;
    connection.write(&request.head()).await;
    for _ in 0..1000 {
        if connection.try_write(b"x").await.is_err() || harness.metrics.refusals(RefusalCause::SlowBody) > 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(connection.response(false).await.unwrap().code(), "RequestTimeout");
}

#[tokio::test]
async fn a_handler_that_takes_its_time_is_not_the_clients_fault() {
    let harness = Harness::start(impatient()).await;
    harness.fake.put("held", "value");
    let mut connection = harness.connect().await;
    connection.write(&harness.request("GET", "/bucket/held").sign().bytes()).await;
    until("the request waits", || harness.fake.held() == 1).await;
    tokio::time::sleep(Duration::from_millis(900)).await;
    harness.fake.release();
    assert_eq!(connection.response(false).await.unwrap().text(), "value");
}

/// The request is over for the gateway when the last bytes are on their way to the socket; for the client it is not.
#[tokio::test]
async fn a_connection_is_not_idle_while_its_client_still_reads() {
    let limits = Limits { download_timeout: Duration::from_secs(30), ..impatient() };
    let harness = Harness::start(limits).await;
    harness.fake.put("large", vec![7; 24 << 20]);
    let mut connection = harness.connect().await;
    connection.write(&harness.request("GET", "/bucket/large").sign().bytes()).await;
    assert_eq!(connection.response(true).await.unwrap().status, 200);
    until("the gateway has done its part", || harness.metrics.in_flight() == 0).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(connection.rest(24 << 20).await, 24 << 20);
    connection.closed().await;
}

#[tokio::test]
async fn a_client_that_does_not_read_is_cut() {
    let harness = Harness::start(impatient()).await;
    harness.fake.put("large", vec![7; 64 << 20]);
    let mut connection = harness.connect().await;
    connection.write(&harness.request("GET", "/bucket/large").sign().bytes()).await;
    until("it is cut", || harness.metrics.refusals(RefusalCause::SlowRead) == 1).await;
    until("its place is given back", || harness.metrics.in_flight() == 0 && harness.metrics.connections() == 0).await;
    assert!(connection.response(false).await.is_none_or(|answer| answer.body.len() < 64 << 20));
    assert_eq!(harness.send(&harness.request("GET", READY_PATH)).await.status, 200);
}

#[tokio::test]
async fn an_http2_client_that_opens_no_window_is_cut() {
    use hyper_util::rt::{TokioExecutor, TokioIo};

    let harness = Harness::start(impatient()).await;
    harness.fake.put("streamed", vec![7; 64 << 20]);
    let stream = Seams::real().net.connect(&harness.host()).await.unwrap();
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let signed = harness.request("GET", "/bucket/streamed").presign(60);
    let request = http::Request::get(format!("http://{}{}", harness.host(), signed.target));
    let unread =
        sender.send_request(request.body(http_body_util::Empty::<bytes::Bytes>::new()).unwrap()).await.unwrap();
    assert_eq!(unread.status(), 200);
    until("it is cut", || harness.metrics.refusals(RefusalCause::SlowRead) == 1).await;
    until("its place is given back", || harness.metrics.in_flight() == 0 && harness.metrics.connections() == 0).await;
}

fn crowded() -> Limits {
    Limits { shed_after: Duration::from_millis(200), ..Limits::default() }
}

#[tokio::test]
async fn the_idlest_connection_makes_room_for_a_new_one() {
    let harness = Harness::start(Limits { max_connections: 3, ..crowded() }).await;
    harness.fake.put("held", "value");
    let mut busy = harness.connect().await;
    busy.write(&harness.request("GET", "/bucket/held").sign().bytes()).await;
    until("the request waits", || harness.fake.held() == 1).await;
    let mut idlest = harness.connect().await;
    until("it is accepted", || harness.metrics.connections() == 2).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    let mut idle = harness.connect().await;
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert_eq!(harness.send(&harness.request("GET", READY_PATH)).await.status, 200);
    idlest.closed().await;
    idle.write(&harness.request("GET", READY_PATH).bytes()).await;
    assert_eq!(idle.response(false).await.unwrap().status, 200);
    harness.fake.release();
    assert_eq!(busy.response(false).await.unwrap().text(), "value");
}

#[tokio::test]
async fn a_burst_of_new_connections_replaces_idle_ones_and_none_is_refused() {
    const CONNECTIONS: usize = 100;
    let harness = Harness::start(Limits { max_connections: CONNECTIONS, ..Limits::default() }).await;
    // These calls block the only thread, so the gateway finds all connections in the backlog at once.
    let connect = |_| std::net::TcpStream::connect(harness.gateway.local_addr()).unwrap();
    let _idle: Vec<_> = (0..CONNECTIONS).map(connect).collect();
    until("they are accepted", || harness.metrics.connections() == CONNECTIONS as u64).await;
    tokio::time::sleep(Duration::from_millis(200)).await;

    let _burst: Vec<_> = (1..CONNECTIONS).map(connect).collect();
    assert_eq!(harness.send(&harness.request("GET", READY_PATH)).await.status, 200);
    assert_eq!(harness.metrics.refusals(RefusalCause::Connections), 0);
}

#[tokio::test]
async fn an_upload_that_trickles_makes_room_for_another_request() {
    let harness = Harness::start(Limits { max_in_flight: 1, ..crowded() }).await;
    let mut slow = harness.connect().await;
    slow.write(&harness.request("PUT", "/bucket/key").body(&"x".repeat(100)).sign().head()).await;
    until("it has begun", || harness.fake.calls() == 1).await;
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(30)).await;
        slow.write(b"x").await;
    }
    tokio::time::sleep(Duration::from_millis(30)).await;
    assert_eq!(harness.signed("PUT", "/bucket/other", "x").await.status, 200);
    assert_eq!(harness.metrics.refusals(RefusalCause::Shed), 1);
    assert_eq!(harness.fake.object("key"), None);
}

#[tokio::test]
async fn paused_downloads_are_kept_as_far_as_memory_allows() {
    const SIZE: usize = 32 << 20;
    let harness = Harness::start(Limits { max_in_flight_bytes: 1 << 20, ..crowded() }).await;
    harness.fake.put("large", vec![7; SIZE]);
    let mut paused = Vec::new();
    for _ in 0..3 {
        let mut connection = harness.connect().await;
        connection.write(&harness.request("GET", "/bucket/large").sign().bytes()).await;
        paused.push(connection);
    }
    until("two have given way", || harness.metrics.refusals(RefusalCause::Shed) == 2).await;
    let mut finished = 0;
    for connection in &mut paused {
        finished += usize::from(connection.response(false).await.is_some_and(|answer| answer.body.len() == SIZE));
    }
    assert_eq!(finished, 1);
}
