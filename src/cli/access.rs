//! `holdfast user|group|role|key|policy|bucket|remote|lifecycle|undelete|explain|provision`: what a command line asks the admin API.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use serde_json::{Map, Value, json};

use crate::access::grant::{GrantRequest, PublishRequest};
use crate::access::question::{AdminCall, AdminCallBody, TextView};

/// The names of the commands.
pub const COMMANDS: [&str; 11] =
    ["user", "group", "role", "key", "policy", "bucket", "remote", "lifecycle", "undelete", "explain", "provision"];

fn named(what: &'static str) -> Arg {
    Arg::new("NAME").required(true).help(what)
}

fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

fn list(name: &'static str, help: &'static str) -> Arg {
    option(name, "NAME,…", help).value_delimiter(',')
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// The commands; `with` adds what all that talk to a cluster have.
pub fn commands(with: &dyn Fn(Command) -> Command) -> Vec<Command> {
    let leaf = |name: &'static str, about: &'static str| with(Command::new(name).about(about));
    let parent = |name: &'static str, about: &'static str| {
        Command::new(name).about(about).subcommand_required(true).arg_required_else_help(true)
    };
    let policies = || list("policies", "Attached policies: these and no others");
    let key_policy =
        || option("policy", "FILE", "Limit the key to what both this policy and its user's policies allow");
    let enable = || switch("enable", "Let its keys work").conflicts_with("disable");
    let disable = || switch("disable", "Let its keys not work");
    vec![
        parent("user", "Users: who may use the cluster")
            .subcommand(leaf("list", "Show all users"))
            .subcommand(
                leaf("set", "Make or change a user")
                    .arg(named("The user"))
                    .arg(policies())
                    .arg(enable())
                    .arg(disable()),
            )
            .subcommand(leaf("remove", "Remove a user with its keys, sessions and grants, and name the buckets concerned").arg(named("The user"))),
        parent("group", "Groups of users with policies in common")
            .subcommand(leaf("list", "Show all groups"))
            .subcommand(
                leaf("set", "Make or change a group")
                    .arg(named("The group"))
                    .arg(list("members", "Its users: these and no others"))
                    .arg(policies()),
            )
            .subcommand(leaf("remove", "Remove a group").arg(named("The group"))),
        parent("role", "Roles: what sessions of STS may do")
            .subcommand(leaf("list", "Show all roles"))
            .subcommand(
                leaf("set", "Make or change a role")
                    .arg(named("The role"))
                    .arg(option("trust", "FILE", "File with the policy that says who may take it on"))
                    .arg(policies())
                    .arg(
                        option("session-max", "SECONDS", "The longest session").value_parser(clap::value_parser!(u32)),
                    ),
            )
            .subcommand(leaf("remove", "Remove a role; its sessions end").arg(named("The role"))),
        parent("key", "Access keys of users")
            .subcommand(leaf("list", "Show all keys, without their secrets"))
            .subcommand(
                leaf("create", "Make a key and show it; its secret is never shown again")
                    .arg(named("The user"))
                    .arg(option("access-key", "TEXT", "The public half; drawn if left out"))
                    .arg(option("expires", "WHEN", "When it stops working: RFC 3339, or a duration like 90d"))
                    .arg(key_policy()),
            )
            .subcommand(
                leaf("set", "Enable, disable or expire a key, or change its policy")
                    .arg(named("The public half"))
                    .arg(enable())
                    .arg(disable())
                    .arg(option("expires", "WHEN", "RFC 3339, a duration like 90d, or never"))
                    .arg(key_policy())
                    .arg(switch("remove-policy", "Give the key all rights of its user again").conflicts_with("policy")),
            )
            .subcommand(leaf("remove", "Remove a key").arg(named("The public half"))),
        parent("policy", "Policies: what users, groups and roles may do")
            .subcommand(leaf("list", "Show all policies"))
            .subcommand(leaf("show", "Print a policy as it can be set again").arg(named("The policy")))
            .subcommand(
                leaf("set", "Make or change a policy")
                    .arg(named("The policy"))
                    .arg(Arg::new("FILE").required(true).help("File with IAM's JSON; - is the standard input")),
            )
            .subcommand(
                leaf("check", "Report statements of stored policies that have no effect or whose meaning has changed")
                    .arg(switch("accept", "Accept the present findings, so that `cluster status` no longer mentions them")),
            )
            .subcommand(leaf("remove", "Remove a policy that nobody has").arg(named("The policy"))),
        parent("bucket", "Buckets of all users")
            .subcommand(leaf("list", "Show all buckets"))
            .subcommand(
                leaf("create", "Make a bucket")
                    .arg(named("The bucket"))
                    .arg(option("owner", "USER", "Whose it is; the root key's by default"))
                    .arg(option("on", "REMOTE", "Another store that is to have its objects, or least-busy: whichever cluster has the most to spare"))
                    .arg(option("existing", "BUCKET", "The bucket is there already, under this name").requires("on")),
            )
            .subcommand(leaf("remove", "Remove an empty bucket").arg(named("The bucket")))
            .subcommand(
                leaf("release", "Forget a bucket that is in another store; it stays there").arg(named("The bucket")),
            )
            .subcommand(
                leaf("usage", "Show what buckets hold").arg(Arg::new("NAME").help("The bucket; all without it")),
            )
            .subcommand(
                leaf("quota", "Set what a bucket may hold, and show it")
                    .arg(named("The bucket"))
                    .arg(option("bytes", "SIZE", "Like 10GiB or 500MB, parts of open uploads included; or none"))
                    .arg(option("objects", "COUNT", "Objects, older versions and delete markers; or none")),
            )
            .subcommand(
                leaf("allow", "Let the user of a key into a bucket")
                    .arg(named("The bucket"))
                    .arg(option("key", "ACCESS-KEY", "The public half of a key of the user").required(true))
                    .arg(switch("read", "List and read"))
                    .arg(switch("write", "Write and delete"))
                    .arg(switch("undo", "Take the rights away again"))
                    .group(ArgGroup::new("rights").args(["read", "write"]).multiple(true).required(true)),
            )
            .subcommand(
                leaf("publish", "Let everybody read the objects of a bucket, who knows their names")
                    .arg(named("The bucket"))
                    .arg(option("prefix", "TEXT", "Only those with this prefix"))
                    .arg(switch("undo", "End it")),
            )
            .subcommand(
                leaf("policy", "Set or remove a bucket's policy; without FILE print it")
                    .arg(named("The bucket"))
                    .arg(Arg::new("FILE").help("File with IAM's JSON; - is the standard input"))
                    .arg(switch("remove", "Remove it").conflicts_with("FILE")),
            ),
        parent("remote", "Other S3 stores, in which buckets can be")
            .subcommand(leaf("list", "Show all remotes"))
            .subcommand(
                leaf("add", "Name another store, or give it a new key")
                    .arg(named("What it is called here"))
                    .arg(option("endpoint", "URL", "Like https://s3.example.com or http://minio:9000").required(true))
                    .arg(option("access-key", "TEXT", "The public half of a key there").required(true))
                    .arg(
                        option("secret-key-file", "FILE", "File with its secret half; - is the standard input")
                            .required(true),
                    )
                    .arg(option("region", "NAME", "The region that it wants in signatures (us-east-1)"))
                    .arg(option("ops", "URL", "Of its ops port, if it is a Holdfast: it tells how busy it is"))
                    .arg(option("endpoint-ca", "FILE", "The authority of its certificate; the system's by default")),
            )
            .subcommand(leaf("check", "Ask it whether it takes our key and has our buckets").arg(named("The remote")))
            .subcommand(leaf("remove", "Forget a store in which no bucket is").arg(named("The remote"))),
        parent("lifecycle", "Lifecycle rules: what goes by itself")
            .subcommand(leaf("show", "Show a bucket's rules, and what was done").arg(named("The bucket")))
            .subcommand(
                leaf("dry-run", "Show what of a bucket will go, and when; nothing is changed")
                    .arg(named("The bucket"))
                    .arg(
                        option("limit", "COUNT", "How many, from the first (100)")
                            .value_parser(clap::value_parser!(u32)),
                    ),
            ),
        leaf("undelete", "Bring objects back that were deleted or overwritten not long ago, or show which could be")
            .arg(named("The bucket"))
            .arg(Arg::new("KEY").num_args(0..).help("Bring these back"))
            .arg(option("prefix", "TEXT", "All that have this prefix and no object now; with --list: only these"))
            .arg(
                option("version", "SEQ", "This one of the key, as --list shows it, rather than the newest")
                    .conflicts_with("prefix"),
            )
            .arg(switch("replace", "Even where the key has an object now, which can be brought back likewise"))
            .arg(
                switch("list", "Show what could be brought back; so it is without keys and prefix, too")
                    .conflicts_with_all(["KEY", "version", "replace"]),
            ),
        leaf("explain", "Say whether a key may do something, and which statement decides")
            .arg(option("key", "ACCESS-KEY", "The key that asks; anonymous without it"))
            .arg(option("action", "ACTION", "Like s3:GetObject").required(true))
            .arg(option("resource", "ARN", "Like arn:aws:s3:::bucket/key, or bucket/key").required(true))
            .arg(
                option("fact", "KEY=VALUE", "What else is known of the request, like aws:SourceIp=10.0.0.1")
                    .action(ArgAction::Append),
            ),
        leaf("provision", "Make and change all that a file names; doing it again changes nothing")
            .arg(Arg::new("FILE").required(true).help("provision.toml"))
            .arg(option("from-minio", "DIR", "Ask nobody: write FILE out of the IAM files that a MinIO exported to DIR")),
    ]
}

fn text(matches: &ArgMatches, name: &str) -> Option<String> {
    matches.try_get_one::<String>(name).ok().flatten().cloned()
}

fn set(matches: &ArgMatches, name: &str) -> bool {
    matches.try_get_one::<bool>(name).ok().flatten().copied().unwrap_or(false)
}

/// What the switches and lists of a command say.
fn wishes(matches: &ArgMatches) -> Map<String, Value> {
    let mut wish = Map::new();
    for name in ["policies", "members"] {
        if let Ok(Some(values)) = matches.try_get_many::<String>(name) {
            let values: Vec<Value> = values.filter(|value| !value.is_empty()).cloned().map(Value::String).collect();
            wish.insert(name.to_owned(), Value::Array(values));
        }
    }
    if set(matches, "enable") || set(matches, "disable") {
        wish.insert("enabled".to_owned(), Value::Bool(set(matches, "enable")));
    }
    let texts = ["expires", "owner", "on", "existing", "endpoint", "region", "ops", "bytes", "objects"];
    let texts = texts.map(|name| (name, name));
    for (argument, name) in texts.into_iter().chain([("access-key", "access_key")]) {
        if let Some(value) = text(matches, argument) {
            wish.insert(name.to_owned(), Value::String(value));
        }
    }
    if set(matches, "remove-policy") {
        wish.insert("remove_policy".to_owned(), Value::Bool(true));
    }
    if let Ok(Some(seconds)) = matches.try_get_one::<u32>("session-max") {
        wish.insert("session_max_s".to_owned(), Value::from(*seconds));
    }
    wish
}

fn encoded(name: &str) -> percent_encoding::PercentEncode<'_> {
    percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC)
}

