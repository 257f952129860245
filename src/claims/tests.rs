//! The rules of the pure core. `tests/claims` runs the whole provisioner, and kills it after every step.

use std::time::Duration;

use holdfast_wire::usage::Quota;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::backlog::Backlog;
use super::claim::{Claim, ClaimId, FINALIZER, LABEL, Phase, is_object_name};
use super::class::Class;
use super::goal::{self, Goal, RecordLookup};
use super::kubernetes::Kind;
use super::plan::{self, BucketFacts, BucketStep, ClaimStep, Outputs, RecordStep, Step, StoreFacts};
use super::problem::{Problem, Remedy};
use super::record::Record;
use super::{access, manifest, watch};
use crate::config::ClaimsConfig;

const UID: &str = "c1178d61-1517-431f-8408-ec4c9fa50bee";

fn config() -> ClaimsConfig {
    ClaimsConfig {
        provisioner: "objects.holdfast.io/holdfast".to_owned(),
        bucket_host: "holdfast.objects.svc".to_owned(),
        bucket_port: 80,
        namespaces: Vec::new(),
        kubernetes_url: String::new(),
        service_account: Default::default(),
    }
}

fn claim(uid: &str, spec: Value) -> Claim {
    let metadata = json!({ "namespace": "team", "name": "photos", "uid": uid });
    Claim::parse(&json!({ "metadata": metadata, "spec": spec })).unwrap()
}

fn bound(uid: &str) -> Claim {
    let mut claim = claim(uid, json!({ "storageClassName": "buckets", "bucketName": "photos" }));
    claim.metadata.finalizers.push(FINALIZER.to_owned());
    Claim { phase: Some(Phase::Bound), label: config().label(), ..claim }
}

fn class(parameters: Value) -> Class {
    let (metadata, provisioner) = (json!({ "name": "buckets" }), config().provisioner);
    let class = json!({ "metadata": metadata, "provisioner": provisioner, "reclaimPolicy": "Delete", "parameters": parameters });
    Class::parse(&class).unwrap()
}

fn decide(claim: &Claim, class: &Class) -> Goal {
    goal::decide(&config(), Some(claim), RecordLookup::Free("obc-team-photos".to_owned()), Some(class))
}

/// The record of a bound claim, as the API server returns it.
fn stored(claim: &Claim, parameters: Value) -> Record {
    let Goal::Bind(planned, _) = decide(claim, &class(parameters)) else { panic!("the claim is refused") };
    let object = manifest::object_bucket(&config(), &planned, "us-east-1");
    assert_eq!(object["metadata"]["labels"][LABEL], "objects.holdfast.io-holdfast");
    let record = Record::parse(&object).unwrap();
    assert_eq!(Record { metadata: None, ..record.clone() }, planned);
    Record { phase: Some(Phase::Bound), ..record }
}

fn with_bucket(bucket: BucketFacts) -> StoreFacts {
    StoreFacts { bucket: Some(bucket), ..StoreFacts::default() }
}

#[test]
fn a_class_starts_a_history_which_delays_the_deletion_of_the_bucket() {
    let claim = bound(UID);
    let record = stored(&claim, json!({ "historyDays": "7" }));
    let own = BucketFacts { is_own: true, has_grant: true, ..BucketFacts::default() };

    let unbound = Record { phase: None, ..record.clone() };
    let outputs = Outputs { has_secret: Some(false), has_config_map: Some(false) };
    let next = plan::bind(&claim, &claim.label, &unbound, Quota::default(), &with_bucket(own.clone()), outputs);
    assert_eq!(next, Ok(Some(Step::Bucket(BucketStep::StartHistory(7)))));

    let empty = BucketFacts { is_empty: true, holds_history: true, ..own };
    let next = plan::release(Some(&claim), Some(&record), &with_bucket(empty.clone()));
    assert_eq!(next, Ok(Some(Step::Bucket(BucketStep::StartEmptying))), "without the rule, a rewind would succeed");

    let emptied = with_bucket(BucketFacts { is_emptying: true, ..empty });
    assert_eq!(plan::release(Some(&claim), Some(&record), &emptied), Err(Problem::History("photos".to_owned())));
    assert!(class(json!({ "historyDays": "0" })).parameters.unwrap_err().starts_with("historyDays"));
}

