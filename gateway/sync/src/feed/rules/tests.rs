use holdfast_gateway_protocol::fixtures::{bucket, change};
use holdfast_wire::feed::ChangeKind;

use super::*;

const AWS: &str = "arn:aws:sqs:us-east-1:000000000000:thumbs";
const MINIO: &str = "arn:minio:sqs::thumbs:webhook";
const CREATED: &str = "<Event>s3:ObjectCreated:*</Event>";

fn parse(rules: &str) -> Result<NotificationRules, RuleError> {
    NotificationRules::parse(&format!("<NotificationConfiguration>{rules}</NotificationConfiguration>"))
}

fn queue(arn: &str, rest: &str) -> String {
    format!("<QueueConfiguration><Queue>{arn}</Queue>{rest}</QueueConfiguration>")
}

fn filtered(arn: &str, filters: &[(&str, &str)]) -> String {
    let rule =
        |(name, value): &(&str, &str)| format!("<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>");
    queue(arn, &format!("{CREATED}<Filter><S3Key>{}</S3Key></Filter>", filters.iter().map(rule).collect::<String>()))
}

fn selects(rules: &NotificationRules, key: &str) -> bool {
    rules.matching("thumbs", &change(ChangeKind::Put, key)).is_some()
}

/// A bucket that has stored the rules.
fn stored(rules: &NotificationRules) -> Bucket {
    let mut bucket = bucket();
    let Some(BucketChange::Feed(FeedChange::Notify { document, .. })) = rules.change_for(&bucket) else { panic!() };
    bucket.configuration.documents.insert(Document::Notification, document.unwrap());
    bucket
}

#[test]
fn queues_topics_and_functions_name_remotes() {
    let topic = "<Topic>arn:aws:sns:eu-west-1:123456789012:audit</Topic><Event>s3:ObjectRemoved:*</Event>";
    let function = "<CloudFunction>arn:aws:lambda:::function:thumbs</CloudFunction><Event>s3:ObjectAcl:Put</Event>";
    let rules = parse(&format!(
        "{}<TopicConfiguration><Id>t</Id>{topic}</TopicConfiguration>\
         <CloudFunctionConfiguration><Id>f</Id>{function}</CloudFunctionConfiguration>",
        queue(AWS, &format!("<Id>q</Id>{CREATED}"))
    ));
    let rules = NotificationRules::of(&stored(&rules.unwrap())).unwrap();
    assert_eq!(Vec::from_iter(rules.targets()), ["audit", "thumbs"]);
    let matching = |target, kind| rules.matching(target, &change(kind, "k"));
    assert_eq!(matching("thumbs", ChangeKind::Completed), Some("q"));
    assert_eq!(matching("thumbs", ChangeKind::AclChanged), Some("f"));
    assert_eq!(matching("audit", ChangeKind::Covered), Some("t"));
    assert_eq!((matching("thumbs", ChangeKind::Removed), matching("audit", ChangeKind::Expired)), (None, None));
    assert_eq!((matching("thumbs", ChangeKind::Differs), matching("thumbs", ChangeKind::Damaged)), (None, None));
}

#[test]
fn filter_values_are_encoded_for_aws_and_literal_for_minio() {
    let aws = parse(&filtered(AWS, &[("Prefix", "a+b%2B/"), ("suffix", ".jpg")])).unwrap();
    assert!(selects(&aws, "a b+/c.jpg") && !selects(&aws, "a+b%2B/c.jpg") && !selects(&aws, "a b+/c.png"));
    let minio = parse(&filtered(MINIO, &[("prefix", "a+b%2B/*"), ("suffix", "*.jpg")])).unwrap();
    assert!(selects(&minio, "a+b%2B/c.jpg") && !selects(&minio, "a b+/c.jpg"));
}

#[test]
fn the_default_rule_of_mc_is_accepted_although_reads_make_no_events() {
    let events = format!("{CREATED}<Event>s3:ObjectAccessed:*</Event><Filter><S3Key></S3Key></Filter>");
    assert!(selects(&parse(&queue(MINIO, &events)).unwrap(), "k"));
    assert!(parse(&queue(AWS, &events)).unwrap_err().is_unsupported());
    assert!(parse(&queue(MINIO, "<Event>s3:ObjectAccessed:*</Event>")).unwrap_err().is_unsupported());
    assert!(parse("<EventBridgeConfiguration></EventBridgeConfiguration>").unwrap_err().is_unsupported());
}

#[test]
fn an_invalid_configuration_is_rejected_with_its_cause() {
    let named = queue(AWS, &format!("<Id>x</Id>{CREATED}"));
    let targets = (0..=NOTIFICATION_TARGETS).map(|number| queue(&format!("{AWS}{number}"), CREATED)).collect();
    for (rules, cause) in [
        (queue("thumbs", CREATED), "not a valid ARN"),
        (queue("arn:aws:sns:::thumbs", CREATED), "arn:aws:sqs:REGION"),
        (queue("arn:aws:sqs:::a strict=b", CREATED), "not a valid ARN"),
        (queue("arn:minio:sqs::thumbs:amqp", CREATED), "\"amqp\""),
        (queue(AWS, "<Event>s3:ObjectMade:*</Event>"), "s3:ObjectMade:*"),
        (filtered(AWS, &[("infix", "a")]), "prefix or suffix"),
        (filtered(AWS, &[("prefix", "a"), ("Prefix", "b")]), "only one prefix"),
        (filtered(AWS, &[("prefix", "%FF")]), "URL-encoded"),
        (filtered(AWS, &[("suffix", &"a".repeat(1025))]), "1024 bytes"),
        (filtered(MINIO, &[("prefix", "a/*/b")]), "wildcard"),
        (named.repeat(2), "the ID \"x\""),
        (queue(AWS, CREATED).repeat(NOTIFICATION_RULES + 1), "100 notification rules"),
        (targets, "16 notification targets"),
    ] {
        let error = parse(&rules).unwrap_err();
        assert!(error.to_string().contains(cause) && !error.is_unsupported(), "{error}");
    }
}

#[test]
fn a_rule_that_mc_adds_again_is_stored_once() {
    let first = queue(MINIO, &format!("<Id>first</Id>{CREATED}"));
    assert_eq!(parse(&(first.clone() + &queue(MINIO, CREATED))), parse(&first));
    assert_eq!(parse(&(first + &filtered(MINIO, &[("prefix", "a")]))).unwrap().rules().len(), 2);
}

#[test]
fn generated_ids_are_unique_and_setting_the_same_rules_changes_nothing() {
    let rules = || parse(&queue(AWS, CREATED).repeat(2)).unwrap();
    assert_ne!(rules().rules()[0].id(), rules().rules()[1].id());
    assert_eq!(rules().change_for(&stored(&rules())), None);
    let none = parse("").unwrap();
    assert_eq!(none.change_for(&bucket()), None);
    let removal = FeedChange::Notify { document: None, targets: BTreeSet::new() };
    assert_eq!(none.change_for(&stored(&rules())), Some(BucketChange::Feed(removal)));
}

#[test]
fn plain_rules_survive_being_stored() {
    let plain = [PlainRule {
        id: Some("a <&> b".to_owned()),
        target: "thumbs".to_owned(),
        events: vec!["s3:ObjectCreated:Put".to_owned()],
        prefix: "50% + ü/".to_owned(),
        suffix: String::new(),
    }];
    let rules = NotificationRules::of(&stored(&NotificationRules::from_plain(&plain, "us-east-1").unwrap())).unwrap();
    assert_eq!(rules.plain(), plain);
    assert!(selects(&rules, "50% + ü/k"));
}
