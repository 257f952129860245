//! The spellings of an SSE-KMS key ID.

use super::provider::KeyProviderError;

/// The maximum length of a key's name in bytes.
const NAME_MAX: usize = 128;

/// Returns `NAME` from `NAME`, `alias/NAME`, `arn:aws:kms:REGION:ACCOUNT:key/NAME`,
/// `arn:aws:kms:REGION:ACCOUNT:alias/NAME` or MinIO's `arn:aws:kms:NAME`. The region and the account are ignored.
///
/// A name consists of ASCII letters, digits, `_`, `-` and `.`. It neither begins nor ends with `-` or `.`, which is
/// Vault's rule, and does not contain `..`. It is therefore one segment of a URL path that no server normalizes. Names
/// are case-sensitive, as in Vault, and are never decoded or trimmed.
pub fn key_name(id: &str) -> Result<&str, KeyProviderError> {
    let name = match id.strip_prefix("arn:aws:kms:") {
        Some(rest) if rest.contains(':') => name_in_arn(rest),
        Some(name) => Some(name),
        None => Some(id.strip_prefix("alias/").unwrap_or(id)),
    };
    name.filter(|name| is_name(name)).ok_or_else(|| KeyProviderError::InvalidKeyId(id.to_owned()))
}

/// `rest` is `REGION:ACCOUNT:RESOURCE`.
fn name_in_arn(rest: &str) -> Option<&str> {
    let (region, rest) = rest.split_once(':')?;
    let (account, resource) = rest.split_once(':')?;
    let is_field = |field: &str| field.len() <= NAME_MAX && field.bytes().all(is_legal);
    let name = resource.strip_prefix("key/").or_else(|| resource.strip_prefix("alias/"));
    name.filter(|_| is_field(region) && is_field(account))
}

fn is_name(name: &str) -> bool {
    (1..=NAME_MAX).contains(&name.len())
        && name.bytes().all(is_legal)
        && !name.starts_with(['.', '-'])
        && !name.ends_with(['.', '-'])
        && !name.contains("..")
}

fn is_legal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_gives_the_same_name() {
        for prefix in [
            "",
            "alias/",
            "arn:aws:kms:",
            "arn:aws:kms:us-east-1:111122223333:key/",
            "arn:aws:kms:us-east-1:111122223333:alias/",
            "arn:aws:kms:::key/",
        ] {
            assert_eq!(key_name(&format!("{prefix}Team_a-1.x")), Ok("Team_a-1.x"), "{prefix}");
        }
    }

    #[test]
    fn ids_that_could_reach_another_path_are_invalid() {
        let long = "a".repeat(NAME_MAX + 1);
        let names = ["", ".", "..", "a..b", "a.", "-a", "a/b", "a/", "../a", "a%2Fb", "a?b", "a#b", " a", "ä", &long];
        let ids = ["alias/", "alias/alias/a", "key/a", "ARN:aws:kms:a", "arn:aws:kms:r:a", "arn:aws:kms:r:1:a"];
        let arns = ["arn:aws:kms:r:1:key/a:key/b", "arn:aws:kms:key/a:1:key/b", "arn:aws:s3:::key/a"];
        for id in names.into_iter().chain(ids).chain(arns) {
            assert_eq!(key_name(id), Err(KeyProviderError::InvalidKeyId(id.to_owned())));
        }
    }
}
