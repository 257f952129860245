//! `holdfast parked`.

use clap::{Args, value_parser};
use holdfast_wire::feed::PAGE_MAX;
use holdfast_wire::replication::{IN_PROGRESS, READER};
use serde_json::Value;

use super::{DropResult, LIST_DEFAULT, ParkedEvent, ParkedList, ParkedSelection};
use crate::admin::client::ClientError;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::confirm::confirm;
use crate::command::table::table;
use crate::command::{CommandResult, Program, Run, examples, failed};

const GAP: &str = "Dropped events are never delivered. This is a gap, which the target learns of from a \
    holdfast:ChangesLost event";
const REPLICATION_GAP: &str = "Dropping changes of replication is a gap: the destination is incomplete until a pass \
    has compared both sides, and the pass parks a key again if it still fails";

/// List, retry or drop the changes that a notification target or the destination of replication keeps rejecting
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast parked photos    # list the events with their last errors",
    "holdfast parked photos --retry",
    "holdfast parked photos --target @replication",
    "holdfast parked photos --drop --target thumbs --key broken.jpg",
]))]
pub struct ParkedCommand {
    /// Bucket name
    name: String,
    /// Retry the events of all keys now, instead of within ten minutes
    #[arg(long, conflicts_with = "drop")]
    retry: bool,
    /// Drop the events without delivering them; the target is notified of the gap, and replication starts a pass
    #[arg(long)]
    drop: bool,
    /// Select only the events for this target, or the changes of @replication
    #[arg(long, value_name = "REMOTE")]
    target: Option<String>,
    /// List or drop only the events of this key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Maximum number of events to list
    #[arg(long, value_name = "COUNT", default_value_t = LIST_DEFAULT)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(PAGE_MAX)))]
    limit: u32,
    /// Drop without asking for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for ParkedCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { name, retry, drop, target, key, limit, yes, api } = self;
        let (path, selection) = (format!("/v1/buckets/{}/parked", encode(&name)), ParkedSelection { target, key });
        api.run(async |api| {
            if retry {
                let response: Value = api.client.request(&format!("{path}/retry"), &selection).await?;
                return api.output.print(&response, |_| "The parked events are being retried.\n".to_owned());
            }
            let list: ParkedList = api.client.get(&format!("{path}?{}", query(&selection, limit))).await?;
            if !drop {
                return api.output.print(&list, text);
            }
            if list.events.is_empty() {
                return api.output.print(&DropResult::default(), |result| dropped(result, ""));
            }
            let count = format!("{}{}", if list.more { "more than " } else { "" }, list.events.len());
            let gap = consequences(&list, selection.target.is_none(), [GAP, REPLICATION_GAP], ". ");
            if !yes && !confirm(&format!("{gap}.\nDrop {count} parked events of bucket {name}?")) {
                return Err(failed(format!("nothing was dropped. {gap}; confirm it with --yes")));
            }
            let total = discard(api, &format!("{path}/drop"), &selection).await?;
            let told = "the target gets a holdfast:ChangesLost event";
            let next = consequences(&list, selection.target.is_none(), [told, "replication starts a pass"], ", and ");
            api.output.print(&total, |total| dropped(total, &next))
        })
    }
}

fn query(ParkedSelection { target, key }: &ParkedSelection, limit: u32) -> String {
    let given = [("target", target), ("key", key)].into_iter();
    let given = given.filter_map(|(name, value)| Some(format!("{name}={}&", encode(value.as_ref()?))));
    given.chain([format!("limit={limit}")]).collect()
}

/// Joins the texts for a target and for replication, as far as they apply. If `all_targets` are selected, those that an
/// incomplete list does not show may be affected too.
fn consequences(list: &ParkedList, all_targets: bool, [target, replication]: [&str; 2], separator: &str) -> String {
    let has_target = (list.more && all_targets) || list.events.iter().any(|event| event.target != READER);
    let has_replication = list.events.iter().any(|event| event.target == READER);
    let texts = [has_target.then_some(target), has_replication.then_some(replication)];
    texts.into_iter().flatten().collect::<Vec<_>>().join(separator)
}

async fn discard(api: &ApiConnection, path: &str, selection: &ParkedSelection) -> Result<DropResult, ClientError> {
    let mut total = DropResult { dropped: 0, more: true };
    while total.more {
        let result: DropResult = api.client.request(path, selection).await?;
        total = DropResult { dropped: total.dropped + result.dropped, more: result.more };
    }
    Ok(total)
}

fn dropped(result: &DropResult, next: &str) -> String {
    match result.dropped {
        0 => "No events were dropped, because none are parked.\n".to_owned(),
        count => format!("Dropped {count} events. This is a gap, and {next}.\n"),
    }
}

fn text(ParkedList { events, more }: &ParkedList) -> String {
    if events.is_empty() {
        return "No events are parked.\n".to_owned();
    }
    let row = |event: &ParkedEvent| {
        let state = if event.in_progress { IN_PROGRESS } else { "waiting for an earlier event of this key" };
        let error = event.error.as_deref().unwrap_or(state);
        [event.target.as_str(), &event.key, &event.change, &event.time, error].map(str::to_owned).to_vec()
    };
    let rest = if *more { "\nMore events are parked; use --limit, --target or --key to see them.\n" } else { "" };
    table(["TARGET", "KEY", "CHANGE", "TIME", "LAST ERROR"], events.iter().map(row)) + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::parked::tests::parked;

    #[test]
    fn the_list_shows_the_last_error_and_whether_it_is_complete() {
        let first = ParkedEvent { error: Some("400 \x1b[2J".to_owned()), ..parked("thumbs", "a\nb", "1") };
        let list = ParkedList { events: vec![first, parked("thumbs", "a\nb", "2")], more: true };
        let shown = text(&list);
        let lines: Vec<_> = shown.lines().collect();
        assert_eq!(lines[1], r"thumbs  a\nb  put     2027-01-31T00:00:00Z  400 \u{1b}[2J");
        assert!(lines[2].ends_with("waiting for an earlier event of this key"), "{shown}");
        assert!(lines[4].starts_with("More events"), "{shown}");
        assert!(!text(&ParkedList { more: false, ..list }).contains("More events"));
    }

    #[test]
    fn dropping_names_the_consequences_that_apply() {
        let said = |targets: &[&str], more, all_targets| {
            let list = ParkedList { events: targets.iter().map(|target| parked(target, "a", "1")).collect(), more };
            consequences(&list, all_targets, ["event", "pass"], "+")
        };
        assert_eq!([said(&["thumbs"], false, true), said(&[READER], true, false)], ["event", "pass"]);
        assert_eq!([said(&[READER, "thumbs"], false, true), said(&[READER], true, true)], ["event+pass"; 2]);
    }

    #[test]
    fn a_key_cannot_reverse_the_rest_of_its_line() {
        assert_eq!(crate::text::printable("é\u{202e}gpj"), r"é\u{202e}gpj");
    }

    #[test]
    fn the_selection_is_encoded() {
        assert_eq!(query(&ParkedSelection { target: None, key: Some("a&b".to_owned()) }, 5), "key=a%26b&limit=5");
    }
}
