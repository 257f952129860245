//! A hostile little server before a real store: it holds requests up, answers in its place, or spoils its answers.

use std::error::Error;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// What only the listings of the background copy have.
pub const COPY: &str = "max-keys=251";

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trick {
    /// It waits until the rules are others.
    Hold,
    /// This status and body.
    Say(u16, &'static str),
    /// The connection ends without an answer.
    HangUp,
    /// The last byte of an object is another.
    Flip,
}

/// A trick for requests that have this text in `METHOD TARGET RANGE`.
type Rules = Vec<(&'static str, Trick)>;

pub struct Front {
    pub endpoint: String,
    shared: Arc<Shared>,
    _server: JoinSet<()>,
}

struct Shared {
    store: String,
    client: Client<HttpConnector, Full<Bytes>>,
    rules: watch::Sender<Rules>,
    seen: Mutex<Vec<String>>,
}

impl Front {
    /// At first it holds the background copy up.
    pub async fn before(store: &str) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let (client, rules) =
            (Client::builder(TokioExecutor::new()).build_http(), watch::Sender::new(vec![(COPY, Trick::Hold)]));
        let shared = Arc::new(Shared { store: store.to_owned(), client, rules, seen: Mutex::default() });
        let (mut server, serving) = (JoinSet::new(), shared.clone());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let shared = serving.clone();
                let service = service_fn(move |request| answer(shared.clone(), request));
                connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self { endpoint, shared, _server: server })
    }

    /// From now on the first of these rules that fits counts.
    pub fn play(&self, rules: &[(&'static str, Trick)]) {
        self.shared.rules.send_replace(rules.to_vec());
    }

    /// How many requests had this text.
    pub fn seen(&self, text: &str) -> usize {
        self.shared.seen.lock().iter().filter(|line| line.contains(text)).count()
    }

    /// Until one has.
    pub async fn sees(&self, text: &str) -> super::Test {
        let probe = async || if self.seen(text) > 0 { Ok(()) } else { Err("not yet".to_owned()) };
        Ok(holdfast_tests::wait::until(text, super::WITHIN, probe).await?)
    }
}

async fn answer(
    shared: Arc<Shared>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Box<dyn Error + Send + Sync>> {
    let (mut head, body) = request.into_parts();
    let range = head.headers.get("range").and_then(|range| range.to_str().ok()).unwrap_or_default();
    let line = format!("{} {} {range}", head.method, head.uri);
    let body = body.collect().await?.to_bytes();
    shared.seen.lock().push(line.clone());
    let trick = |rules: &Rules| rules.iter().find(|(text, _)| line.contains(text)).map(|(_, trick)| *trick);
    let trick = trick(&*shared.rules.subscribe().wait_for(|rules| trick(rules) != Some(Trick::Hold)).await?);
    match trick {
        Some(Trick::Say(status, body)) => return Ok(Response::builder().status(status).body(body.into())?),
        Some(Trick::HangUp) => return Err("hung up".into()),
        Some(Trick::Hold | Trick::Flip) | None => {}
    }
    head.uri = format!("{}{}", shared.store, head.uri).parse()?;
    let (head, body) = shared.client.request(Request::from_parts(head, Full::new(body))).await?.into_parts();
    let mut body = body.collect().await?.to_bytes().to_vec();
    if let (Some(Trick::Flip), Some(last), true) = (trick, body.last_mut(), head.headers.contains_key("etag")) {
        *last ^= 1;
    }
    Ok(Response::from_parts(head, body.into()))
}
