//! The source bucket's event notifications. A rule is copied if this cluster has a target of the same name that the
//! bucket may use. S3 does not reveal the addresses of targets, so every other rule is named in a note.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::xml::shape;
use holdfast_gateway_store::RemoteRequestError;
use holdfast_gateway_store::migration::MigrationError;
use holdfast_gateway_store::remote::RemoteStore;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::remote::{RemoteSetting, Remotes};
use roxmltree::Node;

use super::Migrator;
use super::source::configuration;
use crate::feed::rules::{NotificationRules, RuleError};

const NOT_COPIED: &str = "not copied: event notifications";
/// The notes are stored in the migration's record, so their number and length are limited.
const NOTES_MAX: usize = 20;
const NOTE_CHARS_MAX: usize = 1000;

/// The source's notification configuration, divided into the rules that can be copied and the others.
#[derive(Debug, Default)]
pub struct SourceNotifications {
    pub rules: NotificationRules,
    /// The rules that cannot be copied, each with its remedy.
    pub notes: Vec<String>,
}

impl SourceNotifications {
    /// Reads the configuration of a remote bucket; `None` if it has no rules.
    pub async fn read(store: &RemoteStore, bucket: &str) -> Result<Option<String>, RemoteRequestError> {
        let text = configuration(store, bucket, "notification").await?;
        Ok(text.filter(|text| text.contains("<Event>") || text.contains("<EventBridgeConfiguration")))
    }

    /// Only makes a note, because credentials that may not read the rules can still migrate the objects.
    pub fn unreadable(error: &RemoteRequestError) -> Self {
        Self::none(format!("{NOT_COPIED}, if there are any: {error}"))
    }

    /// Takes the rules for the local bucket `name` one by one, so that one that is not supported keeps no other back.
    pub fn select(text: &str, name: &str, remotes: &Remotes) -> Self {
        let Some(document) = shape::response(text) else {
            return Self::none(format!("{NOT_COPIED}: they are not valid XML"));
        };
        let parse = |rules: &str| {
            NotificationRules::parse(&format!("<NotificationConfiguration>{rules}</NotificationConfiguration>"))
        };
        let (mut selected, mut accepted) = (Self::default(), String::new());
        for rule in document.root_element().children().filter(Node::is_element) {
            let with_rule = format!("{accepted}{}", &text[rule.range()]);
            let reason = match parse(&with_rule).map(|rules| (remedy(&rules, arn(rule), name, remotes), rules)) {
                Ok((None, rules)) => {
                    (selected.rules, accepted) = (rules, with_rule);
                    continue;
                }
                Ok((Some(remedy), _)) => format!("{remedy}, then add the rule again"),
                Err(error @ RuleError::TargetKind(_)) => {
                    format!("{error}; run `{}`, then add the rule with the new ARN", add_command(arn(rule), name))
                }
                Err(error) => error.to_string(),
            };
            let note = format!("{NOT_COPIED} {}: {reason}", describe(rule));
            selected.notes.push(note.chars().take(NOTE_CHARS_MAX).collect());
        }
        if let Some(more @ 1..) = selected.notes.len().checked_sub(NOTES_MAX) {
            selected.notes.truncate(NOTES_MAX);
            selected.notes.push(format!("{NOT_COPIED} of {more} more rules"));
        }
        selected
    }

    /// Keeps the rules of a local bucket that already has different ones.
    pub fn yield_to(&mut self, bucket: &Bucket) {
        if bucket.document(Document::Notification).is_some() && self.rules.change_for(bucket).is_some() {
            *self = Self::none(format!("{NOT_COPIED}: this cluster has its own"));
        }
    }

    pub fn has_rules(&self) -> bool {
        !self.rules.rules().is_empty()
    }

    fn none(note: String) -> Self {
        Self { rules: NotificationRules::default(), notes: vec![note] }
    }
}

