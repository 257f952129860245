//! The root key, from MinIO's variables and the files that they name.

use std::io;
use std::path::Path;

use super::error::MinioError;
use super::variables::Variables;
use crate::config::{RootCredentials, Secret};
use crate::text::ReadFile;

/// Both halves of the key that is used if none is set.
const DEFAULT: &str = "minioadmin";
/// The variables of the access key and of the secret key, in order of precedence.
const PAIRS: [[&str; 2]; 2] = [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]];
/// Where Docker mounts secrets. Relative file names are looked up there first.
const SECRETS: &str = "/run/secrets";
/// The secrets that MinIO's image reads without any variable.
const DEFAULT_SECRETS: [&str; 2] = ["/run/secrets/access_key", "/run/secrets/secret_key"];

/// One half of a key.
struct Half {
    /// The variable or file that it came from.
    source: String,
    value: String,
}

pub fn default() -> RootCredentials {
    RootCredentials { access: DEFAULT.to_owned(), secret: Secret::new(DEFAULT) }
}

/// The root key; `None` if nothing sets it.
pub fn read(variables: &Variables, read: ReadFile<'_>) -> Result<Option<RootCredentials>, MinioError> {
    for names in PAIRS {
        let [access, secret] = names.map(|name| half(name, variables, read));
        if let Some(root) = pair(names, access?, secret?)? {
            return Ok(Some(root));
        }
    }
    let [access, secret] = DEFAULT_SECRETS.map(|path| in_file(path, Path::new(path), read));
    // A secret of one of these names alone may belong to another program.
    match (access?, secret?) {
        (Some(access), Some(secret)) => checked(access, secret).map(Some),
        _ => Ok(None),
    }
}

fn pair(
    names: [&'static str; 2],
    access: Option<Half>,
    secret: Option<Half>,
) -> Result<Option<RootCredentials>, MinioError> {
    match (access, secret) {
        (Some(access), Some(secret)) => checked(access, secret).map(Some),
        (Some(Half { source, .. }), None) => Err(MinioError::HalfPair { set: source, missing: names[1] }),
        (None, Some(Half { source, .. })) => Err(MinioError::HalfPair { set: source, missing: names[0] }),
        (None, None) => Ok(None),
    }
}

fn checked(access: Half, secret: Half) -> Result<RootCredentials, MinioError> {
    let (name, rule) = match () {
        () if access.value.len() < 3 => (access.source, "the user name must have at least 3 characters"),
        () if secret.value.len() < 8 => (secret.source, "the password must have at least 8 characters"),
        () => return Ok(RootCredentials { access: access.value, secret: Secret::new(secret.value) }),
    };
    Err(MinioError::Credential { name, rule })
}

/// The content of the file that `NAME_FILE` names, or else the value of `NAME`. Unlike in MinIO, a missing file never
/// leads to the default key.
fn half(name: &str, variables: &Variables, read: ReadFile<'_>) -> Result<Option<Half>, MinioError> {
    let plain = variables.get(name).map(|value| Half { source: name.to_owned(), value: value.to_owned() });
    let name = format!("{name}_FILE");
    let Some(file) = variables.get(&name).map(Path::new) else { return Ok(plain) };
    for path in [&Path::new(SECRETS).join(file), file] {
        if let Some(found) = in_file(&name, path, read)? {
            return Ok(Some(found));
        }
    }
    let error = io::Error::other("the file is missing or empty");
    plain.map(Some).ok_or_else(|| MinioError::CredentialFile { name, path: file.to_owned(), error })
}

fn in_file(name: &str, path: &Path, read: ReadFile<'_>) -> Result<Option<Half>, MinioError> {
    let unreadable = |error| MinioError::CredentialFile { name: name.to_owned(), path: path.to_owned(), error };
    let bytes = read(path).map_err(unreadable)?.unwrap_or_default();
    let text = String::from_utf8(bytes).map_err(|_| MinioError::NotText(name.to_owned()))?;
    Ok(Some(Half { source: name.to_owned(), value: text.trim().to_owned() }).filter(|half| !half.value.is_empty()))
}
