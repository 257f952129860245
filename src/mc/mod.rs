//! The part of MinIO's admin API that init scripts use through `mc admin`: users, policies, service accounts, their
//! LDAP forms, usage and the targets of `mc replicate`.
//!
//! ```text
//! S3 port ─▶ route: offered? ─▶ root signature ─▶ body: size, hash ─▶ users, policies, accounts ─▶ crate::resource
//!            (else 501)                                                (encryption, document)
//! ```
//! The root key gains no permission by this, because it already manages all identities in the console.

mod accounts;
mod advice;
mod audit;
mod call;
mod document;
mod encryption;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod ldap;
mod managed;
mod policies;
mod replication;
mod route;
mod usage;
mod users;

use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway::auth::keyring::CONFIRM_INTERVAL;
use holdfast_gateway::auth::{Keyring, root_signature};
use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::front::{BodyError, Client, Sender};
use holdfast_gateway::http::{MetricsVersion, MinioAdmin};
use holdfast_gateway_protocol::document_limits::MC_ADMIN_BYTES;
use holdfast_gateway_protocol::refusal::GuardRefusal;
use http::{Method, Request, Response};
use hyper::body::Incoming;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use self::audit::AuditedCall;
use self::call::Call;
use self::encryption::BodyCipher;
use self::error::McError;
use self::route::Operation;
use crate::admin::Admin;

/// Serves `mc admin`.
pub struct McAdmin {
    admin: Admin,
    keyring: Arc<Keyring>,
    cipher: BodyCipher,
    /// Whether the client's next request may reach another gateway.
    has_other_gateways: bool,
    version: &'static str,
    started: Instant,
}

impl McAdmin {
    pub fn new(admin: Admin, keyring: Arc<Keyring>, has_other_gateways: bool, version: &'static str) -> Self {
        let cipher = BodyCipher::new(keyring.root().secret_key().clone(), admin.seams.random.clone());
        Self { admin, keyring, cipher, has_other_gateways, version, started: Instant::now() }
    }

    async fn serve(
        &self,
        client: &Client,
        request: Request<Option<Incoming>>,
        request_id: &str,
    ) -> Result<Response<Bytes>, McError> {
        let (parts, body) = request.into_parts();
        let (operation, command) = Operation::of(&parts.method, parts.uri.path())?;
        let hash = root_signature::verify(&parts, self.keyring.root(), self.keyring.now_ms())?;
        let mut audited = AuditedCall::new(Call::new(self, &parts, request_id), command, client.origin.address);
        let outcome = async {
            audited.call.body = read(client, body, hash).await?;
            operation.run(&mut audited.call).await
        };
        let outcome = outcome.await;
        audited.finish(&outcome);
        let is_about_target = matches!(operation, Operation::SetTarget | Operation::RemoveTarget);
        if parts.method != Method::GET && outcome.is_ok() && !is_about_target {
            self.take_effect().await;
        }
        let root = CallerIdentity::Root { access_key: self.keyring.root().access_key().into() };
        let mut response = outcome.unwrap_or_else(|error| error.response());
        // The access log takes the caller from here.
        response.extensions_mut().insert(root);
        Ok(response)
    }

    /// Waits until the gateways know of a change, because scripts use a new permission in their next line.
    async fn take_effect(&self) {
        self.keyring.refresh().await;
        if self.has_other_gateways {
            sleep(2 * CONFIRM_INTERVAL).await;
        }
    }
}

#[async_trait::async_trait]
impl MinioAdmin for McAdmin {
    async fn answer(&self, client: &Client, request: Request<Option<Incoming>>, request_id: &str) -> Response<Bytes> {
        self.serve(client, request, request_id).await.unwrap_or_else(|error| error.response())
    }

    async fn replication_metrics(
        &self,
        bucket: &str,
        version: MetricsVersion,
    ) -> Result<Response<Bytes>, GuardRefusal> {
        replication::metrics(&self.admin, bucket, version).await
    }
}

/// Reads a body, which must have the SHA-256 that was signed.
async fn read(client: &Client, mut body: Option<Incoming>, hash: [u8; 32]) -> Result<Bytes, McError> {
    let body =
        client.document(&mut body, MC_ADMIN_BYTES, Sender::Authenticated).await.map_err(|error| match error {
            BodyError::TooLarge(max) => McError::TooLarge(max),
            BodyError::Busy => McError::Busy,
            BodyError::TooSlow | BodyError::Broken(_) => McError::Incomplete,
        })?;
    if Sha256::digest(&body)[..] == hash { Ok(body) } else { Err(McError::BodyHash) }
}