impl Migrator {
    /// Copies the rules, and returns the notes for the report. It runs just before the cutover, so that every write
    /// makes an event either in the source or in this cluster.
    pub(super) async fn copy_notifications(&self) -> Result<Vec<String>, MigrationError> {
        let text = match SourceNotifications::read(&*self.store().await?, &self.origin.at.bucket).await {
            Ok(Some(text)) => text,
            Ok(None) => return Ok(Vec::new()),
            Err(error) => return Ok(SourceNotifications::unreadable(&error).notes),
        };
        let router = &self.local.router;
        let (remotes, bucket) = (router.remotes(0).await?, router.bucket_now(&self.bucket.name).await?);
        let mut source = SourceNotifications::select(&text, bucket.name.as_str(), &remotes.unwrap_or_default());
        source.yield_to(&bucket);
        if source.has_rules() {
            let targets = Vec::from_iter(source.rules.targets()).join(", ");
            source.notes.push(match router.ensure_bucket(&bucket.name, source.rules.change_for(&bucket)).await {
                Ok(()) => format!("copied: event notifications to {targets}"),
                Err(RouteError::Root(refusal)) => format!("{NOT_COPIED} to {targets}: {refusal}"),
                Err(error) => return Err(error.into()),
            });
        }
        Ok(source.notes)
    }
}

/// What an operator must do before the bucket can have these rules, of which only the one for `arn` is new.
fn remedy(rules: &NotificationRules, arn: &str, bucket: &str, remotes: &Remotes) -> Option<String> {
    rules.rules().iter().find_map(|rule| {
        let name = &rule.target.name;
        let Some(remote) = remotes.stores.get(name) else { return Some(format!("run `{}`", add_command(arn, bucket))) };
        match remote.target_kind().filter(|kind| rule.target.kind.is_none_or(|stated| stated == *kind)) {
            Some(_) if remote.accepts_events_of(bucket) => None,
            Some(_) => {
                let open_to = remote.settings.get(&RemoteSetting::Buckets).map_or("", String::as_str);
                Some(format!("repeat `holdfast remote add {name}` with `--for '{open_to},{bucket}'`"))
            }
            None => Some(format!("remote {name:?} is of another kind; add a target with `holdfast remote add`")),
        }
    })
}

/// The command that adds the target of a source's ARN for a bucket. It has placeholders for what the ARN does not say.
pub fn add_command(arn: &str, bucket: &str) -> String {
    let (name, kind, format) = match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", "minio", _, _, name, kind] => (name, TargetKind::parse(kind), " --format minio"),
        [.., name] => (name, None, ""),
        [] => ("", None, ""),
    };
    // The name comes from the source, and the operator will paste the command into a shell.
    let is_plain = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let (name, kind) = (if is_plain { name } else { "NAME" }, kind.unwrap_or(TargetKind::Webhook));
    let topic = if kind == TargetKind::Webhook { "" } else { " --topic TOPIC" };
    format!("holdfast remote add {name} --{kind} URL{topic}{format} --for {bucket}")
}

fn texts<'a>(rule: Node<'a, '_>, names: &[&str]) -> Vec<&'a str> {
    let named = rule.descendants().filter(|node| names.contains(&node.tag_name().name()));
    named.filter_map(|node| node.text()).collect()
}

fn arn<'a>(rule: Node<'a, '_>) -> &'a str {
    texts(rule, &["Queue", "Topic", "CloudFunction"]).pop().unwrap_or_default()
}

