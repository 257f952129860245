//! `holdfast undelete`.

use std::process::ExitCode;

use clap::Args;

use super::purged::PurgedView;
use super::{DeletedView, LIST_MAX, RestoreStart, UndeleteRequest, Undeleted};
use crate::admin::client::ClientError;
use crate::admin::server::UNSUPPORTED_METHOD;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::pages::PagePrinter;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandResult, Program, Run, examples, failed};

/// The most pending keys in one request.
const PENDING_MAX: usize = 256;

/// List or restore objects that were recently deleted or overwritten
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast undelete reports    # list the objects that can be restored",
    "holdfast undelete reports q1.csv q2.csv",
    "holdfast undelete reports --prefix 2026/",
]))]
pub struct UndeleteCommand {
    /// Bucket name
    name: String,
    /// Keys to restore
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Restore all deleted keys with this prefix; with --list, list only those
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Continue an interrupted restore of a prefix after this key
    #[arg(long, value_name = "KEY", requires = "prefix", conflicts_with_all = ["keys", "list", "version"])]
    after: Option<String>,
    /// Continue an interrupted --replace that began at this time, without replacing a key twice
    #[arg(long, value_name = "TIME", requires = "replace")]
    started: Option<String>,
    /// Restore this version, as shown by --list, instead of the newest
    #[arg(long, value_name = "SEQ", conflicts_with = "prefix")]
    version: Option<String>,
    /// Overwrite the current object, if there is one; it can then be restored in the same way
    #[arg(long, visible_alias = "overwrite")]
    replace: bool,
    /// List the objects that can be restored; this is the default without keys or a prefix
    #[arg(long, conflicts_with_all = ["keys", "version", "replace"])]
    list: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for UndeleteCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { name, keys, prefix, after, started, version, replace, list, api } = self;
        let bucket = format!("/v1/buckets/{}", encode(&name));
        api.run(async |api| {
            if list || keys.is_empty() && prefix.is_none() {
                return list_all(api, &bucket, &prefix.unwrap_or_default()).await;
            }
            restore_all(api, &bucket, &UndeleteRequest { keys, prefix, version, replace }, after, started).await
        })
    }
}

async fn list_all(api: &ApiConnection, bucket: &str, prefix: &str) -> CommandResult {
    let prefix = encode(prefix);
    let mut printer = PagePrinter::new(api.output);
    let mut after = String::new();
    loop {
        let page: Vec<DeletedView> = api.client.get(&format!("{bucket}/deleted?prefix={prefix}{after}")).await?;
        printer.print(&page)?;
        let Some(last) = page.last().filter(|_| page.len() == LIST_MAX as usize) else { break };
        after = format!("&after={}&after-version={}", encode(&last.key), encode(&last.version));
    }
    printer.finish();

    // The list itself is complete, and an older release lacks this route.
    match api.client.get::<Vec<PurgedView>>(&format!("{bucket}/purged?prefix={prefix}")).await {
        Ok(purged) => purged.iter().for_each(|lost| Stderr.line(format!("gone: {}: {}", lost.key, lost.outcome))),
        Err(error) => Stderr.line(format!("warning: it is unknown whether objects were purged early: {error}")),
    }
    Ok(ExitCode::SUCCESS)
}

async fn restore_all(
    api: &ApiConnection,
    bucket: &str,
    request: &UndeleteRequest,
    mut after: Option<String>,
    mut started: Option<String>,
) -> CommandResult {
    let repetition = started.as_ref().map(|time| format!("&started={}", encode(time))).unwrap_or_default();
    if request.replace && started.is_none() {
        if after.is_some() {
            Stderr.line("warning: without --started, keys that the interrupted step has restored are replaced again");
        }
        started = match start_time(api, bucket).await {
            // The time needs every shard, but named keys need only their own.
            Err(_) if request.prefix.is_none() => None,
            time => time?,
        };
        if let Some(time) = &started
            && request.prefix.is_some()
            && !api.output.is_json()
        {
            Stderr.line(format!("To continue after an interruption, repeat this command with --started={time}"));
        }
    }

    let mut printer = PagePrinter::new(api.output);
    let mut tally = RestoreTally::default();
    let failure = loop {
        let position = after.as_ref().map(|key| format!("&after={}", encode(key))).unwrap_or_default();
        let path = format!("{bucket}/undelete?step=true&pending=true{repetition}");
        let mut results = match restore_step(api, &path, &position, request).await {
            Ok(results) => results,
            // The first step may have restored some keys before its response was lost.
            Err(error @ (ClientError::Unreachable { .. } | ClientError::Refused(_)))
                if request.replace && !printer.has_rows() =>
            {
                let advice = how_to_continue(after.as_deref(), started.as_deref(), true);
                return Err(failed(format!("{error}. {advice}")));
            }
            Err(error) if !printer.has_rows() => return Err(error.into()),
            Err(error) => {
                let advice = how_to_continue(after.as_deref(), started.as_deref(), request.replace);
                break Some(format!(
                    "the restore stopped after at least {} objects: {error}. {advice}",
                    tally.restored
                ));
            }
        };
        let next = results.pop_if(|last| last.more);
        tally.add(&results);
        // All pages of a table need the same columns.
        results.iter_mut().for_each(|result| result.purged &= api.output.is_json());
        printer.print(&results)?;

        let Some(next) = next else {
            let may_undo = request.replace && request.keys.len() > 1;
            let advice = how_to_continue(None, started.as_deref(), true);
            break tally.failure().map(|reason| if may_undo { format!("{reason}. {advice}") } else { reason });
        };
        after = Some(next.key);
    };
    printer.finish();
    failure.map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
}

