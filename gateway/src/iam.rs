//! AWS's IAM API on the S3 port: requests in the [query protocol](crate::query_api) that are signed for the service
//! `iam`. The gateway authenticates, authorizes and audits them, and an [`IamHandler`] carries out the action.
//!
//! ```text
//! guard ─▶ hash_body ─▶ s3s: signature ─▶ form ─▶ permission ─▶ handler ─▶ audit log
//! ```

mod permission;

use std::sync::{Arc, OnceLock};

use holdfast_gateway_protocol::document_limits::IAM_FORM_BYTES;
use holdfast_gateway_protocol::error::custom;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use http_body_util::BodyExt;
use s3s::{Body, S3Error, S3Request, S3Response, S3Result};
use sha2::{Digest, Sha256};

pub use self::permission::{IamPermission, IamResource, IamSubject, has_own_denial};
use crate::audit::INTERRUPTED;
use crate::auth::facts::CallerContext;
use crate::auth::{Keyring, access};
use crate::call::{Call, CallerIdentity, IamNote};
use crate::guard::credentials::IAM_SERVICE;
use crate::query_api::{QueryApi, QueryForm};

/// The header in which s3s expects the hash of the body.
pub const BODY_HASH: &str = "x-amz-content-sha256";
/// The error code for a user, policy or other entity that does not exist.
pub const NO_SUCH_ENTITY: &str = "NoSuchEntity";

/// The parameters that the audit log shows. None of them is secret.
const AUDITED: [&str; 13] = [
    "UserName",
    "GroupName",
    "RoleName",
    "PolicyName",
    "PolicyArn",
    "VersionId",
    "AccessKeyId",
    "Status",
    "NewUserName",
    "NewGroupName",
    "NewPath",
    "MaxSessionDuration",
    "SetAsDefault",
];
/// The maximum number of characters of an error message, which may quote the request.
const MESSAGE_CHARS: usize = 1000;

/// Carries out the actions of the IAM API.
#[async_trait::async_trait]
pub trait IamHandler: Send + Sync + 'static {
    /// Answers a request, after it has [checked](IamPermission::check) the permission against the identities that it
    /// acts on. An action must change nothing if its name says that it [only reads](only_reads).
    async fn answer(
        &self,
        action: &str,
        form: &QueryForm,
        permission: &IamPermission<'_>,
    ) -> Result<IamAnswer, IamError>;
}

/// The result of an action.
#[derive(Default)]
pub struct IamAnswer {
    /// The XML elements of the result.
    pub result: String,
    /// What the audit record must name besides the request's parameters, as `Name=value`.
    pub created: Option<String>,
}

/// An error as IAM reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IamError {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
}

impl From<IamError> for S3Error {
    fn from(IamError { status, code, message }: IamError) -> Self {
        let legal = |c: &char| !c.is_control() && !matches!(c, '\u{fffe}' | '\u{ffff}');
        custom(code, status, message.chars().filter(legal).take(MESSAGE_CHARS).collect::<String>())
    }
}

/// Whether an action needs `admin:Read`. All others, including unknown ones, need `admin:Write`.
pub fn only_reads(action: &str) -> bool {
    action.starts_with("Get") || action.starts_with("List")
}

/// Reads the body, and gives s3s its hash. IAM's clients sign the hash without sending it, and s3s computes it only for
/// STS. A hash that the client has declared is replaced, so a body is never accepted unsigned.
pub async fn hash_body(parts: &mut Parts, body: Body) -> Result<Body, GuardRefusal> {
    // The signature of a presigned URL would not cover the body, where its holder could add parameters.
    if !parts.headers.contains_key(header::AUTHORIZATION) {
        let message = "An IAM request must be signed in the Authorization header. Presigned URLs are not supported.";
        return Err(GuardRefusal::access_denied(message, RefusalCause::Credentials));
    }
    let broken = || {
        let message = "The request body is incomplete.";
        GuardRefusal::new(StatusCode::BAD_REQUEST, "IncompleteBody", message, RefusalCause::BrokenBody)
    };
    // The front has limited the body.
    let bytes = body.collect().await.map_err(|_| broken())?.to_bytes();
    let hash = HeaderValue::try_from(hex::encode(Sha256::digest(&bytes))).map_err(|_| broken())?;
    parts.headers.insert(BODY_HASH, hash);
    Ok(Body::from(bytes))
}

