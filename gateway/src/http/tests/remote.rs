//! What clients see of a bucket in a misbehaving remote store: never a truncated object or listing with a 200, and
//! never a 404 for an object that may exist.

use std::time::Duration;

use holdfast_gateway_store::cache::BodyCache;
use holdfast_gateway_store::remote::{PlainNets, RemoteShared};
use holdfast_test_node::TestNode;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::remote::{self, Remote};
use holdfast_wire::seam::OsRandom;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use super::forged::payloads::Uploads;
use super::*;
use crate::assembly::{GatewaySettings, assemble};

/// How the remote store handles a request.
#[derive(Clone)]
enum Act {
    /// Sends this response and closes the connection.
    Say(String),
    /// Reads the request and never responds.
    Stall,
    /// Closes the connection.
    Hang,
}

type Script = Arc<Mutex<Box<dyn FnMut(&str) -> Act + Send>>>;

/// A scripted remote store.
struct Hostile {
    address: String,
    script: Script,
    /// The head of each request, with the part of its body that arrived.
    asked: Arc<Mutex<Vec<String>>>,
    _tasks: JoinSet<()>,
}

impl Hostile {
    async fn start() -> Self {
        let listener = Seams::real().net.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let script: Script = Arc::new(Mutex::new(Box::new(|_| Act::Hang)));
        let asked: Arc<Mutex<Vec<String>>> = Arc::default();
        let (does, hears) = (script.clone(), asked.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, does.clone(), hears.clone()));
            }
        });
        Self { address, script, asked, _tasks: tasks }
    }

    fn does(&self, script: impl FnMut(&str) -> Act + Send + 'static) {
        *self.script.lock() = Box::new(script);
        self.asked.lock().clear();
    }

    fn says(&self, answer: &str) {
        let answer = answer.to_owned();
        self.does(move |_| Act::Say(answer.clone()));
    }
}

async fn serve(mut stream: Box<dyn holdfast_wire::seam::Connection>, script: Script, asked: Arc<Mutex<Vec<String>>>) {
    let mut bytes = Vec::new();
    let mut chunk = vec![0; 64 << 10];
    let head = loop {
        if let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") {
            break end + 4;
        }
        match stream.read(&mut chunk).await {
            Ok(count) if count > 0 => bytes.extend_from_slice(&chunk[..count]),
            _ => return,
        }
    };
    let text = String::from_utf8_lossy(&bytes[..head]).into_owned();
    if text.contains("expect: 100-continue") {
        let _ = stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await;
    }
    let length = text.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    while bytes.len() < head + length.unwrap_or(0) {
        match stream.read(&mut chunk).await {
            Ok(count) if count > 0 => bytes.extend_from_slice(&chunk[..count]),
            _ => {
                asked.lock().push(format!("{text}CUT OFF"));
                return;
            }
        }
    }
    asked.lock().push(String::from_utf8_lossy(&bytes).into_owned());
    let act = (script.lock())(&text);
    match act {
        Act::Say(answer) => {
            let _ = stream.write_all(answer.as_bytes()).await;
            let _ = stream.shutdown().await;
        }
        Act::Stall => std::future::pending().await,
        Act::Hang => {}
    }
}

/// A gateway whose one bucket is in a hostile store.
struct Stand {
    gateway: Gateway,
    there: Hostile,
    node: TestNode,
}

