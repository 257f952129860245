//! `holdfast rewind` and `holdfast bucket history`.

use std::process::ExitCode;

use clap::Args;
use holdfast_wire::history::DAYS_MAX;
use http::Method;
use serde_json::Value;

use super::HistorySpec;
use super::rewind::{RestrictedKey, RewindAction, RewindCounts, RewindReport, RewindRequest, RewoundKey};
use crate::admin::client::ClientError;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::pages::PagePrinter;
use crate::command::print::Stream::Stderr;
use crate::command::progress::ReportThrottle;
use crate::command::{CommandResult, Program, Run, examples, failed, output};
use crate::text::timestamp::{self, InvalidPastTime};

/// The arguments of `holdfast bucket history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Bucket name
    name: String,
    /// Keep every state of the bucket for this many days
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(DAYS_MAX)))]
    days: Option<u32>,
    /// Allow fewer days than before, which erases the older states
    #[arg(long, requires = "days")]
    shorten: bool,
    /// Turn the history off and erase it
    #[arg(long, conflicts_with_all = ["days", "shorten"])]
    off: bool,
}

impl HistoryArgs {
    pub async fn run(self, api: &ApiConnection) -> CommandResult {
        let path = format!("/v1/buckets/{}/history", encode(&self.name));
        let spec = HistorySpec { days: self.days.unwrap_or(0) };

        if self.shorten || self.off {
            let history: Value = api.client.request(&format!("{path}/shorten"), &spec).await?;
            api.output.print(&history, history_text)
        } else if self.days.is_some() {
            api.submit(Method::PUT, &path, &spec).await
        } else {
            api.show_as(&path, history_text).await
        }
    }
}

fn history_text(history: &Value) -> String {
    if history["days"].is_null() { "The history is off.\n".to_owned() } else { output::plain(history) }
}

/// Return a bucket or prefix to an earlier time (point-in-time recovery)
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast bucket history photos --days 7    # a rewind needs a history",
    "holdfast rewind photos --to 2h             # show what would change",
    "holdfast rewind photos --to 2026-12-30T14:00:00Z --prefix 2026/ --apply",
]))]
pub struct RewindCommand {
    /// Bucket name
    name: String,
    /// A time in RFC 3339 with a time zone, or an age such as 90s, 30m, 2h or 1d
    #[arg(long, value_name = "TIME", value_parser = checked_time)]
    to: String,
    /// Rewind only keys with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Keep the objects of keys that had none at that time
    #[arg(long)]
    keep_new: bool,
    /// Make the changes, instead of listing them
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// The server resolves an age by the cluster's time.
fn checked_time(text: &str) -> Result<String, InvalidPastTime> {
    timestamp::parse_past(text, 0).map(|_| text.to_owned())
}

impl Run for RewindCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { name, to, prefix, keep_new, apply, api } = self;
        let request = RewindRequest { to, prefix: prefix.unwrap_or_default(), keep_new, cursor: None };
        api.run(async |api| RewindRun { name, request, apply }.run(api).await)
    }
}

struct RewindRun {
    name: String,
    request: RewindRequest,
    apply: bool,
}

impl RewindRun {
    async fn run(mut self, api: &ApiConnection) -> CommandResult {
        // With a fixed time, the advice after an interruption can name it.
        let mut page = self.page(api, false).await?;
        self.request.to.clone_from(&page.to);
        if self.apply {
            Stderr.line(format!("To continue after an interruption: {}", self.command_line(&page.to, true)));
            Stderr.line(format!("To undo this rewind: {}", self.command_line(&page.undo_to, false)));
            page = self.page(api, true).await?;
        }

        let mut printer = PagePrinter::new(api.output);
        let mut counts = RewindCounts::default();
        let mut throttle = ReportThrottle::default();
        let interruption = loop {
            counts.add(page.counts);
            sort_keys(&mut page.keys);
            printer.print(&page.keys)?;
            for RestrictedKey { key, change } in &page.restricted {
                Stderr.line(format!("warning: so that access does not widen, {key} comes back {change}"));
            }
            self.request.cursor = page.next;
            if self.request.cursor.is_none() {
                break None;
            }

            let progress = format!("{:.0} %: {}", page.progress * 100.0, summary(counts));
            if self.apply && throttle.is_due(&progress) {
                Stderr.line(progress);
            }
            page = match self.page(api, self.apply).await {
                Ok(page) => page,
                Err(error) => break Some(error),
            };
        };
        printer.finish();

        match interruption {
            Some(error) => Err(failed(format!("stopped early ({}): {error}", summary(counts)))),
            None => self.conclude(counts),
        }
    }

