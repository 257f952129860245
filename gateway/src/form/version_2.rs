//! A form's Signature Version 2: HMAC-SHA1 of its policy. It is accepted only with
//! [`Version2Support`](crate::guard::version_2::Version2Support).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use s3s::auth::S3Auth;
use sha1::Sha1;

use super::{FormRejection, FormValidator, missing, signature};
use crate::auth::SecretProvider;
use crate::call::{CallerIdentity, FormFields};

/// Verifies the signature. Returns the signer and the policy.
pub async fn check<'a>(
    validator: &FormValidator,
    fields: &'a FormFields,
) -> Result<(CallerIdentity, &'a str), FormRejection> {
    let field = |name: &str, shown| fields.get(name).ok_or_else(|| missing(shown));
    let access_key = field("awsaccesskeyid", "AWSAccessKeyId")?;
    let provided = field("signature", "Signature")?;
    let policy = field("policy", "policy")?;
    let secret = SecretProvider(validator.keyring.clone()).get_secret_key(access_key).await;
    let secret = secret.map_err(FormRejection::Key)?;
    let mut mac = Hmac::<Sha1>::new_from_slice(secret.expose().as_bytes()).expect("HMAC accepts keys of any length");
    mac.update(policy.as_bytes());
    // Compared in constant time.
    if !STANDARD.decode(provided).is_ok_and(|provided| mac.verify_slice(&provided).is_ok()) {
        return Err(signature::mismatch(access_key, policy, provided).into());
    }
    let signer = validator.keyring.identify(access_key, fields.token()).await;
    Ok((signer.map_err(FormRejection::Key)?, policy))
}
