//! One request that the guard let through: all that is known of it, from its head to its last log line.
//!
//! ```text
//!  guard ─▶ Call: id, operation, origin, head ─▶ access check: who, permit ─▶ handler ─▶ answer, audit log
//! ```
//!
//! Each fact is filled in once, by whoever finds it out, and read by all who come later. The record travels in the request's extensions:
//! nothing on the wire becomes one, so only the server can hand it in.

mod caller;
mod form;
mod head;
mod intent;
mod notes;
mod origin;

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::Seq;
use http::{Extensions, Response};
use parking_lot::{Mutex, MutexGuard};
use s3s::{S3Error, S3Result, s3_error};

pub use self::caller::{ANONYMOUS, CallerIdentity, Federation, NamedPolicy, Policies, Provenance, named};
pub use self::form::FormFields;
pub use self::head::SignedHead;
pub use self::intent::{Intent, ObjectName, Params, Tags};
pub use self::notes::{BadArgument, CallNotes, DeniedAction};
pub use self::origin::ClientOrigin;
use crate::auth::AccessPermit;
use crate::guard::hoisted::HoistedHeaders;
use crate::guard::request_id::RequestId;
use crate::operation::Operation;

/// The object that a decision was made about, where it depended on the object's access control list or its tags: what is
/// answered must be about the same one. `None`: there was none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionSubject(pub Option<ObjectFingerprint>);

/// What tells an object from the one that replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectFingerprint {
    /// The write that made it.
    Write(Seq),
    /// Its entity tag in another store, quotes included.
    Etag(String),
}

impl Default for ObjectFingerprint {
    fn default() -> Self {
        Self::Write(Seq::default())
    }
}

/// Whether the caller may list a bucket's objects, and so learn that it is there.
pub type ListPermission = dyn for<'a> Fn(&'a Call, &'a Bucket) -> BoxFuture<'a, bool> + Send + Sync;

/// What is known of one request.
pub struct Call {
    /// Its id.
    pub id: RequestId,
    /// What is asked for.
    pub operation: Operation,
    /// Where it comes from.
    pub origin: ClientOrigin,
    /// Its head, as it was signed.
    pub head: SignedHead,
    /// The headers of it that its query brought.
    pub lifted: HoistedHeaders,
    form: OnceLock<FormFields>,
    document: OnceLock<String>,
    answer: Mutex<Option<Response<s3s::Body>>>,
    who: OnceLock<CallerIdentity>,
    admitted: OnceLock<()>,
    shows: OnceLock<Box<ListPermission>>,
    permit: OnceLock<AccessPermit>,
    notes: Mutex<CallNotes>,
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
            form: OnceLock::new(),
            document: OnceLock::new(),
            answer: Mutex::default(),
            who: OnceLock::new(),
            admitted: OnceLock::new(),
            shows: OnceLock::new(),
            permit: OnceLock::new(),
            notes: Mutex::default(),
        }
    }

    /// The record in a request's extensions.
    pub fn of(extensions: &Extensions) -> Option<&Arc<Self>> {
        extensions.get()
    }

    /// What a form upload says before its file.
    pub fn form(&self) -> Option<&FormFields> {
        self.form.get()
    }

    /// The form was read.
    pub fn read_form(&self, fields: FormFields) {
        // There is one form to a request.
        let _ = self.form.set(fields);
    }

    /// The document in its body, in the form that s3s reads.
    pub fn document(&self) -> Option<&str> {
        self.document.get().map(String::as_str)
    }

    /// Its document was read.
    pub fn read_document(&self, document: String) -> &str {
        self.document.get_or_init(|| document)
    }

    /// The answer that another store gave: s3s cannot write it.
    pub fn take_answer(&self) -> Option<Response<s3s::Body>> {
        self.answer.lock().take()
    }

    /// Another store has answered.
    pub fn answer(&self, answer: Response<s3s::Body>) {
        *self.answer.lock() = Some(answer);
    }

    /// Who asks; `None`: the signature was not good, or has not been checked.
    pub fn who(&self) -> Option<&CallerIdentity> {
        self.who.get()
    }

    /// The signature was checked, or there is none. The first word counts.
    pub fn identify(&self, who: CallerIdentity) -> &CallerIdentity {
        self.who.get_or_init(|| who)
    }

    /// Whether the signature was verified, so that the input may be parsed. s3s sees some requests twice, the second time
    /// without a signature and in a form that it can read.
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
        self.permit.get_or_init(|| permit)
    }

    /// The object on which the permission depended, if it did.
    pub fn based_on(&self) -> Option<DecisionSubject> {
        self.permit.get()?.based_on().cloned()
    }

    /// Whether the caller of `ListBuckets` is shown a bucket.
    pub async fn shows(&self, bucket: &Bucket) -> bool {
        match self.shows.get() {
            Some(shows) => shows(self, bucket).await,
            None => false,
        }
    }

    /// What decides which buckets are shown.
    pub fn show(&self, shows: Box<ListPermission>) {
        let _ = self.shows.set(shows);
    }

    /// Keeps the argument that an error is about, which its document cannot say.
    pub fn note_argument(&self, error: &S3Error) {
        if let Some(argument) = error.source().and_then(|source| source.downcast_ref::<BadArgument>()) {
            self.notes().argument = Some(*argument);
        }
    }

    /// What whoever answers and logs has to know besides.
    pub fn notes(&self) -> MutexGuard<'_, CallNotes> {
        self.notes.lock()
    }
}
