//! One element of an event message's `Records`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use holdfast_gateway_protocol::header::moment;
use holdfast_gateway_store::DEFAULT_CONTENT_TYPE;
use holdfast_wire::feed::{Change, ChangeMetadata, Gap};
use holdfast_wire::id::GroupId;
use serde::Serialize;

use super::event::{EventFormat, EventSource};
use super::event_type::EventType;

/// What AWS reports as the principal and the address of an expiration.
const LIFECYCLE: &str = "s3.amazonaws.com";
/// Stands for an unknown or withheld address, because some libraries reject a record without a valid one.
const NO_ADDRESS: &str = "0.0.0.0";
/// Import and replication keep their own marks in user metadata with this prefix.
const INTERNAL_METADATA: &str = "holdfast-";

/// How a change is presented to its recipient.
#[derive(Clone, Copy, Debug)]
pub struct RecordStyle<'a> {
    /// The `configurationId`.
    pub rule: &'a str,
    pub format: EventFormat,
    /// Whether the key is form-encoded.
    pub encodes_key: bool,
    /// Whether the recipient may learn the writer's name and address.
    pub shows_actor: bool,
    /// Whether the recipient may learn the object's metadata, which only MinIO's format has.
    pub shows_metadata: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Record<'a> {
    event_version: &'static str,
    event_source: &'static str,
    aws_region: &'a str,
    event_time: String,
    event_name: Cow<'static, str>,
    /// Neither AWS nor MinIO has this field. See [`EventSource::id`].
    event_id: String,
    user_identity: Identity<'a>,
    request_parameters: RequestParameters<'a>,
    response_elements: ResponseElements,
    s3: Entity<'a>,
    /// Only in MinIO's format.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Client<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changes_lost: Option<ChangesLost>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Identity<'a> {
    principal_id: &'a str,
}

#[derive(Debug, Serialize)]
struct RequestParameters<'a> {
    /// Only in MinIO's format.
    #[serde(rename = "principalId", skip_serializing_if = "Option::is_none")]
    principal: Option<&'a str>,
    /// Only in MinIO's format.
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<&'a str>,
    #[serde(rename = "sourceIPAddress")]
    address: &'a str,
}

#[derive(Debug, Serialize)]
struct ResponseElements {
    #[serde(rename = "x-amz-request-id")]
    request: String,
    #[serde(rename = "x-amz-id-2")]
    cluster: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Entity<'a> {
    s3_schema_version: &'static str,
    configuration_id: &'a str,
    bucket: BucketEntity<'a>,
    object: ObjectEntity<'a>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BucketEntity<'a> {
    name: &'a str,
    owner_identity: Identity<'a>,
    arn: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct ObjectEntity<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    e_tag: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_metadata: Option<BTreeMap<Cow<'static, str>, &'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequencer: Option<String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Client<'a> {
    host: &'a str,
    port: &'static str,
    user_agent: &'static str,
}

#[derive(Debug, Serialize)]
struct ChangesLost {
    cause: &'static str,
    /// Absent if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
}

impl<'a> Record<'a> {
    /// Returns `None` if the change is not an event.
    pub fn of_change(source: &EventSource<'a>, change: &'a Change, style: RecordStyle<'a>) -> Option<Self> {
        let (kind, format) = (EventType::of(change)?, style.format);
        let name = match format {
            EventFormat::Aws => kind.name(format).into(),
            EventFormat::Minio => format!("s3:{}", kind.name(format)).into(),
        };
        // Shards count their positions independently, so the key is part of the identity. After a restore without a
        // usable clock, only the time may differ.
        let (key, sequencer) = (change.key.as_str(), change.sequencer());
        let id = source.id(&sequencer, &format!("{}\n{key}", change.time_ms));
        let mut record = Self::new(source, id, name, change.time_ms, format);
        if format == EventFormat::Aws && !record.event_name.starts_with("ObjectCreated:") {
            record.event_version = if record.event_name.starts_with("ObjectRemoved:") { "2.1" } else { "2.3" };
        }
        match change.actor.as_deref().filter(|_| style.shows_actor) {
            _ if kind.is_expiration() && format == EventFormat::Aws => record.attribute(LIFECYCLE, LIFECYCLE),
            Some(actor) if actor.principal.is_empty() => record.attribute("Anonymous", &actor.address),
            Some(actor) => record.attribute(&actor.principal, &actor.address),
            None => {}
        }
        if let Some(request) = change.actor.as_ref().and_then(|actor| actor.request) {
            record.response_elements.request = request.to_string();
        }
        let metadata = change.metadata().filter(|_| format == EventFormat::Minio && style.shows_metadata);
        record.s3.configuration_id = style.rule;
        record.s3.object = ObjectEntity {
            key: if style.encodes_key { encode(key, format).into() } else { key.into() },
            size: (!kind.is_removal()).then_some(change.size),
            e_tag: (!kind.is_removal()).then_some(change.etag.as_str()),
            content_type: metadata.map(content_type),
            user_metadata: metadata.map(user_metadata),
            version_id: change.version.map(|version| version.to_string()),
            sequencer: Some(sequencer),
        };
        Some(record)
    }

