//! `holdfast site exclude`, `include`, `local` and `share`.

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::warning;
use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::site::SiteView;
use crate::command::confirm::confirm;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandResult, failed};
use crate::resource::site::scope::{ScopeEdit, ScopeRequest, ScopeResult, ScopeView};
use crate::text::{abridged, printable};

/// How long a change of the replicated buckets may take. Both sites commit it in every shard.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct WithdrawArgs {
    /// Names, in which * stands for any text; they need not exist yet
    #[arg(required = true, value_name = "PATTERN", value_delimiter = ',')]
    patterns: Vec<String>,
    /// Continue without asking, even if something that is replicated now matches
    #[arg(long, short = 'y')]
    yes: bool,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Patterns as `holdfast site status` lists them
    #[arg(required = true, value_name = "PATTERN", value_delimiter = ',')]
    patterns: Vec<String>,
    /// List the conflicts, without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl WithdrawArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs, edit: ScopeEdit) -> CommandResult {
        let request = ScopeRequest { patterns: self.patterns.into_iter().collect(), adopt: false, dry_run: true };
        let (effect, conclusion) = match edit {
            ScopeEdit::Local => (
                "The standby removes its copies of them, with their keys",
                "Identities with these names are local: each site has its own.",
            ),
            _ => (
                "The standby's copies become outdated, and only its root user can read them",
                "Buckets with these names are excluded: each site has its own.",
            ),
        };
        if !self.yes {
            let trial = send(client, edit, &request).await?;
            let effect = format!("This ends the replication of {}. {effect}", printable(&abridged(&trial.withdrawn)));
            let must_ask = trial.outcome == ScopeResult::DryRun && !trial.withdrawn.is_empty();
            if must_ask && !confirm(&format!("{effect}.\nContinue?")) {
                return Err(failed(format!("nothing was changed. {effect}; confirm it with --yes")));
            }
        }
        report(output, &send(client, edit, &ScopeRequest { dry_run: false, ..request }).await?, conclusion)
    }
}

impl RestoreArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs, edit: ScopeEdit, adopt: bool) -> CommandResult {
        let request = ScopeRequest { patterns: self.patterns.into_iter().collect(), adopt, dry_run: self.dry_run };
        let what = if edit == ScopeEdit::Share { "Identities" } else { "Buckets" };
        report(output, &send(client, edit, &request).await?, &format!("{what} with these names are replicated."))
    }
}

async fn send(client: &AdminClient, edit: ScopeEdit, request: &ScopeRequest) -> Result<ScopeView, ClientError> {
    request_with_progress(client, &format!("/v1/site/{}", edit.as_str()), request).await
}

/// Sends a request that pairs or unpairs buckets, and reports the state of the site until the response arrives.
pub async fn request_with_progress(
    client: &AdminClient,
    path: &str,
    request: &impl Serialize,
) -> Result<ScopeView, ClientError> {
    let began = Instant::now();
    let mut response = pin!(client.request_within::<ScopeView>(CHANGE_TIMEOUT, path, request));
    loop {
        tokio::select! {
            biased;
            result = &mut response => return result,
            state = next_state(client) => {
                Stderr.line(format!("Waiting for {} s: {}.", began.elapsed().as_secs(), printable(&state)));
            }
        }
    }
}

/// Describes the site after a pause.
async fn next_state(client: &AdminClient) -> String {
    sleep(PROGRESS_INTERVAL).await;
    match client.get::<Option<SiteView>>("/v1/site").await {
        Ok(None) => "the sites are being compared".to_owned(),
        Ok(Some(site)) => {
            let lacking = site.shortfall().map(|lacking| format!("; {lacking}")).unwrap_or_default();
            format!("this site is paired with {}{lacking}", site.partner)
        }
        Err(error) => format!("the state of the site is unknown: {error}"),
    }
}

/// Prints the result, which ends with `conclusion` if the request is in effect. Conflicts make the command fail.
pub fn report(output: OutputArgs, view: &ScopeView, conclusion: &str) -> CommandResult {
    output.write(view, |view| text(view, conclusion))?;
    match view.outcome {
        ScopeResult::Refused => Err(failed("nothing was changed; resolve the conflicts and repeat the command")),
        _ => Ok(ExitCode::SUCCESS),
    }
}

fn text(view: &ScopeView, conclusion: &str) -> String {
    let conclusion = match view.outcome {
        ScopeResult::Refused => return view.conflicts.iter().map(|text| format!("Conflict: {text}\n")).collect(),
        ScopeResult::DryRun => "There are no conflicts. This was a dry run; nothing was changed.",
        ScopeResult::Done | ScopeResult::Already => conclusion,
    };
    let lists = [
        ("Replicated buckets", &view.buckets),
        ("Adopted without copying", &view.adopted),
        ("No longer replicated", &view.withdrawn),
    ];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    let mut text: String = lists.map(|(title, names)| format!("{title}: {}\n", abridged(names))).collect();
    text.extend(view.unpaired.iter().map(|it| format!("Warning: bucket {} is unpaired: {}.\n", it.bucket, it.reason)));
    format!("{text}{}{conclusion}\n", warning(view.warning.as_ref()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_replica::file::RealFiles;
    use holdfast_wire::seam::{MemoryNet, SystemClock};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::config::ClientConfig;
    use crate::tls::Sources;

    #[tokio::test(start_paused = true)]
    async fn a_start_may_take_minutes() {
        let net = MemoryNet::default();
        let server_net = net.host("admin");
        let listener = server_net.listen("admin:9001").await.unwrap();
        let config = ClientConfig { admin: "http://admin:9001".to_owned(), token: None, ca: None, name: None };
        let sources = Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) };
        let client = AdminClient::new(net.host("operator"), config, &sources).unwrap();

        let respond = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.read_u8().await.unwrap();
            sleep(Duration::from_secs(120)).await;
            let body =
                serde_json::to_string(&ScopeView { outcome: ScopeResult::Done, ..ScopeView::default() }).unwrap();
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            connection.write_all(response.as_bytes()).await.unwrap();
            connection
        };
        let request = serde_json::json!({});
        let (view, _connection) = tokio::join!(request_with_progress(&client, "/v1/site/start", &request), respond);

        assert_eq!(view.unwrap().outcome, ScopeResult::Done);
    }

    #[test]
    fn every_conflict_is_listed_and_nothing_is_called_replicated() {
        let conflicts: Vec<_> = (0..50).map(|at| format!("user {at} differs")).collect();
        let view = ScopeView { conflicts, buckets: vec!["photos".to_owned()], ..ScopeView::default() };
        let refused = text(&ScopeView { outcome: ScopeResult::Refused, ..view.clone() }, "Done.");
        assert!(refused.lines().count() == 50 && refused.lines().all(|line| line.starts_with("Conflict: user")));
        assert!(!text(&ScopeView { outcome: ScopeResult::DryRun, ..view }, "Done.").contains("Done."));
    }
}
