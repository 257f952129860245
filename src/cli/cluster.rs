//! `holdfast cluster` and `holdfast fault`.

use clap::{Arg, ArgMatches, Command};

use super::{Cli, given, json, output, switch, with_flags};
use crate::admin::fault::{FaultKind, FaultRequest};
use crate::config::key::CommandRole;

/// What to do with a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterAction {
    /// Show it.
    Status,
    /// Show what would be moved to even out the nodes.
    Plan,
    /// Let the cluster move nothing for that, or go on.
    Rebalance {
        /// Whether to pause.
        pause: bool,
    },
    /// Make two shards of one.
    Split {
        /// The shard.
        group: u32,
        /// Whether to wait until it is done.
        wait: bool,
        /// Whether only to say what would come of it.
        dry_run: bool,
    },
    /// Move a leader.
    TransferLeader {
        /// The group.
        group: u32,
        /// The node.
        node: String,
    },
    /// Take a node out.
    Remove {
        /// The node.
        node: String,
        /// Whether it may go without a question.
        yes: bool,
        /// Whether it goes at once, even with the only copy of some objects.
        lose_data: bool,
    },
    /// Let a node give everything away.
    Drain {
        /// The node.
        node: String,
        /// Whether to end a drain instead.
        cancel: bool,
        /// Whether to wait until it holds nothing.
        wait: bool,
    },
    /// Say whether a node that is being drained holds nothing any more.
    Drained {
        /// The node; the one that the configuration names by default.
        node: Option<String>,
        /// Whether to wait for it.
        wait: bool,
        /// Seconds to wait in the end.
        linger: u64,
    },
    /// Make the cluster fit a number of nodes.
    Fit {
        /// How many nodes stay.
        count: u64,
        /// Whether to remove those that were drained for it, rather than to drain.
        remove: bool,
    },
    /// Let a node suffer, or recover; or show which do.
    Fault(FaultRequest),
    /// Ask a crashed node what it has of an object.
    FaultVersion {
        /// The node.
        node: String,
        /// Bucket and key.
        object: (String, String),
    },
    /// Show what scrubs found, or begin.
    Scrub {
        /// Whether to begin.
        start: bool,
        /// Whether to wait until it is over.
        wait: bool,
    },
}

/// A subcommand that asks the admin API.
pub fn asking(name: &'static str, about: &'static str) -> Command {
    with_flags(Command::new(name).about(about), CommandRole::Client).arg(output())
}

fn node() -> Arg {
    Arg::new("NODE").required(true).help("The node's name or id")
}

/// `holdfast cluster`
pub fn command() -> Command {
    Command::new("cluster")
        .about("Look at a running cluster and change it, through the admin API of any node")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(asking("status", "Show nodes, groups, and what is wrong"))
        .subcommand(asking("plan", "Show how evenly the nodes are used, what would be moved next, and why"))
        .subcommand(
            Command::new("rebalance")
                .about("Let the cluster move nothing by itself to even out the nodes, or let it go on")
                .subcommand_required(true)
                .arg_required_else_help(true)
                .subcommand(asking("pause", "Move nothing more; copies that are under way arrive"))
                .subcommand(asking("resume", "Go on")),
        )
        .subcommand(
            asking("transfer-leader", "Hand the leadership of a group to another voter")
                .arg(Arg::new("GROUP").required(true).value_parser(clap::value_parser!(u32)).help("The group's id"))
                .arg(node()),
        )
        .subcommand(
            asking("split", "Make two shards of one while it serves, and wait for that")
                .arg(Arg::new("GROUP").required(true).value_parser(clap::value_parser!(u32)).help("The shard's id"))
                .arg(switch("no-wait", "Return at once; `cluster plan` shows how far it is"))
                .arg(switch("dry-run", "Say how it would be divided, and change nothing")),
        )
        .subcommand(
            asking("drain", "Let a node give all its copies and leaderships away, and wait for that")
                .arg(node())
                .arg(switch("no-wait", "Return at once; `cluster drained --wait` waits"))
                .arg(switch("cancel", "End a drain: the node may hold things again")),
        )
        .subcommand(
            asking("drained", "Say whether a node that is being drained holds nothing any more")
                .arg(Arg::new("NODE").help("The node's name or id [default: the one that `name` names]"))
                .arg(switch("wait", "Wait for it; over at once for a node that is not being drained"))
                .arg(
                    Arg::new("linger")
                        .long("linger")
                        .value_name("SECONDS")
                        .default_value("0")
                        .value_parser(clap::value_parser!(u64).range(0..=600))
                        .help("Then wait so long, until load balancers have heard that the process is leaving"),
                ),
        )
        .subcommand(
            asking("fit", "Drain the nodes that a smaller StatefulSet will not have: those numbered COUNT and above")
                .arg(
                    Arg::new("COUNT")
                        .required(true)
                        .value_parser(clap::value_parser!(u64).range(1..=1000))
                        .help("How many nodes stay: NAME-0 to NAME-(COUNT-1)"),
                )
                .arg(switch("remove", "Afterwards: remove them from the cluster, each as soon as it has stopped")),
        )
        .subcommand(
            asking("remove", "Drain a node and remove it from the cluster once other nodes have all its data")
                .arg(node())
                .arg(switch("yes", "Do not ask, even if it has the last copy that a group can spare"))
                .arg(switch("lose-data", "Remove it at once; objects of which it has the only copy are lost")),
        )
}

