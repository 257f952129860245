use holdfast_gateway_protocol::fixtures::replication::{TO, configuration, link, rule};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::feed::ChangeId;
use holdfast_wire::id::VersionId;
use holdfast_wire::replication::Era;

use super::*;

pub const NEW_ONLY: &str = "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>";
pub const TAG: &str = "<Tag><Key>k</Key><Value>v</Value></Tag>";

fn legacy_rule(inner: &str) -> String {
    format!("<Rule><Status>Enabled</Status>{inner}{TO}</Rule>")
}

pub fn parsed(rules: &str) -> ReplicationRules {
    ReplicationRules::parse(&configuration(rules)).unwrap()
}

/// The rule with an enabled `DeleteReplication`, as it is stored.
pub fn removing(rule: &str) -> String {
    let account = holdfast_gateway_protocol::xml::delete_replication::ACCOUNT;
    rule.replace("</Destination>", &format!("<Account>{account}</Account></Destination>"))
}

pub fn change(kind: ChangeKind, key: &str, index: u64, version: Option<VersionId>) -> Change {
    let (id, key) = (ChangeId { index, number: 0 }, key.parse().unwrap());
    Change {
        id,
        kind,
        era: Era(0),
        time_ms: 0,
        key,
        version,
        size: 0,
        etag: String::new(),
        actor: None,
        extension: None,
    }
}

#[test]
fn the_matching_rule_of_the_highest_priority_decides() {
    let cold = rule(3, &format!("<And><Prefix>a/</Prefix>{TAG}</And>"), "Disabled", "")
        .replace("</Bucket>", "</Bucket><StorageClass>GLACIER</StorageClass>");
    let off = rule(9, "", "Enabled", "").replacen("Enabled", "Disabled", 1);
    let (all, kept) =
        (rule(1, "<Prefix>a/</Prefix>", "Enabled", ""), rule(2, "<Prefix>a/kept</Prefix>", "Disabled", ""));
    let rules = parsed(&[all, cold, off, kept].concat());
    let class = |key: &str, value: &str| {
        rules.rule_for(key, &[("k".to_owned(), value.to_owned())]).map(|rule| rule.storage_class.clone())
    };
    assert_eq!(class("a/1", "v"), Some(Some("GLACIER".to_owned())));
    assert_eq!(class("a/1", "other"), Some(None));
    assert_eq!(class("b/1", "v"), None);
    assert_eq!(["a/1", "a/kept/1", "b/1"].map(|key| rules.deletes(key)), [true, false, false]);
}

#[test]
fn lifecycle_and_acl_changes_are_never_taken_and_deletes_only_on_request() {
    use ChangeKind::{AclChanged, Covered, Expired, ExpiredCovered, Put, Removed};
    let taken = |rules: &str, key: &str, version| {
        let rules = parsed(rules);
        [Put, Covered, Removed, Expired, ExpiredCovered, AclChanged]
            .into_iter()
            .filter(|kind| rules.may_take(&change(*kind, key, 1, version)))
            .collect::<Vec<_>>()
    };
    let with_markers = rule(1, "<Prefix>a</Prefix>", "Enabled", "");
    assert_eq!(taken(&with_markers, "a", None), [Put, Covered, Removed]);
    assert!(taken(&with_markers, "b", None).is_empty());
    for without in [rule(1, "", "Disabled", ""), legacy_rule("<Prefix>a</Prefix>")] {
        assert_eq!(taken(&without, "a", None), [Put]);
        assert_eq!(taken(&without, "a", Some(VersionId::Null)), [Put, Removed]);
    }
}