#[test]
fn a_class_chooses_the_placement_of_new_buckets() {
    let placement = |parameters| stored(&bound(UID), parameters).placement.as_str();
    assert_eq!([placement(json!({})), placement(json!({ "placement": "key" }))], ["root", "key"]);
    let shared = json!({ "placement": "key", "bucketName": "shared", "namespaces": "team" });
    for invalid in [json!({ "placement": "hash" }), shared] {
        assert!(class(invalid).parameters.unwrap_err().starts_with("placement"));
    }
}

#[test]
fn a_class_has_limits_for_the_tenant_of_each_namespace() {
    let limits =
        json!({ "tenantRequests": "500", "tenantBandwidth": "1Mi", "tenantBuckets": "2k", "tenantSize": "3G" });
    let record = stored(&bound(UID), limits);
    assert_eq!(record.tenant_limits.to_string(), "requests=500 bandwidth=1048576 buckets=2000 bytes=3000000000");
    assert_eq!(access::tenant(&record.claim), "namespace/team");

    for (key, value) in [("tenantRequests", "0"), ("tenantBuckets", "1.5"), ("tenantSize", "lots"), ("tenantX", "1")] {
        assert!(class(json!({ key: value })).parameters.unwrap_err().contains(key));
    }
}

#[test]
fn generated_names_are_valid_and_never_collide() {
    for prefix in ["photo-booth", &"x".repeat(300), "abcdefghijklmnopqrstuvwxy.z"] {
        let record = stored(&claim(UID, json!({ "generateBucketName": prefix, "bucketName": null })), json!({}));
        assert!(record.bucket.ends_with(UID) && record.bucket.len() <= 63, "{}", record.bucket);
    }
    let id = |namespace: &str, name: &str, uid: &str| ClaimId {
        namespace: namespace.into(),
        name: name.into(),
        uid: uid.into(),
    };
    assert_ne!(Record::names(&id("a-b", "c", "1"))[1], Record::names(&id("a", "b-c", "2"))[1]);
    let long = Record::names(&id("team", &"x.".repeat(126), UID));
    assert!(long.len() == 1 && is_object_name(&long[0]) && !long[0].contains(".-"), "{long:?}");
    let long = ClaimsConfig { provisioner: format!("{}.holdfast.io/a", "n".repeat(63)), ..config() };
    assert_eq!(long.label().len(), 63);
}

#[test]
fn a_record_names_its_claim_under_either_schema() {
    let record = stored(&bound(UID), json!({}));
    let written = manifest::object_bucket(&config(), &record, "us-east-1");
    let mut pruned = written.clone();
    pruned["spec"]["claimRef"] = json!({});
    assert_eq!(Record::parse(&pruned).map(|read| read.claim), Some(record.claim));

    let mut older = written;
    older["spec"]["additionalState"]["claimUid"] = Value::Null;
    let older = Record::parse(&older).unwrap();
    let goal = goal::decide(&config(), Some(&bound(UID)), RecordLookup::Found(Box::new(older.clone())), None);
    assert_eq!(goal, Goal::Identify(older));
}

#[test]
fn a_claim_without_a_name_for_its_record_can_be_deleted() {
    let mut claim = bound(UID);
    let goal = |claim: &Claim| goal::decide(&config(), Some(claim), RecordLookup::NamesTaken, Some(&class(json!({}))));
    assert_eq!(goal(&claim), Goal::Refuse(Problem::NoRecordName));
    claim.metadata.is_deleting = true;
    assert_eq!(goal(&claim), Goal::Release(None));
}

#[test]
fn a_tenant_cannot_change_the_terms_of_a_record() {
    let record = Record { deletes: false, ..stored(&bound(UID), json!({ "maxSize": "1G" })) };
    let edited =
        claim(UID, json!({ "bucketName": "payroll", "additionalConfig": { "maxSize": "9G", "maxObjects": "5" } }));
    let goal =
        goal::decide(&config(), Some(&edited), RecordLookup::Found(Box::new(record.clone())), Some(&class(json!({}))));
    assert_eq!(goal, Goal::Bind(record, Quota { bytes: Some(1_000_000_000), objects: Some(5) }));
}

