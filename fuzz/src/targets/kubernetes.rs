//! The responses of the Kubernetes API. Each line of an input is read as an event of a watch or as a page of a list, and
//! must mean what its plain JSON says. A claim and a class that are found lead to a record that can be read back, names
//! one path, and keeps within the class's limits.

use std::fmt::Debug;

use holdfast::claims_fuzzing::{
    Claim, ClaimsConfig, Class, Goal, KubernetesError, Page, Record, RecordLookup, WatchChange, WatchEvent, Watched,
    decide, object_bucket, parse,
};
use holdfast_wire::id::BucketName;
use serde_json::Value;

use crate::bounds::measured;

/// Arrays and objects below this depth are read as empty.
const DEPTH_MAX: usize = 32;
/// The bytes of memory for each byte of a response. The smallest object takes a whole node of a B-tree.
const MEMORY_EACH: usize = 160;
/// The suffixes of Kubernetes quantities.
const UNITS: [(&str, u128); 7] =
    [("", 1), ("k", 1000), ("M", 1_000_000), ("G", 1_000_000_000), ("Ki", 1 << 10), ("Mi", 1 << 20), ("Gi", 1 << 30)];

pub fn run(data: &[u8]) {
    is_bound(data);
}

/// Returns whether the input has a claim that its class accepts.
fn is_bound(data: &[u8]) -> bool {
    let mut claim = None;
    let mut class = None;
    for line in data.split(|byte| *byte == b'\n').take(3) {
        let Some(json) = checked_json(line) else { continue };
        if json.get("items").is_some() {
            check_page::<Claim>(line, &json);
            check_page::<Record>(line, &json);
            check_page::<Class>(line, &json);
            continue;
        }

        checked_event::<Record>(line, &json);
        let new_claim = checked_event::<Claim>(line, &json);
        new_claim.iter().for_each(|claim| check_claim(claim, &json["object"]));
        claim = claim.or(new_claim);
        class = checked_event::<Class>(line, &json).or(class);
    }
    claim.zip(class).is_some_and(|(claim, class)| check_decision(&claim, &class))
}

fn checked_json(line: &[u8]) -> Option<Value> {
    let (parsed, held) = measured(|| parse::<Value>(line).ok());
    assert!(held <= 4096 + MEMORY_EACH * line.len(), "{held} bytes of memory for {}", line.len());

    match serde_json::from_slice::<Value>(line) {
        Ok(mut expected) => {
            prune(&mut expected, DEPTH_MAX);
            assert_eq!(parsed.as_ref(), Some(&expected));
        }
        // Only what is too deep to be read may be invalid.
        Err(_) => assert!(parsed.is_none() || line.iter().filter(|byte| b"[{".contains(byte)).count() > DEPTH_MAX),
    }
    parsed
}

fn prune(value: &mut Value, depth: usize) {
    match (value, depth) {
        (Value::Array(items), 0) => items.clear(),
        (Value::Object(fields), 0) => fields.clear(),
        (Value::Array(items), _) => items.iter_mut().for_each(|item| prune(item, depth - 1)),
        (Value::Object(fields), _) => fields.values_mut().for_each(|field| prune(field, depth - 1)),
        _ => {}
    }
}

/// A page must have the objects that a watch would report, and one object must not make the others unreadable.
fn check_page<T: Watched + Debug + PartialEq>(line: &[u8], json: &Value) {
    let Ok(mut page) = parse::<Page<T>>(line) else {
        let text = String::from_utf8_lossy(line);
        let may_repeat_a_key = text.contains('\\') || text.matches("\"items\"").count() > 1 || {
            text.matches("\"metadata\"").count() > json.to_string().matches("\"metadata\"").count()
        };
        let is_page = json["items"].is_array() && json.get("metadata").is_some();
        return assert!(!is_page || may_repeat_a_key, "a valid page is refused: {json}");
    };
    let expected: Vec<_> = json["items"].as_array().into_iter().flatten().filter_map(T::keyed).collect();
    assert_eq!(page.take_objects().collect::<Vec<_>>(), expected);
}

