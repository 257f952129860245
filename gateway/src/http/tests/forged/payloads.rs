//! Every form of a signed or chunked body, on each path that stores one. The damage is near the end, when most of the
//! body has been passed on.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_gateway_store::encryption::KeyRing;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sha2::{Digest, Sha256};

use super::chunked::{Upload, spoil};
use super::*;
use crate::http::tests::client::hex_sha256;
use crate::minio::PendingBuckets;

const SIGNED: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const SIGNED_TRAILER: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";
const UNSIGNED_TRAILER: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";

const INCOMPLETE: Refusal = (400, "IncompleteBody");
const DIGEST: Refusal = (400, "BadDigest");
const TRAILER: Refusal = (400, "MalformedTrailerError");

const CHUNK: usize = 64 << 10;
/// A body that is stored inline, and one that is streamed and hashed in the pool.
const LENGTHS: [usize; 2] = [1000, (1 << 20) + 1000];

/// Requests that upload the same data, each with its name.
#[derive(Default)]
pub struct Uploads {
    pub intact: Vec<(String, Request)>,
    pub damaged: Vec<(String, Request, Refusal)>,
}

impl Uploads {
    /// `head` is not signed yet.
    pub fn of(head: &Request, data: &[u8]) -> Self {
        let mut uploads = Self::default();
        let hashed = with_body(head.clone().header("x-amz-content-sha256", &hex_sha256(data)), data);
        uploads.add_hashed("signed hash", hashed.clone().sign());
        uploads.add_hashed("presigned hash", hashed.presign(600));
        for kind in [SIGNED, SIGNED_TRAILER, UNSIGNED_TRAILER] {
            uploads.add_chunked(kind, &Upload::of(head.clone(), kind, data, CHUNK));
        }
        uploads
    }

    fn add_hashed(&mut self, form: &str, request: Request) {
        let mut changed = request.clone();
        *changed.body.last_mut().unwrap() ^= 1;
        self.damaged.push((format!("{form}, last byte"), changed, HASH));

        let mut truncated = request.clone();
        truncated.body.pop();
        self.damaged.push((format!("{form}, truncated"), truncated, HASH));

        self.intact.push((form.to_owned(), request));
    }

    fn add_chunked(&mut self, kind: &str, upload: &Upload) {
        let mut add = |damage: &str, expected: Refusal, change: &dyn Fn(&mut Upload)| {
            let mut upload = upload.clone();
            change(&mut upload);
            self.damaged.push((format!("{kind}, {damage}"), upload.request(), expected));
        };
        let final_chunk = upload.chunks.len() - 1;
        let is_signed = kind != UNSIGNED_TRAILER;

        add("data", if is_signed { MISMATCH } else { DIGEST }, &|upload| upload.chunks[final_chunk - 1].0[0] ^= 1);
        add("truncated in the data", INCOMPLETE, &|upload| {
            let mut frames = upload.request().body;
            frames.truncate(frames.len() - 500);
            upload.raw = Some(frames);
        });
        add("truncated after the data", if kind == SIGNED { INCOMPLETE } else { TRAILER }, &|upload| {
            upload.chunks.pop();
            upload.trailer.clear();
            upload.trailer_signature = None;
        });
        if is_signed {
            add("chunk signature", MISMATCH, &|upload| spoil(&mut upload.chunks[final_chunk - 1].1));
            add("final signature", MISMATCH, &|upload| spoil(&mut upload.chunks[final_chunk].1));
        }
        if kind == SIGNED_TRAILER {
            add("trailer signature", MISMATCH, &|upload| spoil(&mut upload.trailer_signature));
        }

        self.intact.push((kind.to_owned(), upload.request()));
    }
}

fn with_body(request: Request, body: &[u8]) -> Request {
    Request { body: body.to_vec(), ..request }
}

