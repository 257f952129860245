//! Notification configurations: the stored form of an accepted one can be read and put again, and selects the keys that
//! a plain reading of the rules selects.

use arbitrary::Unstructured;
use holdfast_gateway_sync::feed::rules::NotificationRules;
use holdfast_test_node::{BUCKET, webhook};
use holdfast_wire::configuration::Document;

use super::configuration::{AFFIXES, KEYS, leaf, put, sent, text, within, written};
use super::{one, signed};
use crate::stand::FuzzGateway;

const TARGET: &str = "/bucket?notification";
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

/// A rule, and which of the [`KEYS`] it selects when they are put. That is `None` if the rule has characters that AWS
/// and MinIO read differently.
fn rule(u: &mut Unstructured<'_>) -> arbitrary::Result<(String, Option<[bool; KEYS.len()]>)> {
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

/// Returns whether rules were stored.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let rules = (0..u.int_in_range(1..=4)?).map(|_| rule(u)).collect::<arbitrary::Result<Vec<_>>>()?;
    let document = within("NotificationConfiguration", &rules.iter().map(|(xml, _)| xml.as_str()).collect::<String>());
    let (body, is_intact) = sent(u, &document)?;
    FuzzGateway::with(|stand| {
        add_target(stand);
        let Some(kept) = put(stand, TARGET, Document::Notification, &body) else { return Ok(false) };
        let parsed = NotificationRules::parse(&kept).unwrap_or_else(|error| panic!("{error}: {kept}"));
        let selections: Option<Vec<_>> = rules.iter().map(|(_, selected)| *selected).collect();
        if let Some(selections) = selections.filter(|_| is_intact) {
            let expected: [bool; KEYS.len()] = std::array::from_fn(|key| selections.iter().any(|rule| rule[key]));
            assert_eq!(KEYS.map(|key| parsed.matching("hook", &written(key)).is_some()), expected, "{document}");
        }
        let returned = stand.ask([signed("GET", TARGET, Vec::new())]).body;
        stand.reset();
        add_target(stand);
        assert_eq!(put(stand, TARGET, Document::Notification, &returned).as_ref(), Some(&kept));
        Ok(true)
    })
}
