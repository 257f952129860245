//! A bucket's notification rules, which select the changes that each target gets.
//!
//! The rules are stored in [`Document::Notification`] as the client wrote them, apart from generated IDs. Rules may
//! overlap; a target gets a change once, under the first rule that selects it.

mod arn;
mod document;
mod filter;

use std::collections::BTreeSet;

use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_protocol::document_limits::{
    NOTIFICATION_BYTES, NOTIFICATION_ID_BYTES, NOTIFICATION_RULES, NOTIFICATION_TARGETS,
};
use holdfast_gateway_protocol::xml::stored;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::feed::{Change, FeedChange};
use s3s::dto::NotificationConfiguration;
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Error, S3ErrorCode};
use url::form_urlencoded::byte_serialize;
use xxhash_rust::xxh3::xxh3_64;

use self::arn::DestinationType;
pub use self::arn::TargetArn;
pub use self::filter::ChangeFilter;
pub use super::event_type::EventNameError;

/// The validated rules of one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotificationRules {
    rules: Vec<Rule>,
    /// `None` if there are no rules.
    document: Option<String>,
}

/// One validated rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    text: RuleText,
    pub target: TargetArn,
    pub filter: ChangeFilter,
}

/// A rule as the client wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RuleText {
    destination: DestinationType,
    arn: String,
    /// Empty until one is generated.
    id: String,
    events: Vec<String>,
    /// Names and values.
    filters: Vec<(String, String)>,
}

/// A rule without the syntax of S3, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainRule {
    /// If it is `None`, an ID is derived from the rest of the rule.
    pub id: Option<String>,
    /// The name of the target's remote, or a queue's ARN.
    pub target: String,
    /// Names such as `s3:ObjectCreated:*`.
    pub events: Vec<String>,
    /// Not encoded; empty for any key.
    pub prefix: String,
    /// Not encoded; empty for any key.
    pub suffix: String,
}

