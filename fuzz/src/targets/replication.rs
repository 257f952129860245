//! Replication configurations: an accepted one means the same in its stored form, and selects the keys that a plain
//! reading of the rules selects.

use arbitrary::Unstructured;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml;
use holdfast_gateway_protocol::xml::stored;
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use s3s::dto::ReplicationConfiguration;

use super::configuration::{AFFIXES, KEYS, leaf, optional, sent, text, within};
use crate::samples::written;

const STATES: [&str; 3] = ["Enabled", "Enabled", "Disabled"];

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

fn switch(u: &mut Unstructured<'_>, name: &str) -> arbitrary::Result<String> {
    Ok(within(name, &leaf(u, "Status", &STATES)?))
}

/// A rule, and its prefix if it is enabled. Only the second version of the schema has filters.
fn rule(u: &mut Unstructured<'_>, number: u8, has_filter: bool) -> arbitrary::Result<(String, Option<String>)> {
    let (status, prefix) = (leaf(u, "Status", &STATES)?, leaf(u, "Prefix", &AFFIXES)?);
    let selected = text(&prefix, &["Prefix"]).filter(|_| status == "<Status>Enabled</Status>");
    let number = number.to_string();
    let mut parts = vec![optional(u, "ID", &[number.as_str(), ""])?, status];
    if has_filter {
        let filter = match u.int_in_range(0..=3)? {
            3 => {
                let tag = [leaf(u, "Key", &["k", "é"])?, leaf(u, "Value", &["v", ""])?].concat();
                within("And", &[prefix, within("Tag", &tag)].concat())
            }
            _ => prefix,
        };
        parts.extend([within("Filter", &filter), leaf(u, "Priority", &[number.as_str()])?]);
        parts.push(switch(u, "DeleteMarkerReplication")?);
    } else {
        parts.push(prefix);
    }
    match u.int_in_range(0..=7)? {
        5 => parts.push(switch(u, "DeleteReplication")?),
        6 => parts.push(switch(u, "ExistingObjectReplication")?),
        7 => parts.push(within("SourceSelectionCriteria", &switch(u, "SseKmsEncryptedObjects")?)),
        _ => {}
    }
    let destination = [leaf(u, "Bucket", &["arn:aws:s3:::copy"])?, optional(u, "StorageClass", &["STANDARD", ""])?];
    parts.push(within("Destination", &destination.concat()));
    Ok((within("Rule", &parts.concat()), selected))
}

/// Returns whether the document was accepted.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let has_filter = u.arbitrary()?;
    let rules = (0..u.int_in_range(1..=3)?).map(|number| rule(u, number, has_filter));
    let (rules, prefixes): (String, Vec<_>) = rules.collect::<arbitrary::Result<Vec<_>>>()?.into_iter().unzip();
    let document = within("ReplicationConfiguration", &format!("<Role></Role>{rules}"));
    let (body, is_intact) = sent(u, &document)?;
    let Ok(plain) = xml::plain(Operation::PutBucketReplication, &body) else { return Ok(false) };
    let Ok(parsed) = ReplicationRules::parse(&plain) else { return Ok(false) };

    let configuration: ReplicationConfiguration = stored::read(&plain).expect("it has been parsed before");
    let kept = stored::write(&configuration).expect("a valid configuration can be stored");
    assert_eq!(ReplicationRules::parse(&kept).ok().as_ref(), Some(&parsed), "{plain}");
    assert!(!parsed.destination().contains(['/', '?', '#', '%']), "the destination changes a path: {plain}");
    if is_intact {
        let expected = KEYS.map(|key| prefixes.iter().flatten().any(|prefix| key.starts_with(prefix)));
        assert_eq!(KEYS.map(|key| parsed.may_take(&written(key))), expected, "{document}");
    }
    Ok(true)
}
