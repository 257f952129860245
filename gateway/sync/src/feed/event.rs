//! The JSON of events: "Event message structure" in the Amazon S3 User Guide, or MinIO's variant of it.

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::context::RequestTag;
use holdfast_wire::feed::{Change, Gap};
use holdfast_wire::id::{ClusterId, GroupId};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use super::record::{Record, RecordStyle, timestamp};

/// The dialect of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventFormat {
    Aws,
    Minio,
}

/// The bucket that events come from, and where they go.
#[derive(Clone, Copy, Debug)]
pub struct EventSource<'a> {
    pub bucket: &'a Bucket,
    pub region: &'a str,
    pub cluster: ClusterId,
    /// The name of the target; empty for a client that pulls or listens.
    pub target: &'a str,
}

impl EventSource<'_> {
    /// The ID of an event. It depends on nothing that can change before a repeat, such as the rules, or the cluster's ID,
    /// which a restore replaces. It does depend on the target, or a stream that serves two targets would discard the
    /// second one's event as a duplicate.
    pub(super) fn id(&self, label: &str, identity: &str) -> String {
        let Bucket { id, name, created_ms, .. } = self.bucket;
        let identity = format!("{name}\n{id}\n{created_ms}\n{}\n{identity}", self.target);
        format!("{label}-{:032x}", xxh3_128(identity.as_bytes()))
    }
}

/// One event, ready to be sent.
#[derive(Clone, Debug)]
pub struct Event {
    /// The same in every repeat, and unique otherwise. It contains no dots or spaces.
    pub id: String,
    /// `BUCKET/KEY`. The key is empty if the event is not about an object.
    pub key: String,
    content: EventContent,
}

#[derive(Clone, Debug)]
enum EventContent {
    /// An element of `Records`.
    Record { name: String, json: String },
    /// A whole message.
    Test(String),
}

impl Event {
    /// The event for a change that the rule with this ID has selected; `None` if the change is not an event.
    pub fn of_change(source: &EventSource, change: &Change, rule: &str, format: EventFormat) -> Option<Self> {
        let style = RecordStyle { rule, format, encodes_key: true, shows_actor: true, shows_metadata: true };
        Some(Self::of_record(source, change.key.as_str(), &Record::of_change(source, change, style)?))
    }

    /// `holdfast:ChangesLost`, which tells a target that it will never get some changes of one shard.
    pub fn of_gap(source: &EventSource, group: GroupId, gap: &Gap, format: EventFormat) -> Self {
        Self::of_record(source, "", &Record::of_gap(source, group, gap, format))
    }

    /// `s3:TestEvent`, which has no `Records` and must be sent alone.
    pub fn test(source: &EventSource, now_ms: u64, request: RequestTag) -> Self {
        let body = json!({
            "Service": "Amazon S3",
            "Event": "s3:TestEvent",
            "Time": timestamp(now_ms),
            "Bucket": source.bucket.name.as_str(),
            "RequestId": request.to_string(),
            "HostId": source.cluster.to_string(),
        });
        let id = source.id("test", &format!("{request}\n{now_ms}"));
        Self { id, key: format!("{}/", source.bucket.name), content: EventContent::Test(body.to_string()) }
    }

    fn of_record(source: &EventSource, key: &str, record: &Record<'_>) -> Self {
        let content = EventContent::Record { name: record.name().to_owned(), json: record.to_json() };
        Self { id: record.id().to_owned(), key: format!("{}/{key}", source.bucket.name), content }
    }
}

