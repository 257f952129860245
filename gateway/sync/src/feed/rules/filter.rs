//! Selects changes by their type and key.

use holdfast_gateway_protocol::document_limits::NOTIFICATION_FILTER_BYTES;
use holdfast_wire::feed::Change;
use percent_encoding::percent_decode_str;

use super::RuleError;
use crate::feed::event::EventFormat;
use crate::feed::event_type::{EventType, EventTypes};

/// The condition of a rule or a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeFilter {
    pub types: EventTypes,
    /// The decoded prefix.
    pub prefix: String,
    /// The decoded suffix.
    pub suffix: String,
}

impl ChangeFilter {
    /// Parses the values as a client sends them. AWS takes them form-encoded. MinIO takes them literally, but allows a
    /// redundant `*` after the prefix and before the suffix.
    pub fn parse(events: &[String], prefix: &str, suffix: &str, dialect: EventFormat) -> Result<Self, RuleError> {
        let types = EventTypes::parse(events, dialect)?;
        let (prefix, suffix) = match dialect {
            EventFormat::Aws => (decode(prefix)?, decode(suffix)?),
            EventFormat::Minio => (literal(prefix.trim_end_matches('*'))?, literal(suffix.trim_start_matches('*'))?),
        };
        match prefix.len().max(suffix.len()) <= NOTIFICATION_FILTER_BYTES {
            true => Ok(Self { types, prefix, suffix }),
            false => Err(RuleError::TooLong { what: "a prefix or suffix", max: NOTIFICATION_FILTER_BYTES }),
        }
    }

    pub fn matches(&self, change: &Change) -> bool {
        let key = change.key.as_str();
        EventType::of(change).is_some_and(|kind| self.types.contains(kind))
            && key.starts_with(&self.prefix)
            && key.ends_with(&self.suffix)
    }
}

fn decode(value: &str) -> Result<String, RuleError> {
    let spaced = value.replace('+', " ");
    percent_decode_str(&spaced).decode_utf8().map(String::from).map_err(|_| RuleError::Encoding(value.to_owned()))
}

/// MinIO would treat any other `*` as a wildcard, so taking it literally would silently select different keys.
fn literal(value: &str) -> Result<String, RuleError> {
    if value.contains('*') { Err(RuleError::Wildcard(value.to_owned())) } else { Ok(value.to_owned()) }
}
