//! The state of one request that passed the guard, from its head to its last log line.
//!
//! ```text
//!  guard ─▶ Call: id, operation, origin, head ─▶ access check: who, permit ─▶ handler ─▶ answer, audit log
//! ```
//!
//! Each fact is set once, by the stage that determines it, and is read by later stages. The record is carried in the
//! request's extensions. Nothing on the wire can become an extension, so only the server can supply it.

mod actor;
mod caller;
mod form;
mod head;
mod intent;
mod invocation;
mod notes;
mod origin;
mod payload;
mod permit;

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_protocol::error::BadArgument;
use holdfast_gateway_protocol::minio_extension::MinioExtension;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_wire::bucket_query::{BucketQuery, BucketSummary};
use holdfast_wire::id::Seq;
use http::{Extensions, Response};
use parking_lot::{Mutex, MutexGuard};
use s3s::auth::Credentials;
use s3s::{S3Error, S3Result, s3_error};

pub use self::caller::{ANONYMOUS, CallerIdentity, Federation, NamedPolicy, Policies, Provenance, named};
pub use self::form::{FormFields, LargeFormFile};
pub use self::head::SignedHead;
pub use self::intent::{Intent, ObjectName, Params, Tags, source_name, timestamp};
pub use self::invocation::Invocation;
pub use self::notes::{CallNotes, DeniedAction, IamNote, LateFailure};
pub use self::origin::ClientOrigin;
pub use self::payload::{HeldPayload, PayloadKind};
pub use self::permit::AccessPermit;
use crate::admission::Tenant;
use crate::guard::hoisted::HoistedHeaders;
use crate::guard::request_id::RequestId;

/// The object whose ACL or tags an authorization decision depended on. The response must be about the same object.
/// `None` means that no object existed. The second field has the object's tags if a policy tested them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionSubject(pub Option<ObjectFingerprint>, pub Option<Tags>);

/// Distinguishes an object from one that replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectFingerprint {
    /// The write that created it.
    Write(Seq),
    /// Its ETag in a remote store, including the quotes.
    Etag(String),
}

impl Default for ObjectFingerprint {
    fn default() -> Self {
        Self::Write(Seq::default())
    }
}

/// Finds at most this many buckets of a query that the caller may learn of.
pub type ListPermission =
    dyn for<'a> Fn(&'a Call, &'a Router, BucketQuery, usize) -> BoxFuture<'a, ShownBuckets> + Send + Sync;

pub type ShownBuckets = Result<Vec<BucketSummary>, RouteError>;

/// Admits a request once its tenant is known.
pub trait Entrance: Send + Sync {
    /// Waits until the request may go on. `bucket` is the one that it names, if any. Only the first call has an effect.
    fn enter(&self, tenant: Arc<Tenant>, bucket: &str) -> BoxFuture<'_, Result<(), GuardRefusal>>;

    /// Records that the access check has allowed the request.
    fn authorized(&self);

    /// Whether the request has waited for anything since it began to enter.
    fn has_waited(&self) -> bool;
}

/// The state of one request.
pub struct Call {
    pub id: RequestId,
    pub operation: Operation,
    pub origin: ClientOrigin,
    /// The request's head as it was signed.
    pub head: SignedHead,
    /// The headers that were lifted from the query.
    pub lifted: HoistedHeaders,
    /// The extension of MinIO that the server carries out instead of the operation, once that is authorized.
    pub extension: Option<MinioExtension>,
    /// `None` in a request that the gateway makes in order to carry out another.
    pub entrance: Option<Arc<dyn Entrance>>,
    form: OnceLock<FormFields>,
    form_file: Mutex<Option<Box<LargeFormFile>>>,
    payload: Mutex<Option<Box<HeldPayload>>>,
    document: OnceLock<String>,

    who: OnceLock<CallerIdentity>,
    admitted: OnceLock<()>,
    shows: OnceLock<Box<ListPermission>>,
    permit: OnceLock<AccessPermit>,
    notes: Mutex<CallNotes>,
    /// Boxed, so that it does not enlarge the record of every request.
    proxied: Mutex<Option<Box<Response<s3s::Body>>>>,
}

impl Call {
    /// A request of which only the head has been read.
    pub fn new(id: RequestId, operation: Operation, origin: ClientOrigin, head: SignedHead) -> Self {
        Self {
            id,
            operation,
            origin,
            head,
            lifted: HoistedHeaders::default(),
            extension: None,
            entrance: None,
            form: OnceLock::new(),
            form_file: Mutex::default(),
            payload: Mutex::default(),
            document: OnceLock::new(),

            who: OnceLock::new(),
            admitted: OnceLock::new(),
            shows: OnceLock::new(),
            permit: OnceLock::new(),
            notes: Mutex::default(),
            proxied: Mutex::default(),
        }
    }