impl Stand {
    async fn start() -> Self {
        let (seams, there) = (Seams::real(), Hostile::start().await);
        let endpoint = format!("http://{}", there.address);
        let mut settings = GatewaySettings::new(config(Limits::default()), &seams);
        let seal = Seal::new(&settings.secret, remote::KEYS);
        let sealed = seal.seal(&OsRandom, &Remote::context("old", &endpoint), b"theirs");
        let (region, access_key) = ("us-east-1".to_owned(), "THEIRKEY".to_owned());
        let remote = Remote { endpoint, region, access_key, sealed, settings: Default::default() };
        let node = TestNode::start().await;
        node.set_remote("old", remote).await;
        node.make_bucket_remote("old", "theirs").await;
        let nets = Arc::new(PlainNets(seams.net.clone()));
        let remotes = RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), Limits::default());
        settings.remotes = Arc::new(remotes.with_read_timeout(Duration::from_millis(500)));
        settings.cache = Some(Arc::new(BodyCache::new(Some(32 << 20), Vec::new(), None, seams.random.clone())));
        let gateway = assemble(settings, node.router(), seams).await.unwrap().server;
        Self { gateway, there, node }
    }

    fn request(&self, method: &str, target: &str) -> Request {
        Request::new(method, target, &self.gateway.local_addr().to_string())
    }

    /// `None` if the connection was interrupted before the response was complete.
    async fn send(&self, request: Request) -> Option<Response> {
        let mut connection = Connection::open(&self.gateway.local_addr().to_string()).await;
        let request = request.sign();
        let _ = connection.try_write(&request.bytes()).await;
        connection.response(request.method == "HEAD").await
    }

    async fn ask(&self, method: &str, target: &str, body: &str) -> (u16, String) {
        let answer = self.send(self.request(method, target).body(body)).await.expect("an answer");
        (answer.status, answer.code())
    }
}