/// The destination, event types and filters of a rule, which need not be valid.
fn describe(rule: Node<'_, '_>) -> String {
    let destination = Some(arn(rule)).filter(|arn| !arn.is_empty()).unwrap_or(rule.tag_name().name());
    let conditions = texts(rule, &["Event", "Name", "Value"]).join(" ");
    let conditions = if conditions.is_empty() { conditions } else { format!(" ({})", conditions.escape_debug()) };
    format!("to {}{conditions}", destination.escape_debug())
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::bucket;
    use holdfast_wire::configuration::BucketChange;
    use holdfast_wire::feed::FeedChange;
    use holdfast_wire::remote::Remote;

    use super::*;

    fn select(rules: &[String]) -> SourceNotifications {
        let target = |(name, buckets): (&str, &str)| {
            let settings = [(RemoteSetting::Kind, "webhook".to_owned()), (RemoteSetting::Buckets, buckets.to_owned())];
            let (endpoint, region, access_key, sealed) = Default::default();
            (name.to_owned(), Remote { endpoint, region, access_key, sealed, settings: settings.into() })
        };
        let remotes = Remotes { version: 1, stores: [("open", "*"), ("closed", "team-*")].map(target).into() };
        let namespace = "http://s3.amazonaws.com/doc/2006-03-01/";
        let text = format!(
            "<NotificationConfiguration xmlns=\"{namespace}\">\n{}</NotificationConfiguration>",
            rules.concat()
        );
        SourceNotifications::select(&text, "photos", &remotes)
    }

    fn queue(target: &str, event: &str) -> String {
        let filter = "<Filter><S3Key><FilterRule><Name>prefix</Name><Value>a/</Value></FilterRule></S3Key></Filter>";
        format!(
            "<QueueConfiguration><Id></Id>{filter}<Event>s3:{event}:*</Event>\
             <Queue>arn:minio:sqs::{target}</Queue></QueueConfiguration>"
        )
    }

    #[test]
    fn rules_with_a_usable_target_are_copied_and_the_others_are_named() {
        let created = |target| queue(target, "ObjectCreated");
        let source = select(&[
            created("new:kafka"),
            created("open:webhook"),
            created("closed:webhook"),
            created("open:redis"),
            created("db:mysql"),
            queue("open:webhook", "ObjectAccessed"),
            "<EventBridgeConfiguration></EventBridgeConfiguration>".to_owned(),
            queue("open:webhook", "ObjectRemoved"),
        ]);
        let copied = source.rules.plain().into_iter().map(|rule| format!("{} {}", rule.events.concat(), rule.prefix));
        assert_eq!(copied.collect::<Vec<_>>(), ["s3:ObjectCreated:* a/", "s3:ObjectRemoved:* a/"]);
        let expected = [
            "to arn:minio:sqs::new:kafka (prefix a/ s3:ObjectCreated:*): run `holdfast remote add new --kafka URL \
             --topic TOPIC --format minio --for photos`",
            "repeat `holdfast remote add closed` with `--for 'team-*,photos'`",
            "is of another kind",
            "and kafka; run `holdfast remote add db --webhook URL --format minio --for photos`",
            "s3:ObjectAccessed:*",
            "EventBridge is not implemented",
        ];
        assert_eq!(source.notes.len(), expected.len(), "{:?}", source.notes);
        for (note, expected) in source.notes.iter().zip(expected) {
            assert!(note.starts_with(NOT_COPIED) && note.contains(expected), "{note}");
        }
        assert_eq!(select(&vec![created("new:webhook"); 50]).notes.len(), NOTES_MAX + 1);
    }

    #[test]
    fn local_rules_are_kept_and_a_repeat_changes_nothing() {
        let source = |event| select(&[queue("open:webhook", event)]);
        let mut local = bucket();
        let Some(BucketChange::Feed(FeedChange::Notify { document, .. })) =
            source("ObjectCreated").rules.change_for(&local)
        else {
            panic!("the rule is not copied");
        };
        local.configuration.documents.insert(Document::Notification, document.unwrap());
        for (event, is_copied) in [("ObjectCreated", true), ("ObjectRemoved", false)] {
            let mut source = source(event);
            source.yield_to(&local);
            assert_eq!((source.has_rules(), source.notes.is_empty()), (is_copied, is_copied), "{event}");
        }
    }

    #[test]
    fn a_command_contains_no_shell_syntax_from_the_source() {
        let command = add_command("arn:aws:sqs:eu-west-1:123456789012:jobs.fifo", "b");
        assert_eq!(command, "holdfast remote add jobs.fifo --webhook URL --for b");
        assert_eq!(add_command("arn:aws:sqs:::a;b", "b"), "holdfast remote add NAME --webhook URL --for b");
    }
}
