//! `holdfast site`.

mod check;
mod demote;
mod pair;
mod promote;
mod release;
mod scope;
mod status;

use clap::{Args, Subcommand};

use self::pair::{AcceptArgs, StartArgs, StopArgs};
use self::scope::{RestoreArgs, WithdrawArgs};
use super::scope::ScopeEdit;
use crate::command::api::ApiArgs;
use crate::command::{CommandResult, Program, Run, examples};

/// Replicate all buckets, users, keys and settings to a second site, and fail over
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast site accept east --endpoint https://east.example --secret-file site.secret       # at the standby",
    "holdfast site start --to west --endpoint https://west.example --secret-file site.secret   # at the primary",
    "holdfast site status",
    "holdfast site check                # would a failover work now?",
    "holdfast site demote               # planned switch, step 1: at the primary",
    "holdfast site promote              # planned switch, step 2: at the standby",
    "holdfast site promote --force      # failover: the primary is down",
]))]
pub struct SiteCommand {
    #[command(subcommand)]
    action: SiteAction,
    /// Print JSON, like --output json
    #[arg(long, global = true, display_order = 900)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum SiteAction {
    /// Make this cluster the standby of another one; then run `site start` there
    ///
    /// The command writes a new secret to --secret-file unless that file exists. The other site needs the same secret,
    /// which is as powerful as the root key.
    ///
    /// At a site that is already paired, it only replaces the endpoint and the secret, and keeps the role.
    Accept(AcceptArgs),
    /// Replicate this cluster to one that has run `site accept`
    ///
    /// All present and future buckets are replicated with their settings, and so are users, groups, roles, policies and
    /// keys. The command lists conflicts, and changes nothing until they are resolved.
    Start(StartArgs),
    /// Show this site's role, the lag (RPO) of settings and objects, and unpaired buckets
    Status(status::StatusArgs),
    /// Find out whether a failover would work now, without performing one; run it at the primary
    ///
    /// The command tries both directions of the link, and checks the lag, unpaired buckets, and the standby's free space,
    /// quotas and master keys. It also reads a sample of objects at both sites and compares them. It exits with 1 if it
    /// finds a problem, or cannot complete the check.
    Check(check::CheckArgs),
    /// Stop replicating buckets; each site then has its own buckets of these names
    #[command(after_help = examples(&["holdfast site exclude scratch 'tmp-*'"]))]
    Exclude(WithdrawArgs),
    /// Replicate excluded buckets again
    Include {
        #[command(flatten)]
        patterns: RestoreArgs,
        /// Take over existing pairs of buckets without copying them again
        #[arg(long)]
        adopt: bool,
    },
    /// Stop replicating users, groups, roles or policies; each site then has its own of these names
    #[command(after_help = examples(&["holdfast site local 'emergency-*'"]))]
    Local(WithdrawArgs),
    /// Replicate local users, groups, roles or policies again
    Share(RestoreArgs),
    /// Make this site the standby: for a planned switch, or when it returns after a failover
    ///
    /// At a primary, the command first tests the way back, and changes nothing if that fails. Writes then get 503 while
    /// the rest is sent, and 403 afterwards. Nothing is lost. Then run `holdfast site promote` at the other site.
    ///
    /// If the other site was promoted by force, the command names every identity, bucket and object version in which
    /// the sites differ. Unless there are none, it continues only with --keep-in or --accept.
    #[command(after_help = examples(&["holdfast site demote", "holdfast site demote --keep-in kept"]))]
    Demote(demote::DemoteArgs),
    /// Make this site the primary, which takes the writes
    ///
    /// After `holdfast site demote` at the other site, nothing is lost. Otherwise the command says how old this site's
    /// objects and settings are, and changes nothing without --force and a confirmation.
    Promote(promote::PromoteArgs),
    /// Open buckets that are held after a forced promotion
    ///
    /// A held bucket may have objects that were deleted before its access rules changed. Only the root key can read it,
    /// and it is not replicated. Delete those objects again, or tighten the rules, before you release it.
    #[command(after_help = examples(&["holdfast site release photos"]))]
    Release(release::ReleaseArgs),
    /// End the pair at this site; both sites keep what they have
    Stop(StopArgs),
}

impl Run for SiteCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { action, json, api } = self;
        api.run(async |api| {
            let (client, output) = (&api.client, api.output.or_json(json));
            match action {
                SiteAction::Accept(arguments) => arguments.run(client, output).await,
                SiteAction::Start(arguments) => arguments.run(client, output).await,
                SiteAction::Status(arguments) => arguments.run(client, output).await,
                SiteAction::Check(arguments) => arguments.run(client, output).await,
                SiteAction::Exclude(arguments) => arguments.run(client, output, ScopeEdit::Exclude).await,
                SiteAction::Include { patterns, adopt } => {
                    patterns.run(client, output, ScopeEdit::Include, adopt).await
                }
                SiteAction::Local(arguments) => arguments.run(client, output, ScopeEdit::Local).await,
                SiteAction::Share(patterns) => patterns.run(client, output, ScopeEdit::Share, false).await,
                SiteAction::Demote(arguments) => arguments.run(client, output).await,
                SiteAction::Promote(arguments) => arguments.run(client, output).await,
                SiteAction::Release(arguments) => arguments.run(client, output).await,
                SiteAction::Stop(arguments) => arguments.run(client, output).await,
            }
        })
    }
}

/// The line for a warning, if there is one.
fn warning(text: Option<&String>) -> String {
    text.map(|text| format!("Warning: {text}.\n")).unwrap_or_default()
}
