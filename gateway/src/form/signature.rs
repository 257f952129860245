//! A form's signature: over its policy, with the key, the date and the scope that its fields name ("Authenticating
//! requests in browser-based uploads using POST", AWS Signature Version 4).

use holdfast_gateway_protocol::error_xml::iso_8601;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::sigv4::{ALGORITHM, SigningScope};
use http::StatusCode;
use s3s::auth::S3Auth;
use s3s_sigv4::{AmzDate, CredentialV4};

use super::{FormRejection, FormValidator, invalid, missing};
use crate::auth::SecretProvider;
use crate::call::{CallerIdentity, FormFields};
use crate::guard::credentials;

/// A signed form is valid until its policy expires, but no longer than its signing key.
const OLDEST_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// How far a client's clock may be ahead.
const AHEAD_MS: u64 = 15 * 60 * 1000;

/// The signature fields of a form.
pub struct FormSignature<'a> {
    /// The policy as it was sent.
    pub policy: &'a str,
    signature: &'a str,
    credential: CredentialV4<'a>,
    date: AmzDate,
    token: Option<&'a str>,
}

/// Extracts the signature fields; `None` if the form is unsigned.
pub fn signed(fields: &FormFields) -> Result<Option<FormSignature<'_>>, GuardRefusal> {
    let token = fields.token();
    let Some(signature) = fields.get("x-amz-signature") else {
        if fields.get("signature").is_some() || fields.get("awsaccesskeyid").is_some() {
            let GuardRefusal { message, .. } = credentials::unsupported_version();
            return Err(GuardRefusal::access_denied(message, RefusalCause::Credentials));
        }
        if fields.get("policy").is_some() || fields.get("x-amz-credential").is_some() {
            return Err(missing("X-Amz-Signature"));
        }
        return if token.is_some() { Err(credentials::invalid_token()) } else { Ok(None) };
    };
    let field = |name: &str, shown| fields.get(name).ok_or_else(|| missing(shown));
    let policy = field("policy", "policy")?;
    let algorithm = field("x-amz-algorithm", "X-Amz-Algorithm")?;
    let credential = field("x-amz-credential", "X-Amz-Credential")?;
    let date = field("x-amz-date", "X-Amz-Date")?;
    if algorithm != ALGORITHM {
        return Err(invalid("X-Amz-Algorithm", algorithm, "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\""));
    }
    let message = "X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\"";
    let parsed = AmzDate::parse(date).map_err(|_| invalid("X-Amz-Date", date, message))?;
    let message = "Error parsing the X-Amz-Credential parameter; expecting ACCESS-KEY/DATE/REGION/s3/aws4_request";
    let credential = CredentialV4::parse(credential).map_err(|_| invalid("X-Amz-Credential", credential, message))?;
    Ok(Some(FormSignature { policy, signature, credential, date: parsed, token }))
}

impl FormSignature<'_> {
    /// Verifies the signature and identifies the signer.
    pub async fn check(&self, judge: &FormValidator, now_ms: u64) -> Result<CallerIdentity, FormRejection> {
        let named = self.credential.aws_region;
        self.scope(if judge.other_regions.contains(named) { named } else { judge.region.as_str() })?;
        self.age(now_ms)?;
        let access_key_id = self.credential.access_key_id;
        let secret =
            SecretProvider(judge.keyring.clone()).get_secret_key(access_key_id).await.map_err(FormRejection::Key)?;
        let key = SigningScope::of(&self.date, &self.credential).key(secret.expose());
        if !key.verifies(self.policy, self.signature) {
            return Err(self.mismatch().into());
        }
        judge.keyring.identify(access_key_id, self.token).await.map_err(FormRejection::Key)
    }

    /// Checks the date, region and service in the credential scope.
    fn scope(&self, region: &str) -> Result<(), GuardRefusal> {
        let wrong = |message: String| {
            GuardRefusal::new(
                StatusCode::BAD_REQUEST,
                "AuthorizationHeaderMalformed",
                message,
                RefusalCause::Credentials,
            )
            .with("Region", region)
        };
        let found = &self.credential;
        if found.aws_service != "s3" {
            let message = format!(
                "The credential is malformed; incorrect service \"{}\". This endpoint belongs to \"s3\".",
                found.aws_service
            );
            return Err(wrong(message));
        }
        if found.aws_region != region {
            let named = found.aws_region;
            return Err(wrong(format!(
                "The credential is malformed; the region '{named}' is wrong; expecting '{region}'"
            )));
        }
        if found.date != self.date.fmt_date().as_str() {
            return Err(self.mismatch());
        }
        Ok(())
    }

    fn age(&self, now_ms: u64) -> Result<(), GuardRefusal> {
        let at = self.date.to_time().map_or(0, |time| u64::try_from(time.as_millisecond()).unwrap_or(0));
        if at > now_ms.saturating_add(AHEAD_MS) {
            let message = "The difference between the request time and the current time is too large.";
            return Err(GuardRefusal::new(
                StatusCode::FORBIDDEN,
                "RequestTimeTooSkewed",
                message,
                RefusalCause::Credentials,
            )
            .with("RequestTime", self.date.fmt_iso8601().as_str())
            .with("ServerTime", iso_8601(now_ms).unwrap_or_default())
            .with("MaxAllowedSkewMilliseconds", AHEAD_MS.to_string()));
        }
        if now_ms.saturating_sub(at) > OLDEST_MS {
            return Err(GuardRefusal::access_denied(
                "Invalid according to Policy: Policy expired.",
                RefusalCause::Credentials,
            ));
        }
        Ok(())
    }

    fn mismatch(&self) -> GuardRefusal {
        mismatch(self.credential.access_key_id, self.policy, self.signature)
    }
}

/// 403 `SignatureDoesNotMatch`, with the string to sign.
pub(super) fn mismatch(access_key: &str, policy: &str, signature: &str) -> GuardRefusal {
    let message = "The request signature we calculated does not match the signature you provided. Check your key and \
                   signing method.";
    GuardRefusal::new(StatusCode::FORBIDDEN, "SignatureDoesNotMatch", message, RefusalCause::Credentials)
        .with("AWSAccessKeyId", access_key)
        .with("StringToSign", policy)
        .with("SignatureProvided", signature)
}