    /// The record has an empty object, because parsers require a key, a size and an ETag of everything but a removal.
    pub fn of_gap(source: &EventSource<'a>, group: GroupId, gap: &Gap, format: EventFormat) -> Self {
        let lost = ChangesLost { cause: gap.cause.as_str(), count: (gap.lost > 0).then_some(gap.lost) };
        let id = source.id("lost", &format!("{group}\n{}", gap.index));
        let mut record = Self::new(source, id, "holdfast:ChangesLost".into(), gap.time_ms, format);
        record.s3.object = ObjectEntity { size: Some(0), e_tag: Some(""), ..ObjectEntity::default() };
        Self { changes_lost: Some(lost), ..record }
    }

    /// The `eventId`.
    pub fn id(&self) -> &str {
        &self.event_id
    }

    /// The `eventName`.
    pub fn name(&self) -> &str {
        &self.event_name
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a record consists of strings and integers")
    }

    fn new(
        source: &EventSource<'a>,
        event_id: String,
        event_name: Cow<'static, str>,
        time_ms: u64,
        format: EventFormat,
    ) -> Self {
        let (event_version, event_source) = match format {
            EventFormat::Aws => ("2.1", "aws:s3"),
            EventFormat::Minio => ("2.0", "minio:s3"),
        };
        let bucket = BucketEntity {
            name: source.bucket.name.as_str(),
            owner_identity: Identity { principal_id: &source.bucket.owner },
            arn: format!("arn:aws:s3:::{}", source.bucket.name),
        };
        Self {
            event_version,
            event_source,
            aws_region: source.region,
            event_time: timestamp(time_ms),
            event_name,
            event_id,
            user_identity: Identity { principal_id: "" },
            request_parameters: RequestParameters {
                principal: (format == EventFormat::Minio).then_some(""),
                region: (format == EventFormat::Minio).then_some(source.region),
                address: NO_ADDRESS,
            },
            response_elements: ResponseElements { request: String::new(), cluster: source.cluster.to_string() },
            s3: Entity { s3_schema_version: "1.0", configuration_id: "", bucket, object: ObjectEntity::default() },
            source: (format == EventFormat::Minio).then(Client::default),
            changes_lost: None,
        }
    }

    fn attribute(&mut self, principal: &'a str, address: &'a str) {
        self.user_identity.principal_id = principal;
        if !address.is_empty() {
            self.request_parameters.address = address;
        }
        if let Some(client) = &mut self.source {
            client.host = address;
            self.request_parameters.principal = Some(principal);
        }
    }
}

fn content_type(metadata: &ChangeMetadata) -> &str {
    metadata.headers.content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE)
}

/// MinIO lists the stored standard headers in lower case, and user metadata under the names of its headers.
fn user_metadata(metadata: &ChangeMetadata) -> BTreeMap<Cow<'static, str>, &str> {
    let headers = &metadata.headers;
    let standard = [
        ("content-type", Some(content_type(metadata))),
        ("cache-control", headers.cache_control.as_deref()),
        ("content-disposition", headers.content_disposition.as_deref()),
        ("content-encoding", headers.content_encoding.as_deref()),
        ("content-language", headers.content_language.as_deref()),
        ("expires", headers.expires.as_deref()),
    ];
    let standard = standard.into_iter().filter_map(|(name, value)| Some((Cow::Borrowed(name), value?)));
    let user = metadata.user.iter().filter(|(name, _)| !name.starts_with(INTERNAL_METADATA));
    standard.chain(user.map(|(name, value)| (Cow::Owned(minio_metadata_name(name)), value.as_str()))).collect()
}