/// The question that a parsed command asks.
pub fn question(command: &str, matches: &ArgMatches) -> AdminCall {
    let ask = |method, path: String, body| AdminCall { method, path, body, view: TextView::Plain };
    let seen = |view, question: AdminCall| AdminCall { view, ..question };
    match command {
        "explain" => {
            let facts = matches.get_many::<String>("fact").unwrap_or_default();
            let facts: Map<String, Value> = facts
                .map(|fact| fact.split_once('=').unwrap_or((fact, "")))
                .map(|(key, value)| (key.to_owned(), Value::String(value.to_owned())))
                .collect();
            let mut body = json!({ "facts": facts });
            for name in ["key", "action", "resource"] {
                if let Some(value) = text(matches, name) {
                    body[name] = Value::String(value);
                }
            }
            return ask("POST", "/v1/explain".to_owned(), AdminCallBody::Json(body));
        }
        "undelete" => {
            let (name, prefix) = (text(matches, "NAME").unwrap_or_default(), text(matches, "prefix"));
            let one = format!("/v1/buckets/{}", encoded(&name));
            let keys: Vec<&String> = matches.get_many("KEY").unwrap_or_default().collect();
            if set(matches, "list") || keys.is_empty() && prefix.is_none() {
                let query = prefix.map(|prefix| format!("?prefix={}", encoded(&prefix))).unwrap_or_default();
                return ask("GET", one + "/deleted" + &query, AdminCallBody::None);
            }
            let wish = json!({
                "keys": keys,
                "prefix": prefix,
                "version": text(matches, "version"),
                "replace": set(matches, "replace"),
            });
            return seen(TextView::Undeleted, ask("POST", one + "/undelete", AdminCallBody::Json(wish)));
        }
        "provision" => {
            let file = text(matches, "FILE").unwrap_or_default();
            return ask("POST", "/v1/provision".to_owned(), AdminCallBody::Provision(file.into()));
        }
        _ => {}
    }
    let Some((verb, matches)) = matches.subcommand() else { unreachable!("clap requires a subcommand") };
    let plural = match command {
        "policy" => "policies".to_owned(),
        "lifecycle" => "buckets".to_owned(),
        other => format!("{other}s"),
    };
    let name = text(matches, "NAME").unwrap_or_default();
    let one = format!("/v1/{plural}/{}", encoded(&name));
    let file = || PathBuf::from(text(matches, "FILE").unwrap_or_default());
    let with_file = |wish: Map<String, Value>, field: &'static str| match text(matches, field) {
        Some(path) => AdminCallBody::WithFile(wish.into(), field, path.into()),
        None => AdminCallBody::Json(wish.into()),
    };
    let mut wish = wishes(matches);
    match (command, verb) {
        ("bucket", "list") => seen(TextView::Buckets, ask("GET", "/v1/buckets".to_owned(), AdminCallBody::None)),
        ("key", "list") => seen(TextView::Keys, ask("GET", "/v1/keys".to_owned(), AdminCallBody::None)),
        ("user" | "role", "remove") => seen(TextView::Removed, ask("DELETE", one, AdminCallBody::None)),
        (_, "list") => ask("GET", format!("/v1/{plural}"), AdminCallBody::None),
        (_, "remove") => ask("DELETE", one, AdminCallBody::None),
        ("key", "create") => {
            wish.insert("user".to_owned(), Value::String(name.clone()));
            ask("POST", "/v1/keys".to_owned(), with_file(wish, "policy"))
        }
        ("key", _) => ask("PUT", one, with_file(wish, "policy")),
        ("policy", "check") if set(matches, "accept") => {
            seen(TextView::Findings, ask("POST", "/v1/policy-check/accept".to_owned(), AdminCallBody::None))
        }
        ("policy", "check") => seen(TextView::Findings, ask("GET", "/v1/policy-check".to_owned(), AdminCallBody::None)),
        ("policy", "show") => seen(TextView::Document, ask("GET", one, AdminCallBody::None)),
        ("policy", _) => ask("PUT", one, AdminCallBody::Document(file())),
        ("bucket", "release") => ask("POST", one + "/release", AdminCallBody::None),
        ("remote", "check") => ask("POST", one + "/check", AdminCallBody::None),
        ("remote", "add") => {
            let file = |name| text(matches, name).map(PathBuf::from);
            let secret = file("secret-key-file").unwrap_or_default();
            ask("PUT", one, AdminCallBody::Remote { wish: Value::Object(wish), secret, ca: file("endpoint-ca") })
        }
        ("bucket", "usage") if name.is_empty() => ask("GET", "/v1/usage".to_owned(), AdminCallBody::None),
        ("bucket", "usage") => ask("GET", one + "/usage", AdminCallBody::None),
        ("bucket", "quota") => ask("PUT", one + "/quota", AdminCallBody::Json(Value::Object(wish))),
        ("bucket", "allow") => {
            let [read, write, undo] = ["read", "write", "undo"].map(|name| set(matches, name));
            let wish = GrantRequest { key: text(matches, "key").unwrap_or_default(), read, write, undo };
            ask("POST", one + "/allow", AdminCallBody::Json(json!(wish)))
        }
        ("bucket", "publish") => {
            let prefix = text(matches, "prefix").unwrap_or_default();
            let wish = PublishRequest { prefix, undo: set(matches, "undo") };
            ask("POST", one + "/publish", AdminCallBody::Json(json!(wish)))
        }
        ("lifecycle", "show") => seen(TextView::Lifecycle, ask("GET", one + "/lifecycle", AdminCallBody::None)),
        ("lifecycle", _) => {
            let limit = matches.try_get_one::<u32>("limit").ok().flatten();
            let query = limit.map(|limit| format!("?limit={limit}")).unwrap_or_default();
            ask("GET", one + "/lifecycle/due" + &query, AdminCallBody::None)
        }
        ("bucket", "policy") if set(matches, "remove") => ask("DELETE", one + "/policy", AdminCallBody::None),
        ("bucket", "policy") if text(matches, "FILE").is_none() => {
            seen(TextView::Document, ask("GET", one + "/policy", AdminCallBody::None))
        }
        ("bucket", "policy") => ask("PUT", one + "/policy", AdminCallBody::Document(file())),
        ("role", _) => ask("PUT", one, with_file(wish, "trust")),
        _ => ask("PUT", one, AdminCallBody::Json(Value::Object(wish))),
    }
}