fn data(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

fn put(stand: &Stand, target: &str) -> Request {
    Request::new("PUT", target, &stand.host())
}

async fn ask(stand: &Stand, method: &str, target: &str) -> Response {
    stand.send(&Request::new(method, target, &stand.host()).sign()).await
}

fn outcome(response: &Response) -> (u16, String) {
    (response.status, response.code())
}

/// Sends uploads for `/bucket/key`, of which only the intact ones may store `data`.
async fn check_objects(stand: &Stand, uploads: Uploads, data: &[u8], send: impl AsyncFn(&Request) -> Response) {
    for (name, request, (status, code)) in uploads.damaged {
        assert_eq!(outcome(&send(&request).await), (status, code.to_owned()), "{name}, {} bytes", data.len());
        assert_eq!(ask(stand, "GET", "/bucket/key").await.status, 404, "{name}");
    }
    for (name, request) in uploads.intact {
        let response = send(&request).await;
        assert_eq!(response.status, 200, "{name}: {}", response.text());
        assert!(ask(stand, "GET", "/bucket/key").await.body == data, "{name}");
        assert_eq!(ask(stand, "DELETE", "/bucket/key").await.status, 204);
    }
}

async fn check_every_form(stand: &Stand, head: &Request) {
    for data in LENGTHS.map(data) {
        check_objects(stand, Uploads::of(head, &data), &data, async |request| stand.send(request).await).await;
    }
}

#[tokio::test]
async fn only_an_intact_body_becomes_an_object() {
    let stand = Stand::start().await;
    check_every_form(&stand, &put(&stand, "/bucket/key")).await;
}

#[tokio::test]
async fn only_an_intact_body_becomes_an_object_in_a_second_pass() {
    let stand = Stand::start().await;
    check_every_form(&stand, &put(&stand, "/bucket/key").header("content-disposition", "größe")).await;
}

#[tokio::test]
async fn only_an_intact_body_becomes_an_encrypted_object() {
    let keys = KeyRing::parse(&format!("test:{}", KeyRing::draw_key(&OsRandom))).unwrap();
    let stand = Stand::adjusted(config(Limits::default()), |settings| settings.s3.keys = Some(Arc::new(keys))).await;
    check_every_form(&stand, &put(&stand, "/bucket/key").header("x-amz-server-side-encryption", "AES256")).await;
}

#[tokio::test]
async fn only_an_intact_body_becomes_an_object_over_http2() {
    let stand = Stand::start().await;
    let stream = Seams::real().net.connect(&stand.host()).await.unwrap();
    let (sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);

    let send = async |request: &Request| {
        let mut builder = http::Request::put(format!("http://{}{}", stand.host(), request.target));
        for (name, value) in &request.headers {
            builder = builder.header(name, value);
        }
        let request = builder.body(Full::new(Bytes::from(request.body.clone()))).unwrap();
        let (head, body) = sender.clone().send_request(request).await.unwrap().into_parts();
        let body = body.collect().await.unwrap().to_bytes().to_vec();
        Response { status: head.status.as_u16(), headers: Vec::new(), body }
    };
    let data = data(100_000);
    check_objects(&stand, Uploads::of(&put(&stand, "/bucket/key"), &data), &data, send).await;
}

#[tokio::test]
async fn only_an_intact_body_becomes_a_part() {
    let stand = Stand::start().await;
    for data in LENGTHS.map(data) {
        let id = ask(&stand, "POST", "/bucket/key?uploads").await.element("UploadId").unwrap();
        let stored_len = async || ask(&stand, "GET", &format!("/bucket/key?uploadId={id}")).await.element("Size");
        let uploads = Uploads::of(&put(&stand, &format!("/bucket/key?partNumber=1&uploadId={id}")), &data);

        for (name, request, (status, code)) in uploads.damaged {
            assert_eq!(outcome(&stand.send(&request).await), (status, code.to_owned()), "{name}");
            assert_eq!(stored_len().await, None, "{name}");
        }

        let etag = format!("\"{}\"", hex::encode(md5::Md5::digest(&data)));
        for (name, request) in uploads.intact {
            let response = stand.send(&request).await;
            assert_eq!(response.header("etag"), Some(etag.as_str()), "{name}: {}", response.text());
            assert_eq!(stored_len().await, Some(data.len().to_string()), "{name}");
        }
    }
}

#[tokio::test]
async fn an_empty_body_is_verified_too() {
    let stand = Stand::start().await;
    let head = put(&stand, "/bucket/key");
    let mut uploads = Uploads::default();

    let hashed = |hash: &str| head.clone().header("x-amz-content-sha256", hash).presign(600);
    uploads.intact.push(("hash".to_owned(), hashed(&hex_sha256(b""))));
    uploads.damaged.push(("hash".to_owned(), hashed(&hex_sha256(b"other")), HASH));
    uploads.damaged.push(("hash in base64".to_owned(), hashed(&STANDARD.encode([0_u8; 32])), HASH));
    for kind in [SIGNED, SIGNED_TRAILER, UNSIGNED_TRAILER] {
        let mut upload = Upload::of(head.clone(), kind, b"", CHUNK);
        uploads.intact.push((kind.to_owned(), upload.request()));
        if kind != UNSIGNED_TRAILER {
            spoil(&mut upload.chunks[0].1);
            uploads.damaged.push((kind.to_owned(), upload.request(), MISMATCH));
        }
    }

    check_objects(&stand, uploads, b"", async |request| stand.send(request).await).await;
}

#[tokio::test]
async fn an_anonymous_body_is_verified_too_and_cannot_have_signed_chunks() {
    let stand = Stand::start().await;
    let policy = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:PutObject",
        "Resource":"arn:aws:s3:::bucket/*"}}"#;
    let response = stand.send(&put(&stand, "/bucket?policy").body(policy).sign()).await;
    assert_eq!(response.status, 204, "{}", response.text());

    let head = put(&stand, "/bucket/key");
    let data = data(1000);
    let mut uploads = Uploads::default();
    uploads.add_hashed("hash", with_body(head.clone().header("x-amz-content-sha256", &hex_sha256(&data)), &data));
    uploads.add_chunked(UNSIGNED_TRAILER, &Upload::of(head.clone(), UNSIGNED_TRAILER, &data, CHUNK));
    uploads.damaged.push((SIGNED.to_owned(), Upload::of(head, SIGNED, &data, CHUNK).request(), MISMATCH));

    let send = async |request: &Request| {
        let mut anonymous = request.clone();
        anonymous.drop("authorization");
        stand.send(&anonymous).await
    };
    check_objects(&stand, uploads, &data, send).await;
}