/// The reason why a notification configuration is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    #[error("the notification configuration is not valid XML of the expected schema")]
    Malformed,
    #[error("delivery to EventBridge is not implemented")]
    EventBridge,
    #[error("{arn:?} is not a valid ARN of a target; the form is {example}")]
    Arn { arn: String, example: &'static str },
    #[error("targets of kind {0:?} are not supported; the kinds are webhook, redis, nats and kafka")]
    TargetKind(String),
    #[error("a rule must name at least one event type")]
    NoEvents,
    #[error(transparent)]
    Event(#[from] EventNameError),
    #[error("the name of a filter rule must be prefix or suffix, not {0:?}")]
    FilterName(String),
    #[error("a rule can have only one {0} filter")]
    RepeatedFilter(&'static str),
    #[error("the filter value {0:?} is not URL-encoded UTF-8")]
    Encoding(String),
    #[error("the filter value {0:?} contains a wildcard, which is only supported after a prefix or before a suffix")]
    Wildcard(String),
    #[error("more than one rule has the ID {0:?}")]
    RepeatedId(String),
    #[error("a bucket can have at most {max} notification {what}")]
    TooMany { what: &'static str, max: usize },
    #[error("{what} can be at most {max} bytes long")]
    TooLong { what: &'static str, max: usize },
}

impl RuleError {
    /// Whether the configuration is valid in AWS, but needs a feature that Holdfast does not have.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::EventBridge | Self::Event(EventNameError::Unsupported(_)))
    }
}

impl From<RuleError> for S3Error {
    fn from(error: RuleError) -> Self {
        let code = if error.is_unsupported() { S3ErrorCode::NotImplemented } else { S3ErrorCode::InvalidArgument };
        Self::with_message(code, error.to_string())
    }
}

impl NotificationRules {
    /// The rules of a bucket; empty if it has none. Fails if a later release has stored rules that this one rejects.
    pub fn of(bucket: &Bucket) -> Result<Self, RuleError> {
        bucket.document(Document::Notification).map_or_else(|| Ok(Self::default()), Self::parse)
    }

    /// Validates a `NotificationConfiguration` document.
    pub fn parse(xml: &str) -> Result<Self, RuleError> {
        let configuration = NotificationConfiguration::deserialize(&mut Deserializer::new(xml.as_bytes()));
        Self::from_configuration(configuration.map_err(|_| RuleError::Malformed)?)
    }

    pub fn from_configuration(configuration: NotificationConfiguration) -> Result<Self, RuleError> {
        Self::new(document::rules(configuration)?)
    }

    /// Validates an operator's rules. A target that is given by name becomes a queue in `region`.
    pub fn from_plain(rules: &[PlainRule], region: &str) -> Result<Self, RuleError> {
        Self::new(rules.iter().map(|rule| rule.text(region)).collect())
    }

    /// The ID of the first rule for this target that selects the change.
    pub fn matching(&self, target: &str, change: &Change) -> Option<&str> {
        self.rules.iter().find(|rule| rule.target.name == target && rule.filter.matches(change)).map(Rule::id)
    }

    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// The rules with the names of their targets and with decoded filters.
    pub fn plain(&self) -> Vec<PlainRule> {
        let plain = |rule: &Rule| PlainRule {
            id: Some(rule.id().to_owned()),
            target: rule.target.name.clone(),
            events: rule.text.events.clone(),
            prefix: rule.filter.prefix.clone(),
            suffix: rule.filter.suffix.clone(),
        };
        self.rules.iter().map(plain).collect()
    }

    /// The names of the remotes that the rules refer to.
    pub fn targets(&self) -> BTreeSet<String> {
        self.rules.iter().map(|rule| rule.target.name.clone()).collect()
    }

    /// The change that gives `bucket` these rules; `None` if it already has them.
    pub fn change_for(&self, bucket: &Bucket) -> Option<BucketChange> {
        let change = || FeedChange::Notify { document: self.document.clone(), targets: self.targets() };
        (bucket.document(Document::Notification) != self.document.as_deref()).then(|| BucketChange::Feed(change()))
    }

    fn new(texts: Vec<RuleText>) -> Result<Self, RuleError> {
        if texts.len() > NOTIFICATION_RULES {
            return Err(RuleError::TooMany { what: "rules", max: NOTIFICATION_RULES });
        }
        let rules = with_ids(without_repeats(texts))?.into_iter().map(Rule::new).collect::<Result<Vec<_>, _>>()?;
        let configuration = document::configuration(rules.iter().map(|rule| rule.text.clone()));
        let document = stored::write(&configuration).map_err(|_| RuleError::Malformed)?;
        if document.len() > NOTIFICATION_BYTES {
            return Err(RuleError::TooLong { what: "a notification configuration", max: NOTIFICATION_BYTES });
        }
        let all = Self { document: (!rules.is_empty()).then_some(document), rules };
        match all.targets().len() <= NOTIFICATION_TARGETS {
            true => Ok(all),
            false => Err(RuleError::TooMany { what: "targets", max: NOTIFICATION_TARGETS }),
        }
    }
}

/// Drops each rule for a MinIO ARN that has no ID and repeats an earlier rule. `mc event add --ignore-existing` always
/// appends its rule and relies on MinIO to reject the repeat, so every run of an init container would add one.
fn without_repeats(texts: Vec<RuleText>) -> Vec<RuleText> {
    let mut kept: Vec<RuleText> = Vec::new();
    for text in texts {
        let is_same =
            |other: &RuleText| other.arn == text.arn && other.events == text.events && other.filters == text.filters;
        if !(text.id.is_empty() && text.arn.starts_with("arn:minio:") && kept.iter().any(is_same)) {
            kept.push(text);
        }
    }
    kept
}

/// Checks the given IDs, and derives the missing ones from their rules, so that equal configurations get equal IDs.
fn with_ids(mut texts: Vec<RuleText>) -> Result<Vec<RuleText>, RuleError> {
    let mut taken = BTreeSet::new();
    for RuleText { id, .. } in texts.iter().filter(|text| !text.id.is_empty()) {
        if id.len() > NOTIFICATION_ID_BYTES {
            return Err(RuleError::TooLong { what: "the ID of a rule", max: NOTIFICATION_ID_BYTES });
        }
        if !taken.insert(id.clone()) {
            return Err(RuleError::RepeatedId(id.clone()));
        }
    }
    for text in texts.iter_mut().filter(|text| text.id.is_empty()) {
        let filters = text.filters.iter().flat_map(|(name, value)| [name, value]);
        let content: Vec<&str> =
            [&text.arn].into_iter().chain(&text.events).chain(filters).map(String::as_str).collect();
        let mut number = xxh3_64(content.join("\n").as_bytes());
        while !taken.insert(format!("{number:016x}")) {
            number = number.wrapping_add(1);
        }
        text.id = format!("{number:016x}");
    }
    Ok(texts)
}

impl Rule {
    pub fn id(&self) -> &str {
        &self.text.id
    }

    fn new(text: RuleText) -> Result<Self, RuleError> {
        let target = TargetArn::parse(&text.arn, text.destination)?;
        let (mut prefix, mut suffix) = (None, None);
        for (name, value) in &text.filters {
            let (name, slot) = match name.to_ascii_lowercase().as_str() {
                "prefix" => ("prefix", &mut prefix),
                "suffix" => ("suffix", &mut suffix),
                _ => return Err(RuleError::FilterName(name.clone())),
            };
            if slot.replace(value.as_str()).is_some() {
                return Err(RuleError::RepeatedFilter(name));
            }
        }
        let first = text.events.first().ok_or(RuleError::NoEvents)?;
        let filter = ChangeFilter::parse(&text.events, prefix.unwrap_or(""), suffix.unwrap_or(""), target.dialect())?;
        if filter.types.is_empty() {
            return Err(EventNameError::Unsupported(first.clone()).into());
        }
        Ok(Self { text, target, filter })
    }
}

impl PlainRule {
    fn text(&self, region: &str) -> RuleText {
        let arn = match self.target.starts_with("arn:") {
            true => self.target.clone(),
            false => format!("arn:aws:sqs:{region}:{ACCOUNT}:{}", self.target),
        };
        let encode = |value: &str| match arn.starts_with("arn:minio:") {
            true => value.to_owned(),
            false => byte_serialize(value.as_bytes()).collect::<String>().replace("%2F", "/"),
        };
        let filters = [("prefix", &self.prefix), ("suffix", &self.suffix)].into_iter();
        let filters = filters.filter(|(_, value)| !value.is_empty());
        let filters = filters.map(|(name, value)| (name.to_owned(), encode(value))).collect();
        let id = self.id.clone().unwrap_or_default();
        RuleText { destination: DestinationType::Queue, arn, id, events: self.events.clone(), filters }
    }
}

#[cfg(test)]
mod tests;
