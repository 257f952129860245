//! Form uploads (POST Object, "Browser-based uploads using POST" in the S3 user guide). A form is read up to its file,
//! and its signature and policy are checked here, with the errors that S3 returns. s3s receives a new form that
//! contains only the object and uses our own boundary, and the [`Call`] records who sent it. A large
//! [file](mod@file) bypasses s3s.
//!
//! ```text
//!  body ─▶ fields ─▶ signature ─▶ policy ─▶ plain form ─▶ s3s ─▶ access check ─▶ handler
//! ```

pub mod fields;
pub mod file;
pub mod plain;
pub mod policy;
pub mod signature;
pub mod version_2;

use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway_protocol::document_limits::FORM_FIELD_BYTES;
use holdfast_gateway_protocol::minio_extension;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::seam::{Clock, Random};
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode, header};
use s3s::S3Error;
use s3s_multipart::Error;

use self::file::ReceivedFile;
use self::policy::SizeRange;
use crate::auth::{Keyring, slashes};
use crate::call::{Call, CallerIdentity, FormFields, LargeFormFile};
use crate::guard::version_2::Version2Support;
use crate::region::OtherRegions;

/// The reason why a form is rejected.
#[derive(Debug)]
pub enum FormRejection {
    /// The form is invalid or not allowed.
    Refused(GuardRefusal),
    /// The access key is not accepted.
    Key(S3Error),
}

impl From<GuardRefusal> for FormRejection {
    fn from(refusal: GuardRefusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The dependencies for checking a form.
pub struct FormValidator {
    pub keyring: Arc<Keyring>,
    pub clock: Arc<dyn Clock>,
    /// Generates multipart boundaries.
    pub random: Arc<dyn Random>,
    /// The region that signatures must name, unless they name one of `other_regions`.
    pub region: String,
    pub other_regions: OtherRegions,
    pub version_2: Version2Support,
}

impl FormValidator {
    /// Reads and checks the form of a request to `bucket`. On success, the request's head and the returned body are
    /// those of the rewritten form.
    pub async fn admit(
        &self,
        call: &Call,
        bucket: &str,
        parts: &mut Parts,
        body: s3s::Body,
    ) -> Result<s3s::Body, FormRejection> {
        let (fields, file) = fields::read(parts, body).await?;
        fields.iter().try_for_each(|(name, value)| minio_extension::check_field(name, value))?;
        let now_ms = self.clock.bounds().latest_ms;
        // The policy applies to the original fields.
        let aliased = self.with_root_alias(&fields);
        let signed = if self.version_2 != Version2Support::Off && fields.is_version_2() {
            Some(version_2::check(self, &fields).await?)
        } else if let Some(signed) = signature::signed(aliased.as_ref().unwrap_or(&fields))? {
            Some((signed.check(self, now_ms).await?, signed.policy))
        } else {
            None
        };
        let mut sizes = SizeRange::ANY;
        if let Some((signer, policy)) = signed {
            call.identify(signer);
            let policy = policy::PostPolicy::parse(policy)?;
            if fields.is_version_2() {
                self.version_2.check_lifetime(policy.until_ms, now_ms)?;
            }
            sizes = policy.sizes();
            // Other fields may follow the file, so its size is checked again while it is read.
            let may_fit = file.min_len() <= sizes.most && file.max_len() + LargeFormFile::OPTIONAL_END >= sizes.least;
            let size = if may_fit { file.max_len().max(sizes.least).min(sizes.most) } else { file.max_len() };
            policy.judge(&fields, bucket, size, now_ms)?;
        }
        let tenant = self.keyring.directory().tenant(call.who().unwrap_or(&CallerIdentity::Anonymous));
        call.enter(tenant, bucket).await.map_err(FormRejection::Key)?;

        let plain = plain::NormalizedForm::of(&fields, self.random.as_ref())?;
        let content = match file.receive(sizes).await? {
            ReceivedFile::Whole(content) => content,
            ReceivedFile::Large(file) => {
                call.set_form_file(file);
                Bytes::new()
            }
        };
        let text = |text: String| HeaderValue::try_from(text).map_err(|_| malformed());
        parts.headers.insert(header::CONTENT_TYPE, text(plain.content_type())?);
        parts.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(plain.length(&content)));
        // A form declares its checksums in fields, not in headers.
        for name in ["x-amz-trailer", "x-amz-sdk-checksum-algorithm", "content-encoding"] {
            parts.headers.remove(name);
        }
        if let Some(algorithm) = fields.get("x-amz-sdk-checksum-algorithm").or(fields.get("x-amz-checksum-algorithm")) {
            let name = HeaderName::from_static("x-amz-sdk-checksum-algorithm");
            parts.headers.insert(name, text(algorithm.to_owned())?);
        }
        call.read_form(fields);
        Ok(plain.body(content))
    }

    /// The fields with a credential that can be parsed, if the root access key has [slashes].
    fn with_root_alias(&self, fields: &FormFields) -> Option<FormFields> {
        let credential = slashes::in_credential(fields.get("x-amz-credential")?, self.keyring.root())?;
        let mut fields = fields.clone();
        *fields.get_mut("x-amz-credential")? = credential;
        Some(fields)
    }
}

fn bad(code: &'static str, message: impl Into<std::borrow::Cow<'static, str>>) -> GuardRefusal {
    GuardRefusal::new(StatusCode::BAD_REQUEST, code, message, RefusalCause::Form)
}

fn too_large(max: usize, what: &str) -> GuardRefusal {
    let message = "Your POST request fields preceding the upload file were too large.";
    bad("MaxPostPreDataLengthExceededError", format!("{message} The limit is {max} {what}."))
}

fn broken(error: Error) -> GuardRefusal {
    match error {
        Error::StreamReadFailed(_) => GuardRefusal::new(
            StatusCode::BAD_REQUEST,
            "IncompleteBody",
            "You did not provide the number of bytes specified by the Content-Length HTTP header.",
            RefusalCause::BrokenBody,
        ),
        Error::HeaderSizeExceeded { .. } => too_large(FORM_FIELD_BYTES, "bytes in the headers of one field"),
        _ => malformed(),
    }
}

/// 400 `MalformedPOSTRequest`
fn malformed() -> GuardRefusal {
    bad("MalformedPOSTRequest", "The body of your POST request is not well-formed multipart/form-data.")
}

/// 400 `InvalidArgument`: a required field is missing.
fn missing(field: &'static str) -> GuardRefusal {
    let message = format!(
        "Bucket POST must contain a field named '{field}'.  If it is specified, please check the order of the fields."
    );
    GuardRefusal::invalid_argument(message, RefusalCause::Form).with("ArgumentName", field).with("ArgumentValue", "")
}

/// 400 `InvalidArgument`: a field has an invalid value.
fn invalid(field: &'static str, value: &str, message: &'static str) -> GuardRefusal {
    GuardRefusal::invalid_argument(message, RefusalCause::Form).with("ArgumentName", field).with("ArgumentValue", value)
}

#[cfg(test)]
mod tests;