/// Handles IAM requests whose signature has been verified.
pub struct Iam {
    keyring: Arc<Keyring>,
    region: String,
    handler: OnceLock<Box<dyn IamHandler>>,
}

impl Iam {
    pub fn new(keyring: Arc<Keyring>, region: String) -> Self {
        Self { keyring, region, handler: OnceLock::new() }
    }

    /// Only the first call has an effect. Until then, authorized requests get a 503.
    pub fn serve(&self, handler: impl IamHandler) {
        self.handler.get_or_init(|| Box::new(handler));
    }

    pub async fn call(&self, call: &Call, req: S3Request<Body>) -> S3Result<S3Response<Body>> {
        // Only a signature of version 4 names the service and covers the parameters.
        let credentials = req.credentials.as_ref().filter(|_| req.service.as_deref() == Some(IAM_SERVICE));
        let unsigned =
            || custom("AccessDenied", StatusCode::FORBIDDEN, "The request must be signed for the service iam");
        let access_key = &credentials.ok_or_else(unsigned)?.access_key;
        let token = access::token(&req.headers, &req.uri);
        let who = call.identify(self.keyring.admit(call, access_key, token.as_deref()).await?);
        let invalid = |code, message| IamError { status: StatusCode::BAD_REQUEST, code, message };
        let form = QueryForm::read(&call.head, req.input, IAM_FORM_BYTES).await;
        let form = form.map_err(|error| invalid("ValidationError", error.to_string()))?;
        let action = form.value("Action").filter(|action| !action.is_empty());
        let action = action.ok_or_else(|| invalid("MissingAction", "The parameter Action is missing".to_owned()))?;

        let is_change = !only_reads(action);
        let named = AUDITED.iter().filter_map(|name| Some(format!("{name}={}", form.value(name)?)));
        let subject = named.collect::<Vec<_>>().join(" ");
        let note = |subject, is_audited, why| Some(IamNote { action: action.to_owned(), subject, is_audited, why });
        // This note remains if the client disconnects.
        call.notes().iam = note(subject.clone(), is_change, Some(INTERRUPTED.to_owned()));
        let IamAnswer { result, created } = match self.answer(call, who, action, &form).await {
            Ok(answer) => answer,
            Err(error) => {
                let is_audited = is_change || error.code != NO_SUCH_ENTITY;
                call.notes().iam = note(subject, is_audited, Some(error.message.clone()));
                return Err(error.into());
            }
        };
        let subject = format!("{subject} {}", created.unwrap_or_default());
        call.notes().iam = note(subject.trim().to_owned(), is_change, None);
        if is_change {
            // Scripts use a new permission in their next line. If this fails, the regular refresh follows.
            self.keyring.confirm_now().await;
        }
        let xml = QueryApi::Iam.document(action, call.id.as_str(), |xml| xml.push_str(&result));
        let mut response = S3Response::new(Body::from(xml));
        response.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/xml"));
        response.headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(response)
    }

    async fn answer(
        &self,
        call: &Call,
        who: &CallerIdentity,
        action: &str,
        form: &QueryForm,
    ) -> Result<IamAnswer, IamError> {
        let context = CallerContext::of(call, who, self.keyring.now_ms(), &self.region);
        let permission = IamPermission::of(context, action)?;
        let handler = self.handler.get().ok_or_else(|| IamError {
            status: StatusCode::SERVICE_UNAVAILABLE,
            code: "ServiceUnavailable",
            message: "The gateway is still starting. Try again".to_owned(),
        })?;
        handler.answer(action, form, &permission).await
    }
}
