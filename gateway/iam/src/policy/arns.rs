//! Normalizes the ARNs of one statement, and collects those that the [review](super::review) looks at.

use super::kms::KeyPattern;
use super::pattern::Pattern;
use super::principal::{ACCOUNT, Principals, canonical_arn, has_wildcard, without_path};
use super::value::arn;

/// The resource types of S3 features that Holdfast does not have. No request can be about one of them.
const FOREIGN_TYPES: [&str; 6] =
    ["access-grants", "accesspoint", "async-request", "job", "storage-lens", "storage-lens-group"];

/// What it means for the caller when an ARN matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MatchEffect {
    /// The caller gets a grant, or an exemption from a denial.
    Admits,
    /// The caller is denied, or excluded from a grant. Such an ARN goes on matching an entity whose path has changed.
    Restricts,
}

/// The fields are those of [`Statement`](super::Statement).
#[derive(Default)]
pub struct Arns {
    pub unmatched: Vec<String>,
    pub with_path: Vec<String>,
}

impl Arns {
    /// A value that is compared with the ARN of an entity.
    pub fn entity(&mut self, written: String, effect: MatchEffect) -> String {
        let text = canonical_arn(&written).unwrap_or(written);

        // Without its path, `role/team/*` would match every role.
        let names_one = arn(&text).is_some_and(|[.., name]| !has_wildcard(name));
        match (without_path(&text).filter(|_| names_one), effect) {
            (Some(short), MatchEffect::Restricts) => return short,
            (Some(_), MatchEffect::Admits) => self.with_path.push(text.clone()),
            (None, _) => {}
        }
        text
    }

    pub fn principal(&mut self, principal: Principals, effect: MatchEffect) -> Principals {
        if effect == MatchEffect::Restricts {
            return principal.by_name();
        }
        if let Principals::WithPath(_, arn) = &principal {
            self.with_path.push(arn.clone());
        }
        principal
    }

    pub fn resource(&mut self, written: String, effect: MatchEffect) -> String {
        let text = self.entity(written, effect);
        let differs = |part: &str, from: &str| part != from && !part.chars().all(|c| c == '*');
        let unmatched = match arn(&text) {
            Some([_, partition, "s3", region, account, name]) => {
                let bucket = name.split(['/', '$']).next().unwrap_or_default();
                bucket.contains(|c: char| c.is_ascii_uppercase())
                    || (partition != "aws" && !has_wildcard(partition))
                    || differs(region, "")
                    || differs(account, "")
            }
            // Requests name the built-in policies under the account `aws`.
            Some([_, _, "iam", region, account, name]) => {
                ["groups/", "policies/", "roles/", "users/"].iter().any(|plural| name.starts_with(plural))
                    || differs(region, "")
                    || !(has_wildcard(account) || [ACCOUNT, "aws"].contains(&account))
            }
            Some([_, _, "kms", ..]) => Pattern::new(&text, true, true).is_ok_and(|it| KeyPattern::of(&it).is_none()),
            _ => false,
        };
        self.unmatched.extend(unmatched.then(|| text.clone()));
        text
    }
}

/// Whether a resource that never matches was probably meant to name something that `action` applies to.
pub fn is_meant_for(resource: &str, action: &str) -> bool {
    let Some([_, partition, service, _, _, name]) = arn(resource) else { return false };
    match (service, action.split_once(':').map_or("", |(service, _)| service)) {
        ("s3", "s3") => !name.split_once('/').is_some_and(|(kind, _)| FOREIGN_TYPES.contains(&kind)),
        ("iam", "iam" | "sts") => true,
        ("kms", "kms") => partition != "minio",
        _ => false,
    }
}