/// The JSON body of one message. In MinIO's format, `EventName` and `Key` describe the first event.
pub fn message(events: &[Event], format: EventFormat) -> Bytes {
    let mut head = String::new();
    let mut records = Vec::with_capacity(events.len());
    for event in events {
        match &event.content {
            EventContent::Test(body) => return body.clone().into(),
            EventContent::Record { name, json } => {
                if format == EventFormat::Minio && records.is_empty() {
                    head = format!(r#""EventName":{},"Key":{},"#, json!(name), json!(event.key));
                }
                records.push(json.as_str());
            }
        }
    }
    format!(r#"{{{head}"Records":[{}]}}"#, records.join(",")).into()
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::{bucket, change};
    use holdfast_wire::feed::{ChangeKind, GapCause};
    use serde_json::Value;

    use super::*;

    fn source(bucket: &Bucket) -> EventSource<'_> {
        EventSource { bucket, region: "eu-west-1", cluster: ClusterId(9), target: "hook" }
    }

    fn sent(event: Event, format: EventFormat) -> Value {
        serde_json::from_slice(&message(&[event], format)).unwrap()
    }

    #[test]
    fn the_aws_format_has_the_documented_structure() {
        let (bucket, change) = (bucket(), change(ChangeKind::Put, "a b/ü+\".jpg"));
        let event = Event::of_change(&source(&bucket), &change, "thumbs", EventFormat::Aws).unwrap();
        let expected = json!({"Records": [{
            "eventVersion": "2.1",
            "eventSource": "aws:s3",
            "awsRegion": "eu-west-1",
            "eventTime": "1994-11-06T08:49:37.012Z",
            "eventName": "ObjectCreated:Put",
            "eventId": event.id,
            "userIdentity": {"principalId": "ann"},
            "requestParameters": {"sourceIPAddress": "192.0.2.7"},
            "responseElements": {"x-amz-request-id": "00000000000000AB", "x-amz-id-2": ClusterId(9).to_string()},
            "s3": {
                "s3SchemaVersion": "1.0",
                "configurationId": "thumbs",
                "bucket": {"name": "photos", "ownerIdentity": {"principalId": "olga"}, "arn": "arn:aws:s3:::photos"},
                "object": {"key": "a+b/%C3%BC%2B%22.jpg", "size": 3, "eTag": "e", "sequencer": "000000000000001F0002"},
            },
        }]});
        assert_eq!(sent(event, EventFormat::Aws), expected);
    }

    #[test]
    fn the_minio_format_names_the_event_and_the_key_on_top() {
        let (bucket, change) = (bucket(), change(ChangeKind::Expired, "a/\"b"));
        let body =
            sent(Event::of_change(&source(&bucket), &change, "r", EventFormat::Minio).unwrap(), EventFormat::Minio);
        assert_eq!((&body["EventName"], &body["Key"]), (&json!("s3:ObjectRemoved:Delete"), &json!("photos/a/\"b")));
        let record = &body["Records"][0];
        assert_eq!((&record["eventSource"], &record["eventName"]), (&json!("minio:s3"), &body["EventName"]));
        assert_eq!(record["s3"]["object"], json!({"key": "a%2F%22b", "sequencer": "000000000000001F0002"}));
    }

    #[test]
    fn only_repeats_share_an_id() {
        let bucket = bucket();
        let id = |source: EventSource<'_>, key, rule| {
            Event::of_change(&source, &change(ChangeKind::Put, key), rule, EventFormat::Aws).unwrap().id
        };
        let (usual, first) = (source(&bucket), id(source(&bucket), "a. b", "r"));
        assert!(!first.contains(['.', ' ']));
        assert_eq!(first, id(usual, "a. b", "an edited rule"));
        assert_eq!(first, id(EventSource { cluster: ClusterId(10), ..usual }, "a. b", "r"), "after a restore");
        let successor = Bucket { created_ms: bucket.created_ms + 1, ..bucket.clone() };
        assert_ne!(first, id(usual, "a", "r"));
        assert_ne!(first, id(EventSource { target: "other", ..usual }, "a. b", "r"));
        assert_ne!(first, id(source(&successor), "a. b", "r"));
    }

    #[test]
    fn gaps_are_records_and_tests_are_not() {
        let bucket = bucket();
        let gap = Gap { index: 5, time_ms: 0, lost: 7, cause: GapCause::Overflow, announced: false };
        let body = sent(Event::of_gap(&source(&bucket), GroupId(1), &gap, EventFormat::Aws), EventFormat::Aws);
        assert_eq!(body["Records"][0]["eventName"], "holdfast:ChangesLost");
        assert_eq!(body["Records"][0]["changesLost"], json!({"cause": "overflow", "count": 7}));
        assert_eq!(body["Records"][0]["s3"]["object"], json!({"key": "", "size": 0, "eTag": ""}));
        let body = sent(Event::test(&source(&bucket), 0, RequestTag(1)), EventFormat::Aws);
        assert_eq!((&body["Event"], body.get("Records")), (&json!("s3:TestEvent"), None));
    }
}
