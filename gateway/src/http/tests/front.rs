//! An additional listener, which either responds itself or forwards to S3.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request as Asked, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;

use super::*;
use crate::auth::KeyringSigner;
use crate::auth::sign::SigningIdentity;

/// Signs and forwards bucket requests, and rejects everything else without reading it.
struct SigningFrontend(KeyringSigner);

impl Frontend for Arc<SigningFrontend> {
    fn answer(&self, way: S3Channel, request: Asked<Incoming>) -> BoxFuture<'static, http::Response<FrontendBody>> {
        let door = self.clone();
        async move {
            let (mut parts, body) = request.into_parts();
            if parts.uri.path().starts_with("/bucket/") {
                parts.headers.remove("cookie");
                door.0.sign(&mut parts, SigningIdentity { access_key: ACCESS_KEY, token: None }).await.unwrap();
                return way.s3(Asked::from_parts(parts, Some(body))).await;
            }
            let refused = Full::new(bytes::Bytes::from_static(b"no")).map_err(|never| match never {}).boxed_unsync();
            let mut response = http::Response::new(refused);
            *response.status_mut() = StatusCode::FORBIDDEN;
            way.client().leave_unread(parts.version, &mut response);
            response
        }
        .boxed()
    }
}

async fn open(limits: Limits) -> (Harness, String) {
    let harness = Harness::start(limits).await;
    let listener = Seams::real().net.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let root = RootKey::new(ACCESS_KEY, SigningSecret::new(SECRET_KEY)).unwrap();
    let keyring = Keyring::new(root, &ClusterSecret::new(""), Seams::real().clock, None);
    let signer = KeyringSigner::new(Arc::new(keyring), "us-east-1".to_owned());
    harness.gateway.open(listener, false, Arc::new(Arc::new(SigningFrontend(signer))));
    (harness, address)
}

#[tokio::test]
async fn requests_that_are_signed_in_process_are_those_of_the_key() {
    let (harness, address) = open(Limits::default()).await;
    let mut connection = Connection::open(&address).await;
    for (method, key, body) in [("PUT", "a%20b%2Fc", "value"), ("GET", "a%20b%2Fc", "")] {
        let request = Request::new(method, &format!("/bucket/{key}?x-id=%C3%BC"), &address);
        connection.write(&request.header("x-amz-meta-Name", "  two  words ").body(body).bytes()).await;
        let answer = connection.response(false).await.unwrap();
        assert_eq!(answer.status, 200, "{method}: {}", answer.text());
    }
    assert_eq!(harness.fake.object("a b/c").unwrap(), "value");
}

#[tokio::test]
async fn a_refusal_arrives_although_nobody_reads_the_body() {
    let (harness, address) = open(Limits::default()).await;
    let mut connection = Connection::open(&address).await;
    let head = format!("PUT /other HTTP/1.1\r\nhost: {address}\r\ncontent-length: 8000000\r\n\r\n");
    connection.write(head.as_bytes()).await;
    for _ in 0..50 {
        // Some of it may find the connection closed.
        let _ = connection.try_write(&[7; 64 << 10]).await;
    }
    let answer = connection.response(false).await.unwrap();
    assert_eq!((answer.status, answer.header("connection")), (403, Some("close")));
    assert_eq!(harness.fake.calls(), 0);
}

#[tokio::test]
async fn a_stopping_gateway_closes_every_door() {
    let limits = Limits { idle_timeout: Duration::from_secs(60), ..Limits::default() };
    let (harness, address) = open(limits).await;
    let mut idle = Connection::open(&address).await;
    idle.write(&Request::new("GET", "/other", &address).bytes()).await;
    idle.response(false).await.unwrap();
    harness.gateway.stop().await;
    assert!(Seams::real().net.connect(&address).await.is_err());
}