fn answer(status: &str, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

fn error(status: &str, code: &str) -> String {
    answer(status, &[], &format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>secret</Message></Error>"))
}

const AWAY: (u16, &str) = (503, "ServiceUnavailable");

#[tokio::test]
async fn what_no_s3_would_say_is_a_503_and_what_it_says_is_passed_on() {
    let stand = Stand::start().await;
    let page = "<html><body>Welcome to the hotel</body></html>";
    let cut = "<ListBucketResult><Name>theirs</Name><Contents><Key>a</Key>";
    let within = "<?xml version=\"1.0\"?><Error><Code>InternalError</Code></Error>";
    let (get, list) = (("GET", "/bucket/key", ""), ("GET", "/bucket?list-type=2", ""));
    let complete = (
        "POST",
        "/bucket/key?uploadId=u",
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag></Part></CompleteMultipartUpload>",
    );
    let cases = [
        (get, answer("200 OK", &["content-type: text/html"], page), AWAY),
        (list, answer("200 OK", &["content-type: text/html"], page), AWAY),
        (list, answer("200 OK", &[], cut), AWAY),
        (list, answer("200 OK", &[], ""), AWAY),
        (get, answer("302 Found", &["location: http://127.0.0.1:1/"], ""), AWAY),
        (get, answer("404 Not Found", &[], page), AWAY),
        (get, answer("502 Bad Gateway", &[], page), AWAY),
        (get, error("503 Service Unavailable", "SlowDown"), AWAY),
        (get, error("403 Forbidden", "InvalidAccessKeyId"), AWAY),
        (get, error("403 Forbidden", "RequestTimeTooSkewed"), AWAY),
        (get, "HTTP/1.1 200 OK\r\netag: \"e\"\r\n\r\nendless".to_owned(), AWAY),
        (get, "nonsense\r\n\r\n".to_owned(), AWAY),
        (complete, answer("200 OK", &[], within), AWAY),
        (("PUT", "/bucket/key", "hello"), answer("200 OK", &["etag: \"00000000000000000000000000000000\""], ""), AWAY),
        (get, error("404 Not Found", "NoSuchKey"), (404, "NoSuchKey")),
        (get, error("412 Precondition Failed", "PreconditionFailed"), (412, "PreconditionFailed")),
        (get, error("403 Forbidden", "AccessDenied"), (403, "AccessDenied")),
        (("PUT", "/bucket/key", "hello"), error("403 Forbidden", "QuotaExceeded"), (403, "QuotaExceeded")),
        (("GET", "/bucket/key?acl", ""), String::new(), (501, "NotImplemented")),
        (("GET", "/bucket/a/../b", ""), String::new(), (400, "InvalidArgument")),
    ];
    for ((method, target, body), says, expected) in cases {
        // Interleave a success, because five consecutive failures open the circuit breaker.
        stand.there.says(&answer("204 No Content", &[], ""));
        assert_eq!(stand.ask("DELETE", "/bucket/key", "").await.0, 204);
        stand.there.says(&says);
        let (status, code) = stand.ask(method, target, body).await;
        assert_eq!((status, code.as_str()), expected, "{method} {target}: {says}");
    }
    assert_eq!(stand.node.writes(), 0, "nothing is written to the local cluster");
}

#[tokio::test]
async fn a_store_that_is_gone_or_silent_is_a_503_and_left_alone() {
    let stand = Stand::start().await;
    stand.there.does(|_| Act::Stall);
    let code = |(status, code): (u16, String)| (status, code);
    let away = (503, "ServiceUnavailable".to_owned());
    assert_eq!(code(stand.ask("GET", "/bucket/key", "").await), away);
    assert_eq!(stand.there.asked.lock().len(), 1, "what was slow once is not asked again at once");
    stand.there.does(|_| Act::Hang);
    assert_eq!(code(stand.ask("GET", "/bucket/key", "").await), away);
    assert_eq!(stand.there.asked.lock().len(), 3, "a read is tried three times");
    assert_eq!(code(stand.ask("PUT", "/bucket/key", "x").await), away);
    assert_eq!(stand.there.asked.lock().len(), 4, "a write once: it may have happened");
    assert_eq!(code(stand.ask("GET", "/bucket/key", "").await), away);
    assert_eq!(stand.there.asked.lock().len(), 4, "it is left alone");
}

#[tokio::test]
async fn an_object_that_breaks_off_goes_on_or_breaks_the_connection() {
    let stand = Stand::start().await;
    let whole = "0123456789";
    let begins = format!("HTTP/1.1 200 OK\r\netag: \"e\"\r\ncontent-length: 10\r\n\r\n{}", &whole[..4]);
    let first = begins.clone();
    stand.there.does(move |head| {
        let Some(range) = head.lines().find(|line| line.starts_with("range: ")) else { return Act::Say(first.clone()) };
        assert_eq!(range, "range: bytes=4-9");
        assert!(head.contains("if-match: \"e\""), "{head}");
        Act::Say(answer("206 Partial Content", &["etag: \"e\"", "content-range: bytes 4-9/10"], &whole[4..]))
    });
    let answered = stand.send(stand.request("GET", "/bucket/key")).await.expect("it went on");
    assert_eq!((answered.status, answered.text().as_str()), (200, whole));

    let (first, other) =
        (begins.clone(), answer("206 Partial Content", &["etag: \"f\"", "content-range: bytes 4-9/10"], &whole[4..]));
    stand.there.does(move |head| Act::Say(if head.contains("range: ") { other.clone() } else { first.clone() }));
    assert!(stand.send(stand.request("GET", "/bucket/key")).await.is_none(), "the rest of another object");
    stand.there.says(&begins);
    assert!(stand.send(stand.request("GET", "/bucket/key")).await.is_none(), "a short object");
}

#[tokio::test]
async fn a_404_without_a_word_counts_only_if_the_bucket_answers() {
    let stand = Stand::start().await;
    stand.there.says(&answer("404 Not Found", &[], ""));
    let head = |stand: &Stand| stand.request("HEAD", "/bucket/key");
    assert_eq!(stand.send(head(&stand)).await.unwrap().status, 503, "any server says that");
    stand.there.does(|head| match head.starts_with("HEAD") {
        true => Act::Say(answer("404 Not Found", &[], "")),
        false => Act::Say(error("404 Not Found", "NoSuchKey")),
    });
    assert_eq!(stand.send(head(&stand)).await.unwrap().status, 404);
    assert_eq!(stand.there.asked.lock().len(), 2, "it was asked what it meant");
    assert_eq!(stand.send(head(&stand)).await.unwrap().status, 404);
    assert_eq!(stand.there.asked.lock().len(), 3, "the bucket has answered a moment ago");
}

#[tokio::test]
async fn a_body_that_is_not_what_the_client_says_never_becomes_whole() {
    let stand = Stand::start().await;
    stand.there.says(&answer("200 OK", &["etag: \"x\""], ""));
    for length in [5, 300_000] {
        let request = stand.request("PUT", "/bucket/key").header("x-amz-checksum-crc32", "AAAAAA==");
        let answered = stand.send(request.body(&"x".repeat(length))).await.unwrap();
        assert_eq!((answered.status, answered.code().as_str()), (400, "BadDigest"), "{length}");
        let whole = |asked: &String| !asked.ends_with("CUT OFF");
        assert!(!stand.there.asked.lock().iter().any(whole), "{length}");
    }
    let answered = stand.send(stand.request("PUT", "/bucket/key").body(&"x".repeat(300_000))).await.unwrap();
    assert_eq!(answered.status, 200);
    assert!(stand.there.asked.lock().last().unwrap().ends_with("xxx"));
}

#[tokio::test]
async fn a_body_with_a_wrong_hash_or_signature_never_becomes_whole() {
    let stand = Stand::start().await;
    let send = async |request: &Request| {
        let mut connection = Connection::open(&stand.gateway.local_addr().to_string()).await;
        connection.write(&request.bytes()).await;
        connection.response(false).await.expect("an answer")
    };
    let whole = || stand.there.asked.lock().iter().filter(|asked| !asked.ends_with("CUT OFF")).count();

    for length in [1000, 300_000] {
        stand.there.says(&answer("200 OK", &["etag: \"x\""], ""));
        let data = "x".repeat(length);
        let uploads = Uploads::of(&stand.request("PUT", "/bucket/key"), data.as_bytes());

        for (name, request, refusal) in uploads.damaged {
            let answered = send(&request).await;
            assert_eq!((answered.status, answered.code().as_str()), refusal, "{name}, {length}");
            assert_eq!(whole(), 0, "{name}, {length}");
        }
        for (name, request) in uploads.intact {
            assert_eq!(send(&request).await.status, 200, "{name}, {length}");
        }
        assert_eq!(stand.there.asked.lock().iter().filter(|asked| asked.contains(&data)).count(), 5, "{length}");
    }
}

#[tokio::test]
async fn what_goes_there_is_signed_with_our_key_and_named_as_there() {
    let stand = Stand::start().await;
    stand.there.says(&answer(
        "200 OK",
        &["etag: \"e\"", "x-amz-version-id: v7", "set-cookie: c", "server: theirs"],
        "hello",
    ));
    let request = stand.request("GET", "/bucket/a%20b?versionId=v7").header("x-amz-checksum-mode", "ENABLED");
    let answered = stand.send(request).await.unwrap();
    assert_eq!((answered.status, answered.text().as_str()), (200, "hello"));
    assert_eq!(answered.header("x-amz-version-id"), Some("v7"));
    assert_eq!((answered.header("set-cookie"), answered.header("server")), (None, None));
    let asked = stand.there.asked.lock()[0].clone();
    assert!(asked.starts_with("GET /theirs/a%20b?versionId=v7 HTTP/1.1\r\n"), "{asked}");
    assert!(asked.contains("Credential=THEIRKEY/") && !asked.contains(ACCESS_KEY), "{asked}");
    assert!(asked.contains("x-amz-checksum-mode: ENABLED"), "{asked}");
}

#[tokio::test]
async fn bytes_may_be_cached_but_the_store_says_what_an_object_is() {
    let stand = Stand::start().await;
    let has = |etag: &'static str, note: &'static str, body: String| {
        let headers =
            [format!("etag: {etag}"), format!("x-amz-meta-note: {note}"), "x-amz-version-id: null".to_owned()];
        let whole = answer("200 OK", &headers.each_ref().map(String::as_str), &body);
        let head = whole.strip_suffix(&body).unwrap().to_owned();
        let part = format!("content-range: bytes 100000-{}/{}", body.len() - 1, body.len());
        let part = answer("206 Partial Content", &[&headers[0], &headers[1], &headers[2], &part], &body[100_000..]);
        stand.there.does(move |asked| match (asked.starts_with("HEAD"), asked.contains("range: bytes=100000-")) {
            (true, false) => Act::Say(head.clone()),
            (true, true) => Act::Say(part.split_inclusive("\r\n\r\n").next().unwrap().to_owned()),
            (false, true) => Act::Say(part.clone()),
            (false, false) => Act::Say(whole.clone()),
        });
    };
    let get = async |range: Option<&str>| {
        let mut request = stand.request("GET", "/bucket/key");
        if let Some(range) = range {
            request = request.header("range", range);
        }
        let answer = stand.send(request).await.expect("an answer");
        let asked: Vec<_> = stand.there.asked.lock().drain(..).map(|asked| asked[..4].trim().to_owned()).collect();
        (answer.text(), answer.header("x-amz-meta-note").unwrap_or_default().to_owned(), asked.join(" "))
    };
    let (one, two) = ("1".repeat(200_000), "2".repeat(200_000));
    has("\"a\"", "first", one.clone());
    assert!(get(None).await == (one.clone(), "first".to_owned(), "GET".to_owned()));
    assert!(get(None).await == (one.clone(), "first".to_owned(), "HEAD".to_owned()), "bytes are here");
    has("\"a\"", "second", one.clone());
    assert!(get(None).await == (one.clone(), "second".to_owned(), "HEAD".to_owned()), "what else has changed is seen");
    let part = get(Some("bytes=100000-")).await;
    assert!(part == (one[100_000..].to_owned(), "second".to_owned(), "HEAD".to_owned()), "{}", part.2);
    has("\"b\"", "third", two.clone());
    assert!(get(None).await == (two.clone(), "third".to_owned(), "HEAD GET".to_owned()), "it was replaced");
    stand.there.does(|head| match head.starts_with("HEAD") {
        true => Act::Say(answer("404 Not Found", &[], "")),
        false => Act::Say(error("404 Not Found", "NoSuchKey")),
    });
    assert_eq!(stand.ask("GET", "/bucket/key", "").await, (404, "NoSuchKey".to_owned()));
    has("W/\"c\"", "weak", one.clone());
    for _ in 0..3 {
        let (body, _, asked) = get(None).await;
        assert!(body == one && asked.ends_with("GET"), "a weak ETag says nothing of bytes: {asked}");
    }
}

#[tokio::test]
async fn a_remote_gets_enumerated_values_only_as_s3_spells_them() {
    let stand = Stand::start().await;
    stand.there.says(&answer("200 OK", &["etag: \"e\""], "hello"));
    for (name, value) in [("x-amz-storage-class", "glacier"), ("x-amz-server-side-encryption", "aes256")] {
        let refused = stand.send(stand.request("PUT", "/bucket/key").header(name, value).body("x")).await.unwrap();
        assert_eq!((refused.status, refused.code().as_str()), (400, "InvalidArgument"), "{name}");
    }
    assert!(stand.there.asked.lock().is_empty());

    let read = stand.request("GET", "/bucket/key").header("x-amz-checksum-mode", "enabled");
    assert_eq!(stand.send(read).await.unwrap().status, 200);
    let asked = stand.there.asked.lock()[0].clone();
    assert!(asked.contains("x-amz-checksum-mode: ENABLED"), "{asked}");
}

#[tokio::test]
async fn a_condition_at_the_start_of_an_upload_is_not_left_to_the_remote() {
    let stand = Stand::start().await;
    let create = stand.request("POST", "/bucket/key?uploads=").header("if-none-match", "*");
    assert_eq!(stand.send(create).await.unwrap().status, 501);
    assert!(stand.there.asked.lock().is_empty());
}