#[test]
fn versions_are_removed_only_if_every_rule_that_could_match_says_so() {
    let (all, tagged) = (|priority| rule(priority, "", "Enabled", ""), |priority| rule(priority, TAG, "Disabled", ""));
    for (rules, expected) in [
        (all(1), false),
        (all(1).replace("</Bucket>", "</Bucket><Account>123456789012</Account>"), false),
        (removing(&all(1)), true),
        (removing(&all(1)).replacen("Enabled", "Disabled", 1), false),
        (removing(&rule(1, "<Prefix>b</Prefix>", "Enabled", "")), false),
        (removing(&tagged(1)), true),
        ([removing(&all(2)), tagged(1)].concat(), true),
        ([removing(&all(1)), tagged(2)].concat(), false),
        ([removing(&all(1)), all(2)].concat(), false),
        ([all(1), removing(&tagged(2))].concat(), false),
    ] {
        assert_eq!(parsed(&rules).removes_versions("a"), expected, "{rules}");
    }
    assert!(!ReplicationRules::parse(&ReplicationRules::everything("copy")).unwrap().removes_versions("a"));
}

#[test]
fn existing_objects_are_taken_unless_that_is_disabled() {
    assert!(parsed(&rule(1, "", "Enabled", "")).may_take_key("a", 99, &link()));
    let rules = parsed(&rule(1, "", "Enabled", NEW_ONLY));
    assert_eq!([99, 100].map(|time| rules.may_take_key("a", time, &link())), [false, true]);
}

#[test]
fn a_standby_allows_no_filter_and_nothing_disabled() {
    let everything = ReplicationRules::parse(&ReplicationRules::everything("photos-dr")).unwrap();
    assert!(everything.takes_everything() && everything.deletes("a") && everything.destination() == "photos-dr");
    assert!(parsed(&legacy_rule("<Prefix></Prefix>")).takes_everything());
    for narrower in [
        rule(1, "<Prefix>a</Prefix>", "Enabled", ""),
        rule(1, "", "Disabled", ""),
        rule(1, "", "Enabled", NEW_ONLY),
        rule(1, "", "Enabled", "").replacen("Enabled", "Disabled", 1),
    ] {
        assert!(!parsed(&narrower).takes_everything(), "{narrower}");
    }
}

#[test]
fn an_invalid_configuration_gets_the_error_of_s3() {
    let plain = rule(1, "", "Enabled", "");
    for (rules, code) in [
        (String::new(), "MalformedXML"),
        (plain.replacen("Enabled", "enabled", 1), "MalformedXML"),
        (rule(1, "", "Enabled", "<Prefix>a</Prefix>"), "MalformedXML"),
        (rule(1, &format!("<Prefix>a</Prefix>{TAG}"), "Disabled", ""), "MalformedXML"),
        (rule(1, TAG, "Enabled", ""), "InvalidRequest"),
        (rule(-1, "", "Enabled", ""), "InvalidRequest"),
        (plain.repeat(2), "InvalidRequest"),
        (plain.replace("<Priority>1</Priority>", ""), "InvalidRequest"),
        (legacy_rule("<Priority>1</Priority><Filter></Filter>"), "InvalidRequest"),
        (legacy_rule("<Priority>1</Priority>"), "InvalidRequest"),
        ([plain.clone(), legacy_rule("")].concat(), "InvalidRequest"),
        (["ab", "b", "a"].map(|text| legacy_rule(&format!("<Prefix>{text}</Prefix>"))).concat(), "InvalidRequest"),
        ([1, 2].map(|priority| rule(priority, "", "Enabled", "<ID>x</ID>")).concat(), "InvalidArgument"),
        (plain.replace(ARN_PREFIX, ""), "InvalidArgument"),
        (plain.replace("copy", "copy/../other"), "InvalidArgument"),
        (plain.replace("</Bucket>", "</Bucket><StorageClass>COLD</StorageClass>"), "InvalidStorageClass"),
    ] {
        assert_eq!(ReplicationRules::parse(&configuration(&rules)).unwrap_err().code().as_str(), code, "{rules}");
    }
}

