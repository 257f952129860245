//! A small Vault on the in-memory network. Its statuses and messages are those of the real server.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_wire::seam::Listener;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub const TOKEN_TTL: Duration = Duration::from_secs(60);
pub const TOKEN_MAX_TTL: Duration = Duration::from_secs(200);

#[derive(Default)]
pub struct FakeKey {
    /// Distinguishes a key from an earlier one with the same name.
    pub material: u32,
    pub rotations: u32,
    pub min_decryption_version: u32,
    pub soft_deleted: bool,
    pub derived: bool,
}

#[derive(Default)]
pub struct FakeVault {
    pub keys: BTreeMap<String, FakeKey>,
    /// When each token was issued, and when it expires.
    pub tokens: BTreeMap<String, (Instant, Instant)>,
    /// The secret ID or JWT that logins must present.
    pub credential: String,
    /// The paths that the policy denies.
    pub denied: BTreeSet<String>,
    /// Whether failed logins have locked the role.
    pub locked: bool,
    pub sealed: bool,
    pub unmounted: bool,
    /// The time between processing a request and responding.
    pub latency: Duration,
    /// The paths of all requests.
    pub requests: Vec<String>,
}

impl FakeVault {
    pub fn issue(&mut self, token: &str) {
        self.tokens.insert(token.to_owned(), (Instant::now(), Instant::now() + TOKEN_TTL));
    }

    pub fn count(&self, prefix: &str) -> usize {
        self.requests.iter().filter(|path| path.starts_with(prefix)).count()
    }

    fn handle(&mut self, path: &str, token: &str, body: &Value) -> (u16, Value) {
        self.requests.push(path.to_owned());
        if self.sealed {
            return error(503, "Vault is sealed");
        }
        match path {
            "auth/approle/login" => return self.log_in(&body["secret_id"]),
            "auth/kubernetes/login" => return self.log_in(&body["jwt"]),
            _ => {}
        }
        let (now, denied) = (Instant::now(), self.denied.contains(path));
        let Some((issued, expires)) = self.tokens.get_mut(token).filter(|lease| now < lease.1 && !denied) else {
            return error(403, "1 error occurred:\n\t* permission denied\n\n");
        };
        match path {
            "auth/token/lookup-self" => {
                let ttl = (*expires - now).as_secs();
                (200, json!({"data": {"ttl": ttl, "creation_ttl": TOKEN_TTL.as_secs(), "renewable": true}}))
            }
            "auth/token/renew-self" => {
                *expires = (now + TOKEN_TTL).min(*issued + TOKEN_MAX_TTL);
                let ttl = (*expires - now).as_secs();
                (200, json!({"auth": {"lease_duration": ttl}}))
            }
            _ if self.unmounted => error(404, &format!("no handler for route {path:?}. route entry not found.")),
            _ => self.transit(path, body),
        }
    }

    fn log_in(&mut self, credential: &Value) -> (u16, Value) {
        if self.locked {
            return error(403, "permission denied");
        }
        if credential.as_str() != Some(self.credential.as_str()) {
            return error(400, &format!("invalid secret_id {credential}"));
        }
        let token = format!("hvs.{}", self.requests.len());
        self.issue(&token);
        (200, json!({"auth": {"client_token": token}}))
    }

    /// A ciphertext is `vault:vVERSION:MATERIAL:SERIAL`, and its plaintext is the serial number in 32 digits.
    fn transit(&self, path: &str, body: &Value) -> (u16, Value) {
        let (operation, name) = path.rsplit_once('/').unwrap();
        let Some(key) = self.keys.get(name) else { return error(400, "encryption key not found") };
        if key.soft_deleted {
            return error(400, "refusing to use soft-deleted key");
        }
        if key.derived && body["context"].is_null() {
            return error(400, "missing 'context' for key derivation");
        }
        if operation == "transit/datakey/plaintext" {
            let (version, serial) = (key.rotations + 1, format!("{:032}", self.requests.len()));
            let (ciphertext, plaintext) =
                (format!("vault:v{version}:{}:{serial}", key.material), STANDARD.encode(serial));
            return (200, json!({"data": {"ciphertext": ciphertext, "key_version": version, "plaintext": plaintext}}));
        }
        assert_eq!(operation, "transit/decrypt");
        let Some(ciphertext) = body["ciphertext"].as_str() else { return error(400, "missing ciphertext to decrypt") };
        let fields: Vec<_> = ciphertext.trim_start_matches("vault:v").split(':').collect();
        let number = |index: usize| fields[index].parse::<u32>().unwrap();
        if number(0) < key.min_decryption_version {
            return error(400, "ciphertext or signature version is disallowed by policy (too old)");
        }
        if number(1) != key.material {
            return error(400, "cipher: message authentication failed");
        }
        (200, json!({"data": {"plaintext": STANDARD.encode(fields[2])}}))
    }
}

fn error(status: u16, message: &str) -> (u16, Value) {
    (status, json!({"errors": [message]}))
}

pub async fn serve(listener: Box<dyn Listener>, vault: Arc<Mutex<FakeVault>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let vault = vault.clone();
        let service = service_fn(move |request: Request<Incoming>| respond(vault.clone(), request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    vault: Arc<Mutex<FakeVault>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body: Value = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap_or_default();
    let token = head.headers.get("x-vault-token").map_or("", |token| token.to_str().unwrap());
    let (status, body) = vault.lock().handle(head.uri.path().trim_start_matches("/v1/"), token, &body);
    let latency = vault.lock().latency;
    if !latency.is_zero() {
        sleep(latency).await;
    }
    Ok(Response::builder().status(status).body(Full::new(Bytes::from(body.to_string()))).unwrap())
}