struct NoPendingBuckets;

#[async_trait::async_trait]
impl PendingBuckets for NoPendingBuckets {
    async fn create(&self, _: Option<&str>) {}
}

#[tokio::test]
async fn no_file_of_an_archive_is_stored_before_it_is_verified() {
    let minio = MinioDefaults { origins: Vec::new(), pending: Arc::new(NoPendingBuckets) };
    let stand = Stand::with(GatewayConfig { minio: Some(minio), ..config(Limits::default()) }).await;
    stand.gateway.started();

    // The first file is complete long before the archive, which is a single chunk.
    let mut builder = tar::Builder::new(Vec::new());
    for (name, len) in [("first", 100_000), ("second", 1 << 20)] {
        let mut header = tar::Header::new_ustar();
        header.set_size(len as u64);
        builder.append_data(&mut header, name, &data(len)[..]).unwrap();
    }
    let archive = builder.into_inner().unwrap();

    let head = put(&stand, "/bucket/archive").header("x-amz-meta-snowball-auto-extract", "true");
    let hashed = |hash: &str| with_body(head.clone().header("x-amz-content-sha256", hash), &archive).presign(600);
    let forms = [
        (Upload::of(head.clone(), SIGNED, &archive, archive.len()).request(), MISMATCH),
        (hashed(&hex_sha256(&archive)), HASH),
        (hashed(&STANDARD.encode(Sha256::digest(&archive))), HASH),
    ];

    for (mut request, (status, code)) in forms.clone() {
        request.body[50_000] ^= 1;
        assert_eq!(outcome(&stand.send(&request).await), (status, code.to_owned()));
        assert_eq!(stand.node.keys().await, Vec::<String>::new());
    }
    for (request, _) in forms {
        let response = stand.send(&request).await;
        assert_eq!(response.status, 200, "{}", response.text());
        assert!(stand.node.stored("first").await == data(100_000));
    }
}