/// Sends one step, and then requests its pending keys again until the nodes have read their data.
async fn restore_step(
    api: &ApiConnection,
    path: &str,
    position: &str,
    request: &UndeleteRequest,
) -> Result<Vec<Undeleted>, ClientError> {
    let mut results: Vec<Undeleted> = api.client.request(&format!("{path}{position}"), request).await?;
    while let Some((again, pending)) = next_pending(request, &mut results) {
        let newer: Vec<Undeleted> = api.client.request(path, &again).await?;
        if newer.len() != pending.len() {
            return Err(api.client.unexpected_response());
        }
        pending.into_iter().zip(newer).for_each(|(result, newer)| *result = newer);
    }
    Ok(results)
}

/// The next request for pending keys, and the results that it updates. Only a named version may replace an object: after
/// a client's write, the newest retained object is the one that the restore was meant to replace.
fn next_pending<'a>(
    request: &UndeleteRequest,
    results: &'a mut [Undeleted],
) -> Option<(UndeleteRequest, Vec<&'a mut Undeleted>)> {
    let chosen = results.iter().find(|result| result.pending)?.version.clone();
    let replace = request.replace && chosen.is_some();
    let count = if chosen.is_some() { 1 } else { PENDING_MAX };
    let pending: Vec<_> =
        results.iter_mut().filter(|result| result.pending && result.version == chosen).take(count).collect();

    let keys = pending.iter().map(|result| result.key.clone()).collect();
    let version = chosen.or_else(|| request.version.clone());
    Some((UndeleteRequest { keys, prefix: None, version, replace }, pending))
}

/// `None` if the server states that it has no such call, as release 0.3.0 does.
async fn start_time(api: &ApiConnection, bucket: &str) -> Result<Option<String>, ClientError> {
    holdfast_wire::needed_for_protocol!(5);
    match api.client.get::<RestoreStart>(&format!("{bucket}/undelete")).await {
        Ok(start) => Ok(Some(start.started)),
        Err(ClientError::Refused(reason)) if reason == UNSUPPORTED_METHOD => Ok(None),
        Err(error) => Err(error),
    }
}

fn how_to_continue(after: Option<&str>, started: Option<&str>, replace: bool) -> String {
    let after = after.map(|key| format!("--after='{}'", key.replace('\'', r"'\''")));
    let options = Vec::from_iter(after.into_iter().chain(started.map(|time| format!("--started={time}"))));
    let mut advice = if options.is_empty() {
        "Repeat the command".to_owned()
    } else {
        format!("Continue with {}", options.join(" "))
    };
    if replace && started.is_none() {
        advice += ". Check --list first: later keys that were overwritten just now are already restored, and \
                   --replace would undo that";
    }
    advice
}

#[derive(Default)]
struct RestoreTally {
    results: usize,
    restored: usize,
    purged: usize,
}

impl RestoreTally {
    fn add(&mut self, results: &[Undeleted]) {
        self.results += results.len();
        self.restored += results.iter().filter(|result| result.back).count();
        self.purged += results.iter().filter(|result| result.purged).count();
    }

    /// The command succeeds only if it has restored something, and everything that was requested.
    fn failure(&self) -> Option<String> {
        let Self { results, restored, purged } = *self;
        match results - restored {
            _ if results == 0 => {
                Some("nothing was restored: no deleted object matches (use --list to see them)".to_owned())
            }
            0 => None,
            left if purged == 0 => Some(format!("{left} of {results} objects were not restored")),
            left => Some(format!(
                "{restored} objects were restored, but {left} keys or ranges of keys were not: {purged} of them are \
                 gone, because they were purged early to free disk space or have expired"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_restore_is_a_failure() {
        let failure = |results, restored, purged| RestoreTally { results, restored, purged }.failure();
        assert_eq!(failure(1, 1, 0), None);
        assert!(failure(0, 0, 0).is_some_and(|reason| reason.contains("nothing was restored")));
        assert_eq!(failure(2, 1, 0).as_deref(), Some("1 of 2 objects were not restored"));
        assert!(failure(3, 1, 2).is_some_and(|reason| reason.contains("2 of them are gone")));
    }

    #[test]
    fn a_pending_key_is_replaced_only_by_the_version_that_was_chosen_first() {
        let request = UndeleteRequest { prefix: Some(String::new()), replace: true, ..Default::default() };
        let versions = [("a", None), ("b", Some("1-5")), ("c", Some("1-5")), ("d", None)];
        let mut results = versions.map(|(key, version)| Undeleted {
            key: key.to_owned(),
            pending: true,
            version: version.map(str::to_owned),
            ..Default::default()
        });

        for (keys, version) in [("ad", None), ("b", Some("1-5")), ("c", Some("1-5"))] {
            let (again, pending) = next_pending(&request, &mut results).unwrap();
            assert_eq!(again.keys.concat(), keys);
            assert_eq!(again.version.as_deref(), version);
            assert_eq!(again.replace, version.is_some());
            pending.into_iter().for_each(|result| result.pending = false);
        }
        assert!(next_pending(&request, &mut results).is_none());
    }

    #[test]
    fn the_key_to_continue_after_is_quoted_for_a_shell() {
        assert_eq!(how_to_continue(Some("it's $x"), None, false), r"Continue with --after='it'\''s $x'");
        assert_eq!(how_to_continue(Some("k"), Some("T"), true), "Continue with --after='k' --started=T");
    }
}
