//! Notification configurations: the stored form of an accepted one can be read and put again, and selects the keys that
//! a plain reading of the rules selects.

use arbitrary::Unstructured;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml;
use holdfast_gateway_sync::feed::rules::NotificationRules;
use holdfast_test_node::{BUCKET, webhook};
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::feed::FeedChange;

use super::configuration::{AFFIXES, KEYS, leaf, sent, text, within};
use super::one;
use crate::samples::{bucket, written};
use crate::stand::FuzzGateway;

/// The element of a rule, the element of its ARN, and an ARN of the target `hook`.
const KINDS: [(&str, &str, &str); 4] = [
    ("QueueConfiguration", "Queue", "arn:aws:sqs:us-east-1:1:hook"),
    ("QueueConfiguration", "Queue", "arn:minio:sqs::hook:webhook"),
    ("TopicConfiguration", "Topic", "arn:aws:sns:::hook"),
    ("CloudFunctionConfiguration", "CloudFunction", "arn:aws:lambda:::function:hook"),
];
const EVENTS: [&str; 4] = ["s3:ObjectCreated:*", "s3:ObjectCreated:Put", "s3:ObjectCreated:Copy", "s3:ObjectRemoved:*"];

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

/// Which of the [`KEYS`] are selected when they are put. It is `None` if a rule has characters that AWS and MinIO read
/// differently.
type Selection = Option<[bool; KEYS.len()]>;

fn rule(u: &mut Unstructured<'_>) -> arbitrary::Result<(String, Selection)> {
    let &(name, destination, arn) = one(u, &KINDS)?;
    let event = *one(u, &EVENTS)?;
    let id = within("Id", one(u, &["", "", "", "one", "&lt;2&gt;"])?);
    let (mut filters, mut values) = (String::new(), [String::new(), String::new()]);
    for (name, value) in ["prefix", "Suffix"].into_iter().zip(&mut values) {
        if u.arbitrary()? {
            let element = leaf(u, "Value", &AFFIXES)?;
            *value = text(&element, &["Value"]).unwrap_or_default();
            filters += &within("FilterRule", &[within("Name", name), element].concat());
        }
    }
    let filter = if filters.is_empty() { filters } else { within("Filter", &within("S3Key", &filters)) };
    let xml = within(name, &[id, leaf(u, destination, &[arn])?, within("Event", event), filter].concat());
    let [prefix, suffix] = &values;
    let selected = KEYS.map(|key| EVENTS[..2].contains(&event) && key.starts_with(prefix) && key.ends_with(suffix));
    Ok((xml, (!values.concat().contains(['%', '+', '*'])).then_some(selected)))
}

/// Adds the target `hook`, and opens it to the bucket.
pub fn add_target(stand: &FuzzGateway) {
    stand.on_node(async |node| node.set_remote("hook", webhook(BUCKET)).await);
}

pub fn document(u: &mut Unstructured<'_>) -> arbitrary::Result<(String, Selection)> {
    let rules = (0..u.int_in_range(1..=4)?).map(|_| rule(u)).collect::<arbitrary::Result<Vec<_>>>()?;
    let document = within("NotificationConfiguration", &rules.iter().map(|(xml, _)| xml.as_str()).collect::<String>());
    let selections: Option<Vec<_>> = rules.iter().map(|(_, selected)| *selected).collect();
    Ok((document, selections.map(|rules| std::array::from_fn(|key| rules.iter().any(|rule| rule[key])))))
}

/// What PutBucketNotificationConfiguration stores for this body if its targets exist; `None` if it stores no rules.
pub fn stored_form(body: &[u8]) -> Option<String> {
    let plain = xml::plain(Operation::PutBucketNotificationConfiguration, body).ok()?;
    match NotificationRules::parse(&plain).ok()?.change_for(&bucket())? {
        BucketChange::Feed(FeedChange::Notify { document, .. }) => document,
        other => panic!("unexpected change: {other:?}"),
    }
}

/// Returns whether the rules were accepted.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let (document, selection) = document(u)?;
    let (body, is_intact) = sent(u, &document)?;
    let Some(kept) = stored_form(&body) else { return Ok(false) };
    assert_eq!(stored_form(kept.as_bytes()).as_ref(), Some(&kept));

    let parsed = NotificationRules::parse(&kept).unwrap_or_else(|error| panic!("{error}: {kept}"));
    let targets = parsed.targets();
    if let Some(expected) = selection.filter(|_| is_intact) {
        let is_selected = |key| targets.iter().any(|target| parsed.matching(target, &written(key)).is_some());
        assert_eq!(KEYS.map(is_selected), expected, "{document}");
    }
    Ok(true)
}