/// The header of a user metadata entry with the capitalization of Go's HTTP library, which MinIO's clients expect.
pub fn minio_metadata_name(name: &str) -> String {
    let mut header = "X-Amz-Meta-".to_owned();
    for letter in name.chars() {
        header.push(if header.ends_with('-') { letter.to_ascii_uppercase() } else { letter });
    }
    header
}

/// Formats a time as ISO 8601, in UTC and with milliseconds.
pub fn timestamp(unix_ms: u64) -> String {
    let moment = moment(unix_ms);
    let (hour, minute, second) = moment.to_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", moment.date(), unix_ms % 1000)
}

/// Form-encodes a key. AWS leaves slashes as they are. MinIO leaves tildes, and encodes asterisks.
fn encode(key: &str, format: EventFormat) -> String {
    let encoded: String = url::form_urlencoded::byte_serialize(key.as_bytes()).collect();
    match format {
        EventFormat::Aws => encoded.replace("%2F", "/"),
        EventFormat::Minio => encoded.replace("%7E", "~").replace('*', "%2A"),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::{bucket, change};
    use holdfast_wire::feed::{ChangeExtension, ChangeKind};
    use holdfast_wire::id::ClusterId;

    use super::*;

    fn json(kind: ChangeKind, format: EventFormat, shows_actor: bool) -> String {
        let (bucket, change) = (bucket(), change(kind, "a b"));
        let source = EventSource { bucket: &bucket, region: "", cluster: ClusterId(1), target: "" };
        let style = RecordStyle { rule: "", format, encodes_key: false, shows_actor, shows_metadata: true };
        Record::of_change(&source, &change, style).unwrap().to_json()
    }

    #[test]
    fn only_the_minio_format_has_metadata_and_only_if_it_may_be_shown() {
        let user = [("room-no", "12"), ("holdfast-source", "mark")].map(|(name, it)| (name.to_owned(), it.to_owned()));
        let mut metadata = ChangeMetadata { user: user.into(), ..ChangeMetadata::default() };
        (metadata.headers.content_type, metadata.headers.cache_control) =
            (Some("video/mp4".to_owned()), Some("no-cache".to_owned()));
        let extension = Some(ChangeExtension { sequence: None, metadata: Some(metadata) }.into());
        let (bucket, change) = (bucket(), Change { extension, ..change(ChangeKind::Put, "a") });
        let source = EventSource { bucket: &bucket, region: "", cluster: ClusterId(1), target: "" };
        let shown = |format, shows_metadata| {
            let style = RecordStyle { rule: "", format, encodes_key: false, shows_actor: true, shows_metadata };
            let object = serde_json::json!(Record::of_change(&source, &change, style).unwrap().s3.object);
            serde_json::json!([object["contentType"], object["userMetadata"]])
        };
        let listed =
            serde_json::json!({"content-type": "video/mp4", "cache-control": "no-cache", "X-Amz-Meta-Room-No": "12"});
        assert_eq!(shown(EventFormat::Minio, true), serde_json::json!(["video/mp4", listed]));
        for withheld in [shown(EventFormat::Minio, false), shown(EventFormat::Aws, true)] {
            assert_eq!(withheld, serde_json::json!([null, null]));
        }
    }

    #[test]
    fn the_writer_can_be_withheld() {
        for format in [EventFormat::Aws, EventFormat::Minio] {
            let [shown, withheld] = [true, false].map(|shows_actor| json(ChangeKind::Put, format, shows_actor));
            assert!(shown.contains("ann") && shown.contains("192.0.2.7"), "{shown}");
            assert!(!withheld.contains("ann") && !withheld.contains("192.0.2.7"), "{withheld}");
            assert!(withheld.contains(r#""key":"a b""#), "{withheld}");
        }
    }

    #[test]
    fn keys_are_encoded_as_a_real_minio_encodes_them() {
        assert_eq!(encode("d/a b+c&é~*=(x)%7E", EventFormat::Minio), "d%2Fa+b%2Bc%26%C3%A9~%2A%3D%28x%29%257E");
    }

    #[test]
    fn later_types_have_a_later_version() {
        for (kind, version) in [(ChangeKind::Covered, "2.1"), (ChangeKind::Expired, "2.3"), (ChangeKind::Tagged, "2.3")]
        {
            assert!(json(kind, EventFormat::Aws, true).contains(&format!(r#""eventVersion":"{version}""#)), "{kind:?}");
        }
    }
}
