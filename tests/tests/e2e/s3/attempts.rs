//! Tests that the SDK client of these suites hides no failure.

use std::sync::atomic::{AtomicU32, Ordering};

use holdfast_tests::client::retries::RetryCounter;
use holdfast_tests::client::sdk::{self, Options};
use holdfast_tests::client::sign::Keys;
use http::{Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Responds with 500 to the first two requests, and with 200 to the others.
async fn fail_twice(listener: TcpListener) {
    let requests = AtomicU32::new(0);
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let respond = service_fn(|_| {
            let fails = requests.fetch_add(1, Ordering::Relaxed) < 2;
            let status = if fails { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK };
            std::future::ready(Response::builder().status(status).body(String::new()))
        });
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), respond).await.unwrap();
    }
}

#[tokio::test]
async fn a_server_error_fails_the_call_unless_the_test_allows_retries() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let server = tokio::spawn(fail_twice(listener));
    let keys = Keys { access: "access".into(), secret: "secret".into() };

    let single = sdk::client(&endpoint, &keys, &Options::default());
    let error = single.head_bucket().bucket("bucket").send().await.unwrap_err();
    assert_eq!(error.raw_response().map(|response| response.status().as_u16()), Some(500));

    let retries = RetryCounter::default();
    let retrying = retries.attach(&sdk::client(&endpoint, &keys, &Options { attempts: 2, ..Options::default() }));
    retrying.head_bucket().bucket("bucket").send().await.unwrap();
    retrying.head_bucket().bucket("bucket").send().await.unwrap();
    assert_eq!(retries.retried_calls(), 1);
    server.abort();
}