    /// The record in a request's extensions.
    pub fn of(extensions: &Extensions) -> Option<&Arc<Self>> {
        extensions.get()
    }

    /// The fields of a form upload.
    pub fn form(&self) -> Option<&FormFields> {
        self.form.get()
    }

    /// Stores the fields of a form upload.
    pub fn read_form(&self, fields: FormFields) {
        // A request has only one form.
        let _ = self.form.set(fields);
    }

    /// Keeps the file of a form for the handler, because s3s would have to know its length.
    pub fn set_form_file(&self, file: LargeFormFile) {
        *self.form_file.lock() = Some(Box::new(file));
    }

    pub fn take_form_file(&self) -> Option<LargeFormFile> {
        self.form_file.lock().take().map(|file| *file)
    }

    /// Keeps the body of an upload for the handler, so that s3s does not hash it.
    pub fn hold_payload(&self, payload: HeldPayload) {
        *self.payload.lock() = Some(Box::new(payload));
    }

    /// Records the key with which s3s has verified the request's signature. Signed chunks are verified with the same.
    pub fn signed_with(&self, credentials: Option<&Credentials>) {
        if let Some(credentials) = credentials
            && let Some(payload) = self.payload.lock().as_mut()
        {
            payload.signed_with(&self.head, credentials.secret_key.expose());
        }
    }

    pub fn take_payload(&self) -> Option<HeldPayload> {
        self.payload.lock().take().map(|payload| *payload)
    }

    /// The XML body, normalized for s3s.
    pub fn document(&self) -> Option<&str> {
        self.document.get().map(String::as_str)
    }

    /// Stores the normalized XML body.
    pub fn read_document(&self, document: String) -> &str {
        self.document.get_or_init(|| document)
    }

    /// The caller; `None` if the signature is invalid or has not been checked.
    pub fn who(&self) -> Option<&CallerIdentity> {
        self.who.get()
    }

    /// Records the caller of a verified or unsigned request. Only the first call has an effect.
    pub fn identify(&self, who: CallerIdentity) -> &CallerIdentity {
        self.who.get_or_init(|| who)
    }

    /// Waits until the tenant's share and limits allow the request.
    pub async fn enter(&self, tenant: Arc<Tenant>, bucket: &str) -> S3Result<()> {
        let Some(entrance) = &self.entrance else { return Ok(()) };
        Ok(entrance.enter(tenant, bucket).await?)
    }

    /// Whether the request has waited for anything since it began to [enter](Self::enter).
    pub fn has_waited(&self) -> bool {
        self.entrance.as_ref().is_some_and(|entrance| entrance.has_waited())
    }

    /// Whether the signature was verified, so that the input may be parsed. s3s sees some requests twice, the second
    /// time without a signature and in a form that it can read.
    pub fn is_admitted(&self) -> bool {
        self.admitted.get().is_some()
    }

    /// Records that the signature was verified.
    pub fn admit(&self) {
        let _ = self.admitted.set(());
    }

    /// What the access check has allowed. No operation is carried out without it.
    pub fn permit(&self) -> S3Result<&AccessPermit> {
        self.permit.get().ok_or_else(|| s3_error!(AccessDenied, "Access Denied"))
    }

    /// Keeps the result of the access check.
    pub fn grant(&self, permit: AccessPermit) -> &AccessPermit {
        if let Some(entrance) = &self.entrance {
            entrance.authorized();
        }
        self.permit.get_or_init(|| permit)
    }

    /// The object on which the permission depended, if it did.
    pub fn based_on(&self) -> Option<DecisionSubject> {
        self.permit.get()?.based_on().cloned()
    }

    /// The first `wanted` buckets of the query that `ListBuckets` shows to the caller.
    pub async fn shown_buckets(&self, router: &Router, query: BucketQuery, wanted: usize) -> ShownBuckets {
        match self.shows.get() {
            Some(shows) => shows(self, router, query, wanted).await,
            None => Ok(Vec::new()),
        }
    }

    /// Sets the filter that decides which buckets are shown.
    pub fn show(&self, shows: Box<ListPermission>) {
        let _ = self.shows.set(shows);
    }

    /// Records the argument that caused an error, because the error document does not name it.
    pub fn note_argument(&self, error: &S3Error) {
        if let Some(argument) = error.source().and_then(|source| source.downcast_ref::<BadArgument>()) {
            self.notes().argument = Some(*argument);
        }
    }

    /// Keeps a remote's response for the server, which takes it at once.
    pub fn set_proxied(&self, response: Response<s3s::Body>) {
        *self.proxied.lock() = Some(Box::new(response));
    }

    pub fn take_proxied(&self) -> Option<Response<s3s::Body>> {
        self.proxied.lock().take().map(|response| *response)
    }

    /// Additional facts for the response and the logs.
    pub fn notes(&self) -> MutexGuard<'_, CallNotes> {
        self.notes.lock()
    }
}