#[test]
fn claims_of_other_provisioners_are_left_alone() {
    let theirs = Class { provisioner: "rook-ceph.ceph.rook.io/bucket".to_owned(), ..class(json!({})) };
    assert_eq!(decide(&claim(UID, json!({ "bucketName": "photos" })), &theirs), Goal::Ignore);
    let mut bound_by_rook = Claim { label: "rook-ceph.ceph.rook.io-bucket".to_owned(), ..bound(UID) };
    assert_eq!(decide(&bound_by_rook, &class(json!({}))), Goal::Ignore);
    bound_by_rook.metadata.is_deleting = true;
    assert_eq!(decide(&bound_by_rook, &class(json!({}))), Goal::Ignore);
    let record = Box::new(Record { provisioner: String::new(), ..stored(&bound(UID), json!({})) });
    assert_eq!(goal::decide(&config(), Some(&bound(UID)), RecordLookup::Found(record), None), Goal::Ignore);
}

#[test]
fn a_claim_that_loses_the_race_for_a_name_gives_up_its_record() {
    let (claim, foreign) = (bound(UID), with_bucket(BucketFacts::default()));
    let next =
        |record: &Record| plan::bind(&claim, &claim.label, record, Quota::default(), &foreign, Outputs::default());
    let record = stored(&claim, json!({}));
    assert_eq!(next(&record), Err(Problem::BucketLost("photos".to_owned())));
    let record = Record { phase: None, ..record };
    assert_eq!(next(&record), Ok(Some(Step::Record(RecordStep::Delete))));
    assert_eq!(next(&Record { metadata: None, ..record }), Err(Problem::BucketExists("photos".to_owned())));
}

#[test]
fn a_secret_that_cannot_be_checked_is_neither_skipped_nor_given_a_new_key() {
    let record = stored(&bound(UID), json!({}));
    let bucket = BucketFacts { is_own: true, has_grant: true, ..BucketFacts::default() };
    let next = |phase: Option<Phase>, has_key: bool, has_config_map: bool| {
        let claim = Claim { phase, ..bound(UID) };
        let store = StoreFacts { has_key, ..with_bucket(bucket.clone()) };
        let outputs = Outputs { has_secret: None, has_config_map: Some(has_config_map) };
        plan::bind(&claim, &claim.label, &record, Quota::default(), &store, outputs)
    };
    assert_eq!(next(Some(Phase::Bound), true, true), Ok(None));
    assert_eq!(next(Some(Phase::Bound), false, true), Err(Problem::KeyRemoved));
    assert_eq!(next(None, true, false), Ok(Some(Step::CreateSecret)));
    assert_eq!(next(None, true, true), Ok(Some(Step::Claim(ClaimStep::Link))));
}

#[test]
fn data_is_deleted_only_if_every_condition_holds() {
    let claim = bound(UID);
    for case in 0..256_u32 {
        let [has_claim, deletes, is_shared, is_own, is_linked, is_standby, has_user, is_empty] =
            std::array::from_fn(|bit| (case >> bit) & 1 == 1);
        let record = Record { deletes, is_shared, ..stored(&claim, json!({})) };
        let bucket = BucketFacts { is_own, is_linked, is_empty, ..BucketFacts::default() };
        let store = StoreFacts { is_standby, has_user, ..with_bucket(bucket) };
        let next = plan::release(has_claim.then_some(&claim), Some(&record), &store);
        let destroys = matches!(next, Ok(Some(Step::Bucket(BucketStep::StartEmptying | BucketStep::Delete))));
        let may = has_claim && deletes && is_own && !(is_shared || is_linked || is_standby || has_user);
        assert_eq!(destroys, may, "{case:08b}: {next:?}");
    }
}

#[test]
fn a_bucket_that_is_to_stay_is_no_longer_emptied() {
    let claim = bound(UID);
    let record = stored(&claim, json!({}));
    let stops = |claim: Option<&Claim>, bucket: BucketFacts| {
        plan::release(claim, Some(&record), &with_bucket(bucket)) == Ok(Some(Step::Bucket(BucketStep::StopEmptying)))
    };
    let own = BucketFacts { is_own: true, is_claimed: true, is_emptying: true, ..BucketFacts::default() };
    assert!(stops(None, own.clone()));
    assert!(stops(Some(&claim), BucketFacts { is_linked: true, ..own.clone() }));
    assert!(stops(Some(&claim), BucketFacts { is_own: false, is_claimed: false, ..own.clone() }));
    assert!(!stops(Some(&claim), BucketFacts { is_own: false, ..own.clone() }), "a later claim is emptying its bucket");
    assert!(!stops(Some(&claim), own));
}