/// Returns the object that the event adds or changes.
fn checked_event<T: Watched>(line: &[u8], json: &Value) -> Option<T> {
    let kind = json["type"].as_str().unwrap_or_default();
    let version = json["object"]["metadata"]["resourceVersion"].as_str();
    let event = match WatchEvent::<T>::parse(line) {
        Ok(event) => event,
        Err(KubernetesError::Refused { code, message, .. }) => {
            assert!(kind == "ERROR" && json["object"]["code"] == code.as_u16(), "{json}");
            assert!(message.chars().count() <= 500, "{json}");
            return None;
        }
        Err(_) => {
            assert!(kind == "ERROR" || version.is_none(), "a valid event is refused: {json}");
            return None;
        }
    };

    assert!(kind != "ERROR" && version == Some(&event.version), "{json}");
    let is_removal = matches!(event.change, Some(WatchChange::Remove(_)));
    assert!(!is_removal || kind == "DELETED", "{json}");
    let WatchChange::Put(object) = event.change? else { return None };
    assert!(matches!(kind, "ADDED" | "MODIFIED"), "{json}");
    Some(object)
}

fn check_claim(claim: &Claim, object: &Value) {
    let names = Record::names(&claim.id);
    for segment in [&claim.id.namespace, &claim.id.name, &claim.id.uid].into_iter().chain(&names) {
        let is_plain = segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
        assert!(is_plain && !matches!(&**segment, "" | "." | ".."), "{segment:?} changes a path");
    }

    let config = &object["spec"]["additionalConfig"];
    if let (Ok(quota), Some(size)) = (&claim.quota, config["maxSize"].as_str().and_then(quantity)) {
        let bytes = quota.bytes.map(u128::from);
        let is_lowered = config.get("bucketMaxSize").is_some() && bytes.is_some_and(|bytes| bytes < size);
        assert!(bytes == Some(size) || is_lowered, "{config} became {quota:?}");
    }
}

/// A quantity without a sign or an exponent, rounded down.
fn quantity(text: &str) -> Option<u128> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let (_, factor) = UNITS.iter().find(|(unit, _)| *unit == &text[number.len()..])?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));

    let digits = format!("{whole}{fraction}");
    let scaled: u128 = digits.parse().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    Some(scaled.checked_mul(*factor)? / 10_u128.checked_pow(fraction.len() as u32)?)
}

fn check_decision(claim: &Claim, class: &Class) -> bool {
    let config = ClaimsConfig {
        provisioner: "holdfast".to_owned(),
        bucket_host: "s3.test".to_owned(),
        bucket_port: 80,
        namespaces: Vec::new(),
        kubernetes_url: String::new(),
        service_account: Default::default(),
    };
    let lookup = RecordLookup::Free("record".to_owned());
    let Goal::Bind(record, quota) = decide(&config, Some(claim), lookup, Some(class)) else { return false };

    let parameters = class.parameters.as_ref().expect("an invalid class binds nothing");
    let is_open = parameters.namespaces.is_empty() && parameters.bucket.is_none();
    assert!(is_open || parameters.namespaces.contains(&claim.id.namespace), "{claim:?} may use {class:?}");
    assert!(record.bucket.parse::<BucketName>().is_ok(), "{record:?}");
    for (granted, limit) in [(quota.bytes, parameters.limit.bytes), (quota.objects, parameters.limit.objects)] {
        assert!(granted.unwrap_or(u64::MAX) <= limit.unwrap_or(u64::MAX), "{quota:?} exceeds {class:?}");
    }

    let stored = Record::parse(&object_bucket(&config, &record, "us-east-1")).expect("a record can be read");
    // Kubernetes refuses a class whose name is long enough to be shortened.
    let class = record.class.chars().take(254).collect();
    assert_eq!(Record { metadata: None, ..stored }, Record { class, ..record });
    true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_is_bound_by_its_class() {
        let metadata = json!({ "namespace": "team", "name": "photos", "uid": "1", "resourceVersion": "7" });
        let claim = json!({ "type": "ADDED", "object": { "metadata": metadata, "spec": { "bucketName": "photos" } } });
        let class =
            |provisioner| json!({ "type": "ADDED", "object": { "metadata": metadata, "provisioner": provisioner } });
        assert!(is_bound(format!("{claim}\n{}", class("holdfast")).as_bytes()));
        assert!(!is_bound(format!("{claim}\n{}", class("another")).as_bytes()));
    }
}