/// `holdfast fault`
pub fn fault() -> Command {
    let from = Arg::new("from").long("from").value_name("NODE,…").value_delimiter(',');
    let ms = Arg::new("ms").long("ms").value_name("MS").value_parser(clap::value_parser!(u32)).default_value("200");
    Command::new("fault")
        .about("For testers: make nodes suffer that were started with --enable-faults")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(asking("status", "Show which nodes suffer what"))
        .subcommand(
            asking("crash", "Let a node answer everything with an error and change nothing, until it is restored")
                .arg(node()),
        )
        .subcommand(asking("restore", "End every fault of a node").arg(node()))
        .subcommand(
            asking("partition", "Cut a node off from other nodes, both ways")
                .arg(node())
                .arg(from.help("Those it is cut off from; all others by default")),
        )
        .subcommand(
            asking("slow-disk", "Let every sync of a node's disk take longer")
                .arg(node())
                .arg(ms.help("How much longer, milliseconds")),
        )
        .subcommand(
            asking("version", "Show which version of an object a crashed node has")
                .arg(node())
                .arg(Arg::new("OBJECT").required(true).value_parser(object).help("s3://BUCKET/KEY")),
        )
}

/// Bucket and key of `s3://BUCKET/KEY`.
fn object(text: &str) -> Result<(String, String), &'static str> {
    let named = text.strip_prefix("s3://").and_then(|place| place.split_once('/'));
    let named = named.filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty());
    named.map(|(bucket, key)| (bucket.to_owned(), key.to_owned())).ok_or("expected s3://BUCKET/KEY")
}

/// What `holdfast cluster …` says.
pub fn parse(matches: &ArgMatches) -> Cli {
    let Some((mut name, mut matches)) = matches.subcommand() else { unreachable!("clap requires a subcommand") };
    if name == "rebalance"
        && let Some(inner) = matches.subcommand()
    {
        (name, matches) = inner;
    }
    let node = || matches.get_one::<String>("NODE").cloned().unwrap_or_default();
    let action = match name {
        "transfer-leader" => {
            let group = matches.get_one::<u32>("GROUP").copied().unwrap_or_default();
            ClusterAction::TransferLeader { group, node: node() }
        }
        "plan" => ClusterAction::Plan,
        "split" => {
            let group = matches.get_one::<u32>("GROUP").copied().unwrap_or_default();
            let dry_run = matches.get_flag("dry-run");
            ClusterAction::Split { group, wait: !matches.get_flag("no-wait") && !dry_run, dry_run }
        }
        "pause" | "resume" => ClusterAction::Rebalance { pause: name == "pause" },
        "remove" => ClusterAction::Remove {
            node: node(),
            yes: matches.get_flag("yes"),
            lose_data: matches.get_flag("lose-data"),
        },
        "drain" => {
            let (cancel, wait) = (matches.get_flag("cancel"), !matches.get_flag("no-wait"));
            ClusterAction::Drain { node: node(), cancel, wait: wait && !cancel }
        }
        "drained" => {
            let node = matches.get_one::<String>("NODE").cloned();
            let linger = matches.get_one::<u64>("linger").copied().unwrap_or_default();
            ClusterAction::Drained { node, wait: matches.get_flag("wait"), linger }
        }
        "fit" => {
            let count = matches.get_one::<u64>("COUNT").copied().unwrap_or_default();
            ClusterAction::Fit { count, remove: matches.get_flag("remove") }
        }
        _ => ClusterAction::Status,
    };
    Cli::Cluster { action, json: json(matches), flags: given(matches) }
}

/// What `holdfast fault …` says.
pub fn parse_fault(matches: &ArgMatches) -> Cli {
    let Some((name, matches)) = matches.subcommand() else { unreachable!("clap requires a subcommand") };
    let node = || matches.get_one::<String>("NODE").cloned();
    if name == "version" {
        let object = matches.get_one("OBJECT").cloned().unwrap_or_default();
        let action = ClusterAction::FaultVersion { node: node().unwrap_or_default(), object };
        return Cli::Cluster { action, json: json(matches), flags: given(matches) };
    }
    let fault = match name {
        "crash" => FaultKind::Crash {},
        "restore" => FaultKind::Restore {},
        "partition" => {
            let from = matches.get_many::<String>("from").unwrap_or_default().cloned().collect();
            FaultKind::Partition { from }
        }
        "slow-disk" => FaultKind::SlowDisk { ms: matches.get_one::<u32>("ms").copied().unwrap_or_default() },
        _ => FaultKind::Status {},
    };
    let node = if matches!(fault, FaultKind::Status {}) { None } else { node() };
    Cli::Cluster {
        action: ClusterAction::Fault(FaultRequest { node, fault }),
        json: json(matches),
        flags: given(matches),
    }
}
