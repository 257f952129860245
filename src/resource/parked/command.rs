//! `holdfast parked`.

use clap::{Args, value_parser};
use holdfast_wire::feed::PAGE_MAX;
use serde_json::Value;

use super::{DropResult, LIST_DEFAULT, ParkedEvent, ParkedList, ParkedSelection};
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::confirm::confirm;
use crate::command::table::table;
use crate::command::{CommandResult, Program, Run, examples, failed};
use crate::text::is_invisible;

const GAP: &str = "Dropped events are never delivered. This is a gap, which the target learns of from a \
    holdfast:ChangesLost event";

/// List, retry or drop the events that a notification target keeps rejecting
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast parked photos    # list the events with their last errors",
    "holdfast parked photos --retry",
    "holdfast parked photos --drop --target thumbs --key broken.jpg",
]))]
pub struct ParkedCommand {
    /// Bucket name
    name: String,
    /// Retry the events of all keys now, instead of within ten minutes
    #[arg(long, conflicts_with = "drop")]
    retry: bool,
    /// Drop the events without delivering them; the target is notified of the gap
    #[arg(long)]
    drop: bool,
    /// Select only the events for this target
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
                return api.output.print(&DropResult::default(), dropped);
            }
            let count = format!("{}{}", if list.more { "more than " } else { "" }, list.events.len());
            if !yes && !confirm(&format!("{GAP}.\nDrop {count} parked events of bucket {name}?")) {
                return Err(failed(format!("nothing was dropped. {GAP}; confirm it with --yes")));
            }
            discard(api, &format!("{path}/drop"), &selection).await
        })
    }
}

fn query(ParkedSelection { target, key }: &ParkedSelection, limit: u32) -> String {
    let given = [("target", target), ("key", key)].into_iter();
    let given = given.filter_map(|(name, value)| Some(format!("{name}={}&", encode(value.as_ref()?))));
    given.chain([format!("limit={limit}")]).collect()
}

async fn discard(api: &ApiConnection, path: &str, selection: &ParkedSelection) -> CommandResult {
    let mut total = DropResult { dropped: 0, more: true };
    while total.more {
        let result: DropResult = api.client.request(path, selection).await?;
        total = DropResult { dropped: total.dropped + result.dropped, more: result.more };
    }
    api.output.print(&total, dropped)
}

fn dropped(result: &DropResult) -> String {
    match result.dropped {
        0 => "No events were dropped, because none are parked.\n".to_owned(),
        count => format!("Dropped {count} events. This is a gap, and the target gets a holdfast:ChangesLost event.\n"),
    }
}

fn text(ParkedList { events, more }: &ParkedList) -> String {
    if events.is_empty() {
        return "No events are parked.\n".to_owned();
    }
    let row = |event: &ParkedEvent| {
        let error = event.error.as_deref().unwrap_or("waiting for an earlier event of this key");
        [event.target.as_str(), &event.key, &event.change, &event.time, error].map(printable).to_vec()
    };
    let rest = if *more { "\nMore events are parked; use --limit, --target or --key to see them.\n" } else { "" };
    table(["TARGET", "KEY", "CHANGE", "TIME", "LAST ERROR"], events.iter().map(row)) + rest
}

/// Escapes control and invisible characters, so that neither a client's key nor a target's error controls the terminal.
fn printable(text: &str) -> String {
    let is_hidden = |c: char| c.is_control() || is_invisible(c);
    text.chars().map(|c| if is_hidden(c) { c.escape_default().to_string() } else { c.to_string() }).collect()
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
    fn a_key_cannot_reverse_the_rest_of_its_line() {
        assert_eq!(printable("é\u{202e}gpj"), r"é\u{202e}gpj");
    }

    #[test]
    fn the_selection_is_encoded() {
        assert_eq!(query(&ParkedSelection { target: None, key: Some("a&b".to_owned()) }, 5), "key=a%26b&limit=5");
    }
}