#[test]
fn a_standby_changes_nothing_and_keeps_the_finalizer() {
    let (claim, store) = (bound(UID), StoreFacts { is_standby: true, has_user: true, ..StoreFacts::default() });
    let record = stored(&claim, json!({}));
    assert_eq!(plan::bind(&claim, "", &record, Quota::default(), &store, Outputs::default()), Err(Problem::Standby));
    assert_eq!(plan::release(Some(&claim), Some(&record), &store), Err(Problem::Standby));
}

fn listed() -> Backlog {
    let mut backlog = Backlog::new(&config());
    [Kind::Claims, Kind::Records, Kind::Classes].into_iter().for_each(|kind| backlog.watching(kind));
    backlog
}

#[test]
fn bound_claims_cause_no_work_until_they_change() {
    let (mut backlog, now) = (listed(), Instant::now());
    let record = stored(&bound(UID), json!({}));
    for number in 0..5000 {
        let claim = bound(&number.to_string());
        backlog.put_record(Record { claim: claim.id.clone(), ..record.clone() }, now);
        backlog.put_claim(claim, now);
    }
    assert_eq!((backlog.take(now), backlog.next_due(), backlog.counts().bound), (None, None, 5000));
    backlog.put_claim(bound("7"), now);
    backlog.put_claim(Claim { digest: 1, ..bound("8") }, now);
    backlog.remove_claim("9", now);
    let due: Vec<_> = std::iter::from_fn(|| backlog.take(now)).map(|job| job.claim.uid).collect();
    assert_eq!(due, ["8", "9"]);
}

#[test]
fn only_a_complete_watch_after_a_recent_list_is_continued() {
    assert!(watch::may_continue(true, Duration::from_secs(250)));
    assert!(!watch::may_continue(true, Duration::from_secs(300)));
    assert!(!watch::may_continue(false, Duration::ZERO));
}

#[test]
fn a_list_finds_a_claim_that_has_returned_to_an_earlier_phase() {
    let (mut backlog, now) = (listed(), Instant::now());
    backlog.put_record(stored(&bound(UID), json!({})), now);
    backlog.put_claim(bound(UID), now);
    backlog.review(now);
    assert_eq!(backlog.take(now), None);

    backlog.put_claim(Claim { phase: None, ..bound(UID) }, now);
    backlog.review(now);
    assert!(backlog.take(now).is_some());
}

#[test]
fn a_key_without_a_claim_is_reported_once_and_revoked_only_with_a_record() {
    let (mut backlog, now) = (listed(), Instant::now());
    let [live, released, lost] = ["a", "b", "c"].map(|digit| bound(&UID.replace('e', digit)));
    let key = |claim: &Claim| (access::key_id(&claim.id), access::user(&claim.id));
    let keys = vec![key(&live), key(&released), key(&lost)];
    backlog.put_record(stored(&live, json!({})), now);
    backlog.put_claim(live, now);
    let record = stored(&released, json!({}));
    backlog.put_record(Record { phase: Some(Phase::Released), metadata: None, ..record }, now);
    backlog.review(now);
    assert!(backlog.take(now).is_none() && backlog.is_key_check_due());

    assert_eq!(backlog.check_keys(keys.clone(), now), [key(&lost)]);
    assert_eq!(backlog.take(now).map(|job| job.claim), Some(released.id));
    assert!(backlog.check_keys(keys, now).is_empty() && !backlog.is_key_check_due());
    assert_eq!(backlog.counts().orphaned_keys, 1);

    backlog.review(now);
    backlog.watch_failed(Kind::Claims, "no response".to_owned());
    assert!(!backlog.is_key_check_due());
}

#[test]
fn retries_slow_down_and_a_standby_only_waits() {
    let (mut backlog, mut now) = (listed(), Instant::now());
    backlog.put_claim(claim(UID, json!({})), now);
    let mut delays = Vec::new();
    for _ in 0..40 {
        let job = backlog.take(now).unwrap();
        backlog.postpone(job, Remedy::Retry, now);
        delays.push(backlog.next_due().unwrap() - now);
        now = backlog.next_due().unwrap();
    }
    assert!(delays.is_sorted() && delays[0] < Duration::from_secs(1) && delays[39] == Duration::from_secs(600));
    let job = backlog.take(now).unwrap();
    backlog.postpone(job, Remedy::Promotion, now);
    assert!(backlog.awaits_promotion() && backlog.take(now + Duration::from_secs(3600)).is_none());
    backlog.promoted(now);
    assert!(backlog.take(now).is_some() && !backlog.awaits_promotion());
}
