//! Compares the gateway's table of condition keys with AWS's Service Authorization Reference.
//! `tests/reference/condition_keys.py` regenerates the extract.

use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::review::enforced_actions;
use serde_json::Value;

const REFERENCE: &str = include_str!("../../reference/condition-keys.json");

/// Keys of S3 features that Holdfast does not have. A new policy that uses one is refused.
const NOT_SUPPLIED: [&str; 8] = [
    "aws:ResourceTag/",
    "s3:AccessGrant",
    "s3:AccessPoint",
    "s3:DataAccessPoint",
    "s3:InventoryAccessibleOptionalFields",
    "s3:TlsVersion",
    "s3:destinationRegion",
    "s3:isReplicationPauseRequest",
];

/// Whether the reference's `listed` key, in which a placeholder follows a slash, is `key`.
fn is_same(listed: &str, key: ActionKey) -> bool {
    listed.split_inclusive('/').next().is_some_and(|name| name.eq_ignore_ascii_case(key.name()))
}

#[test]
fn each_action_has_the_condition_keys_of_the_reference() {
    let reference: Value = serde_json::from_str(REFERENCE).unwrap();
    let mut differences = Vec::new();
    let is_in_extract = |action: &&str| {
        (action.starts_with("s3:") || action.starts_with("sts:")) && *action != "s3:ListenBucketNotification"
    };
    for action in enforced_actions().into_iter().filter(is_in_extract) {
        let listed = reference["actions"][action].as_str().unwrap_or_else(|| panic!("AWS has no action {action}"));
        let listed: Vec<&str> = listed.split_whitespace().collect();
        // The tags of entities are supplied only in the IAM API.
        let outside_iam = || ActionKey::ALL.iter().filter(|key| !key.name().ends_with(":ResourceTag/"));
        // Session tags are refused as parameters, and the claims of identity providers are not action keys.
        let compared = |key: &&ActionKey| {
            !key.name().starts_with("holdfast:") && (action.starts_with("s3:") || !key.name().starts_with("aws:"))
        };
        for key in outside_iam().filter(compared) {
            // The reference lists this key for every other bucket action.
            let omitted = *key == ActionKey::ContentSha256 && action.ends_with("BucketObjectLockConfiguration");
            // The requests of a paired bucket have no encryption headers, so such a condition could never match.
            let unsent = action == "s3:ReplicateObject" && key.name().contains("server-side-encryption");
            let expected = omitted || (!unsent && listed.iter().any(|listed| is_same(listed, *key)));
            if key.applies_to(action) != expected {
                differences.push(format!("{action}: {} should apply: {expected}", key.name()));
            }
        }
        for listed in listed.iter().filter(|_| action.starts_with("s3:")) {
            let is_supplied = outside_iam().any(|key| is_same(listed, *key));
            if is_supplied == NOT_SUPPLIED.iter().any(|start| listed.starts_with(start)) {
                differences.push(format!("{action}: {listed} must be either supplied or listed as not supplied"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
