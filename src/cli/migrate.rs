//! `holdfast migrate`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command};

use super::cluster::asking;
use super::{Cli, Flags, given, json, switch};
use crate::access::moving::StartMigrationRequest;

/// What is to be done with the move of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migrate {
    /// The bucket.
    pub bucket: String,
    /// What.
    pub action: MigrateAction,
    /// Whether to wait until it is done.
    pub wait: bool,
    /// Whether to print JSON.
    pub json: bool,
    /// The flags given, by name.
    pub flags: Flags,
}

/// What can be done with a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrateAction {
    /// Begin it.
    Begin(StartMigrationRequest),
    /// Show it.
    Status,
    /// Finish it; the file lists exceptions.
    Finish(Option<PathBuf>),
    /// Abort it; whether changes may be lost.
    Abort(bool),
}

/// `holdfast migrate`
pub fn command() -> Command {
    let about = |name, about| asking(name, about).arg(Arg::new("BUCKET").required(true).help("The bucket's name here"));
    let order =
        |name, text| about(name, text).arg(switch("no-wait", "Give the order and return: the cluster does the work"));
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    order("migrate", "Move a bucket here from another store while clients use it")
        .args_conflicts_with_subcommands(true)
        .subcommand_negates_reqs(true)
        .arg(option(
            "from",
            "REMOTE",
            "Where it is, if it is not a bucket elsewhere yet; nobody may write there any more",
        ))
        .arg(option("existing", "THEIRS", "Its name there, if that is another").requires("from"))
        .arg(option("owner", "USER", "Who owns it here [default: the root key]").requires("from"))
        .subcommand(about("status", "Show how far a move is, and its report"))
        .subcommand(
            order("finish", "Compare both sides once more, and end the move if nothing is missing").arg(option(
                "accept",
                "FILE",
                "Keys that may be missing or differ, one a line; PREFIX* for many",
            )),
        )
        .subcommand(
            order("abort", "Leave the bucket in the other store after all, if clients have changed nothing here")
                .arg(switch("accept", "Give up what clients have changed here")),
        )
}

/// What `holdfast migrate …` says.
pub fn parse(matches: &ArgMatches) -> Cli {
    let (verb, matches) = matches.subcommand().unwrap_or(("", matches));
    let text = |name: &str| matches.get_one::<String>(name).cloned();
    let action = match verb {
        "status" => MigrateAction::Status,
        "finish" => MigrateAction::Finish(text("accept").map(PathBuf::from)),
        "abort" => MigrateAction::Abort(matches.get_flag("accept")),
        _ => MigrateAction::Begin(StartMigrationRequest {
            from: text("from"),
            existing: text("existing"),
            owner: text("owner"),
        }),
    };
    let wait = action != MigrateAction::Status && !matches.get_flag("no-wait");
    Cli::Migrate(Migrate {
        bucket: text("BUCKET").unwrap_or_default(),
        action,
        wait,
        json: json(matches),
        flags: given(matches),
    })
}
