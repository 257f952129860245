//! Translates denials of KMS, STS and admin actions. MinIO's grants of them are not translated, but a user can get such
//! permissions from another policy in Holdfast, and the denial has to hold then.

use super::actions::{Actions, Coverage};
use super::resource::{ResourceElement, Resources, check_variables};
use crate::policy::action::{ADMIN_READ, ADMIN_WRITE, ASSUME_ROLE};
use crate::policy::kms::{DECRYPT, GENERATE_DATA_KEY, KeyPattern, is_key_action};
use crate::policy::pattern::Pattern;
use crate::policy::principal::ACCOUNT;

/// The actions outside S3 that a user's policies decide.
const ACTIONS: [&str; 5] = [ADMIN_READ, ADMIN_WRITE, DECRYPT, GENERATE_DATA_KEY, ASSUME_ROLE];

/// The actions that a `Deny` with these resources covers, each with its resources in Holdfast. `negated` is for
/// `NotResource`. Fails for a resource that cannot be translated.
pub fn denied(
    actions: &Actions,
    arns: &[String],
    negated: bool,
) -> Result<Vec<(&'static str, ResourceElement)>, String> {
    let element = |arns| ResourceElement { name: if negated { "NotResource" } else { "Resource" }, arns };
    let mut denied = Vec::new();
    for action in ACTIONS {
        let resources = match actions.coverage(action) {
            None => continue,
            // A statement about some buckets does not apply to requests without a bucket.
            Some(Coverage::Wildcard) if !Resources::new(arns, negated)?.covers_account() => continue,
            Some(Coverage::Named) if is_key_action(action) => {
                element(arns.iter().map(|arn| key_resource(arn)).collect::<Result<_, _>>()?)
            }
            Some(Coverage::Named) if action == ASSUME_ROLE && arns.iter().all(|arn| is_role(arn)) => {
                element(arns.to_vec())
            }
            // MinIO ignores the resources of admin and STS statements.
            Some(Coverage::Named | Coverage::Wildcard) => ResourceElement::everything(),
        };
        resources.arns.iter().try_for_each(|arn| check_variables(arn))?;
        denied.push((action, resources));
    }
    Ok(denied)
}

/// Whether it is the ARN of a role of this cluster, in a spelling that policies match.
fn is_role(arn: &str) -> bool {
    let name = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":role/"));
    name.is_some_and(|(account, name)| ["", "*", ACCOUNT].contains(&account) && !name.contains('/'))
}

fn key_resource(arn: &str) -> Result<String, String> {
    // Before MinIO had resources for keys, its KMS statements named all buckets.
    if arn == "*" || arn == "arn:aws:s3:::*" {
        return Ok("*".to_owned());
    }
    let in_aws = arn.strip_prefix("arn:aws:kms:");
    match arn.strip_prefix("arn:minio:kms:::").or(in_aws.filter(|name| !name.contains(':'))) {
        Some(name) if !name.is_empty() => Ok(format!("arn:aws:kms:*:*:key/{name}")),
        None if in_aws.is_some() && Pattern::new(arn, true, true).is_ok_and(|it| KeyPattern::of(&it).is_some()) => {
            Ok(arn.to_owned())
        }
        Some(_) | None => Err(format!("it denies kms: actions on {arn}, which is not a key")),
    }
}