/// Parses a configuration as a client's request is parsed. A refusal is its status and its text.
fn received(rules: &str) -> Result<ReplicationRules, (u16, String)> {
    let plain = holdfast_gateway_protocol::xml::plain(Operation::PutBucketReplication, configuration(rules).as_bytes())
        .map_err(|refusal| (refusal.status.as_u16(), format!("{:?}", refusal.details)))?;
    ReplicationRules::parse(&plain)
        .map_err(|error| (error.status_code().unwrap().as_u16(), error.message().unwrap_or_default().to_owned()))
}

#[test]
fn what_is_not_offered_is_a_501_that_names_it_unless_it_is_disabled() {
    let plain = rule(1, "", "Enabled", "");
    let in_rule = |more: &str| rule(1, "", "Enabled", more);
    let in_destination = |more: &str| plain.replace("</Bucket>", &format!("</Bucket>{more}"));
    let on = |name: &str, more: &str| format!("<{name}><Status>Enabled</Status>{more}</{name}>");
    let criterion = |name| in_rule(&format!("<SourceSelectionCriteria>{}</SourceSelectionCriteria>", on(name, "")));
    let owner = "<AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation>";
    for (name, rules, can_be_disabled) in [
        ("ReplicationTime", in_destination(&on("ReplicationTime", "<Time><Minutes>15</Minutes></Time>")), true),
        ("Metrics", in_destination(&on("Metrics", "")), true),
        ("ReplicaModifications", criterion("ReplicaModifications"), true),
        ("DeleteReplication", in_rule(&on("DeleteReplication", "")), true),
        ("AccessControlTranslation", in_destination(owner), false),
        ("Filter/Or", rule(1, "<Or></Or>", "Enabled", ""), false),
        ("more than one", [plain.clone(), rule(2, "", "Enabled", "").replace("copy", "other")].concat(), false),
    ] {
        let (status, text) = received(&rules).unwrap_err();
        assert!(status == 501 && text.contains(name), "{name}: {status} {text}");
        if can_be_disabled {
            let disabled = rules.replace(&format!("<{name}><Status>Enabled"), &format!("<{name}><Status>Disabled"));
            assert_eq!(received(&disabled), Ok(parsed(&plain)), "{name}");
        }
    }
}

#[test]
fn sse_kms_objects_are_taken_only_on_request() {
    let objects = "<SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>";
    let plain = rule(1, "", "Enabled", "");
    let with_kms = rule(1, "", "Enabled", &format!("<SourceSelectionCriteria>{objects}</SourceSelectionCriteria>"));
    let with_key = |rules: &str, key: &str| {
        let key =
            format!("<EncryptionConfiguration><ReplicaKmsKeyID>{key}</ReplicaKmsKeyID></EncryptionConfiguration>");
        received(&rules.replace("</Bucket>", &format!("</Bucket>{key}")))
    };
    let takes = |rules: ReplicationRules| rules.rule_for("a", &[]).unwrap().kms_objects;
    let everything = ReplicationRules::parse(&ReplicationRules::everything("copy")).unwrap();
    assert_eq!([parsed(&plain), parsed(&with_kms), everything].map(takes), [false, true, true]);
    let keyed = with_key(&with_kms, "k").unwrap();
    assert_eq!(keyed.rule_for("a", &[]).unwrap().replica_key.as_deref(), Some("k"));
    assert!(!keyed.takes_everything(), "a standby keeps the key ID");
    assert_eq!([with_key(&plain, "k"), with_key(&with_kms, "a b")].map(|rules| rules.unwrap_err().0), [400; 2]);
}

#[test]
fn the_empty_elements_of_minios_clients_count_as_absent() {
    let empty = "<ID></ID><DeleteReplication><Status></Status></DeleteReplication>\
        <ExistingObjectReplication><Status></Status></ExistingObjectReplication>";
    let verbose = rule(1, "<Prefix>a</Prefix><And></And><Tag></Tag>", "Enabled", empty);
    assert_eq!(received(&verbose), Ok(parsed(&rule(1, "<Prefix>a</Prefix>", "Enabled", ""))));
}