    async fn page(&self, api: &ApiConnection, apply: bool) -> Result<RewindReport, ClientError> {
        let path = format!("/v1/buckets/{}/rewind", encode(&self.name));
        if apply {
            return api.client.request(&path, &self.request).await;
        }

        let RewindRequest { to, prefix, keep_new, cursor } = &self.request;
        let cursor = cursor.as_ref().map(|cursor| format!("&cursor={}", encode(cursor))).unwrap_or_default();
        api.client.get(&format!("{path}?to={}&prefix={}&keep-new={keep_new}{cursor}", encode(to), encode(prefix))).await
    }

    fn conclude(&self, counts: RewindCounts) -> CommandResult {
        let to = &self.request.to;
        if self.apply {
            let done = if counts.failed == 0 { "Rewound" } else { "Partly rewound" };
            Stderr.line(format!("{done} to {to}: {}.", summary(counts)));
        } else {
            Stderr.line(format!("Nothing was changed. A rewind to {to} would leave {}.", summary(counts)));
            Stderr.line(format!("To apply it: {}", self.command_line(to, true)));
        }

        match counts.failed {
            0 => Ok(ExitCode::SUCCESS),
            1 if self.apply => Err(failed("1 key was not rewound; it is listed above")),
            1 => Err(failed("1 key cannot be rewound; it is listed above with an error")),
            count if self.apply => Err(failed(format!("{count} keys were not rewound; they are listed above"))),
            count => Err(failed(format!("{count} keys cannot be rewound; they are listed above with an error"))),
        }
    }

    /// The command that applies a rewind of the same prefix. An undo must also delete what was restored, so it never
    /// has `--keep-new`.
    fn command_line(&self, to: &str, may_keep_new: bool) -> String {
        let mut line = format!("holdfast rewind {} --to {to}", self.name);
        if !self.request.prefix.is_empty() {
            line += &format!(" --prefix='{}'", self.request.prefix.replace('\'', r"'\''"));
        }
        if self.request.keep_new && may_keep_new {
            line += " --keep-new";
        }
        line + " --apply"
    }
}

/// Puts deletes first, then replacements, then restores, each in the order of their keys.
fn sort_keys(keys: &mut [RewoundKey]) {
    let rank = |action: RewindAction| match action {
        RewindAction::Delete => 0_u8,
        RewindAction::Replace => 1,
        RewindAction::Restore => 2,
    };
    keys.sort_unstable_by(|a, b| (rank(a.action), &a.key).cmp(&(rank(b.action), &b.key)));
}

fn summary(RewindCounts { restored, replaced, deleted, .. }: RewindCounts) -> String {
    let noun = if restored == 1 { "key" } else { "keys" };
    format!("{restored} {noun} restored, {replaced} replaced and {deleted} deleted")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_quoted_for_a_shell_and_an_undo_keeps_no_new_keys() {
        let request = RewindRequest { prefix: "it's/".to_owned(), keep_new: true, ..RewindRequest::default() };
        let run = RewindRun { name: "photos".to_owned(), request, apply: true };

        assert_eq!(
            run.command_line("T", true),
            r"holdfast rewind photos --to T --prefix='it'\''s/' --keep-new --apply"
        );
        assert_eq!(run.command_line("U", false), r"holdfast rewind photos --to U --prefix='it'\''s/' --apply");
    }

    #[test]
    fn a_page_lists_deletes_then_replacements_then_restores() {
        let mut keys = [
            ("a", RewindAction::Restore),
            ("d", RewindAction::Delete),
            ("b", RewindAction::Replace),
            ("c", RewindAction::Delete),
        ]
        .map(|(key, action)| RewoundKey { key: key.to_owned(), action, bytes: 0, error: None });

        sort_keys(&mut keys);
        assert_eq!(keys.map(|listed| listed.key), ["c", "d", "b", "a"]);
    }

    #[test]
    fn one_key_is_singular() {
        let counts = RewindCounts { restored: 1, ..RewindCounts::default() };
        assert_eq!(summary(counts), "1 key restored, 0 replaced and 0 deleted");
    }

    #[test]
    fn a_history_without_days_is_reported_as_off() {
        assert_eq!(history_text(&serde_json::json!({ "days": null })), "The history is off.\n");
        assert_eq!(history_text(&serde_json::json!({ "days": 7 })), "days  7\n");
    }

    #[test]
    fn a_key_that_fails_makes_the_command_fail() {
        let run = RewindRun { name: "photos".to_owned(), request: RewindRequest::default(), apply: true };

        assert!(run.conclude(RewindCounts { restored: 2, ..RewindCounts::default() }).is_ok());
        assert!(run.conclude(RewindCounts { restored: 2, failed: 1, ..RewindCounts::default() }).is_err());
    }
}
