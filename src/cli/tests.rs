use super::*;
use crate::admin::fault::{FaultKind, FaultRequest};
use crate::backup::BackupSelection;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::parse(line.split(' ').map(OsString::from))
}

fn flags(pairs: &[(&str, &str)]) -> Flags {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn the_command_is_well_formed() {
    command().debug_assert();
}

#[test]
fn every_command_is_parsed() {
    let dev =
        Cli::Run { role: CommandRole::Dev, nodes: 1, flags: flags(&[("data", "/d"), ("s3-listen", "127.0.0.1:1")]) };
    assert_eq!(parse("holdfast dev --data /d --listen 127.0.0.1:1 --nodes 1").unwrap(), dev);
    let server = Cli::Run { role: CommandRole::Server, nodes: 0, flags: flags(&[("name", "n1"), ("shards", "2")]) };
    assert_eq!(parse("holdfast server --name n1 --shards 2").unwrap(), server);
    let status = Cli::Cluster { action: ClusterAction::Status, json: true, flags: flags(&[("admin", "http://h:1")]) };
    assert_eq!(parse("holdfast cluster status -o json --admin http://h:1").unwrap(), status);
    let action = ClusterAction::Drain { node: "n4".to_owned(), cancel: false, wait: true };
    assert_eq!(parse("holdfast cluster drain n4").unwrap(), Cli::Cluster { action, json: false, flags: flags(&[]) });
    let action = ClusterAction::Drained { node: None, wait: true, linger: 0 };
    assert_eq!(
        parse("holdfast cluster drained --wait").unwrap(),
        Cli::Cluster { action, json: false, flags: flags(&[]) }
    );
    for (line, pause) in [("pause", true), ("resume", false)] {
        let rebalance = Cli::Cluster { action: ClusterAction::Rebalance { pause }, json: true, flags: flags(&[]) };
        assert_eq!(parse(&format!("holdfast cluster rebalance {line} -o json")).unwrap(), rebalance);
    }
    let action = ClusterAction::Fit { count: 3, remove: true };
    assert_eq!(
        parse("holdfast cluster fit 3 --remove").unwrap(),
        Cli::Cluster { action, json: false, flags: flags(&[]) }
    );
    let action = ClusterAction::Remove { node: "n2".to_owned(), yes: true, lose_data: false };
    assert_eq!(
        parse("holdfast cluster remove n2 --yes").unwrap(),
        Cli::Cluster { action, json: false, flags: flags(&[]) }
    );
    let salvage = Cli::Salvage { yes: false, json: true, flags: flags(&[("data", "/d")]) };
    assert_eq!(parse("holdfast salvage --data /d -o json").unwrap(), salvage);
    let action = ClusterAction::TransferLeader { group: 3, node: "n2".to_owned() };
    assert_eq!(
        parse("holdfast cluster transfer-leader 3 n2").unwrap(),
        Cli::Cluster { action, json: false, flags: flags(&[]) }
    );
    let faulty = |node: Option<&str>, fault| {
        let action = ClusterAction::Fault(FaultRequest { node: node.map(str::to_owned), fault });
        Cli::Cluster { action, json: false, flags: flags(&[]) }
    };
    assert_eq!(parse("holdfast fault crash n2").unwrap(), faulty(Some("n2"), FaultKind::Crash {}));
    assert_eq!(parse("holdfast fault status").unwrap(), faulty(None, FaultKind::Status {}));
    let from = vec!["n1".to_owned(), "n3".to_owned()];
    assert_eq!(
        parse("holdfast fault partition n2 --from n1,n3").unwrap(),
        faulty(Some("n2"), FaultKind::Partition { from })
    );
    let object = ("b".to_owned(), "a/k".to_owned());
    let Ok(Cli::Cluster { action, .. }) = parse("holdfast fault version n2 s3://b/a/k") else {
        panic!("it is a command")
    };
    assert_eq!(action, ClusterAction::FaultVersion { node: "n2".to_owned(), object });
    assert!(parse("holdfast fault version n2 b/k").is_err());
    assert_eq!(parse("holdfast fault slow-disk n2 --ms 9").unwrap(), faulty(Some("n2"), FaultKind::SlowDisk { ms: 9 }));
    let begin = ClusterAction::Scrub { start: true, wait: true };
    assert_eq!(
        parse("holdfast scrub start --wait").unwrap(),
        Cli::Cluster { action: begin, json: false, flags: flags(&[]) }
    );
    let check = Cli::Verify { json: true, flags: flags(&[("data", "/d")]) };
    assert_eq!(parse("holdfast verify --data /d -o json").unwrap(), check);
    let enabled = Cli::Run { role: CommandRole::Server, nodes: 0, flags: flags(&[("enable-faults", "true")]) };
    assert_eq!(parse("holdfast server --enable-faults").unwrap(), enabled);
    let check = Cli::CheckConfig { role: CommandRole::Gateway, flags: flags(&[("cluster-secret-file", "/s")]) };
    assert_eq!(parse("holdfast config check --role gateway --cluster-secret-file /s").unwrap(), check);
    assert_eq!(parse("holdfast config keys").unwrap(), Cli::ConfigKeys);
    let from = BackupLocation { url: "s3://b/p".to_owned(), endpoint: Some("http://s3:1".to_owned()) };
    let action = BackupAction::Restore { from, name: None };
    assert_eq!(
        parse("holdfast backup restore s3://b/p --endpoint http://s3:1 --data /d").unwrap(),
        Cli::Backup { action, json: false, flags: flags(&[("data", "/d")]) }
    );
    let place = BackupLocation { url: "/b".to_owned(), endpoint: None };
    let action = BackupAction::Remove(place.clone(), BackupSelection::AllBut(3));
    let prune = Cli::Backup { action, json: false, flags: flags(&[]) };
    assert_eq!(parse("holdfast backup prune /b --keep 3").unwrap(), prune);
    assert!(parse("holdfast backup prune /b").is_err() && parse("holdfast backup prune /b --keep 0").is_err());
    let action = BackupAction::Remove(place, BackupSelection::Named(vec!["x".to_owned(), "y".to_owned()]));
    let remove = Cli::Backup { action, json: true, flags: flags(&[]) };
    assert_eq!(parse("holdfast backup remove /b x y -o json").unwrap(), remove);
    let asked = ImportArguments {
        from: "http://minio:9000".to_owned(),
        to: "http://127.0.0.1:9000".to_owned(),
        buckets: vec!["a".to_owned(), "b".to_owned()],
        prefix: "p/".to_owned(),
        jobs: 4,
        overwrite: false,
        dry_run: true,
    };
    let import = Cli::Import { asked, json: true, flags: flags(&[("root-secret-key-file", "/s")]) };
    let line =
        "holdfast import a b --from http://minio:9000 --prefix p/ --jobs 4 --dry-run --root-secret-key-file /s -o json";
    assert_eq!(parse(line).unwrap(), import);
    assert!(parse("holdfast import a").is_err());
    let trace = Cli::Trace { query: "operation=GetObject&failed=true".to_owned(), json: true, flags: flags(&[]) };
    assert_eq!(parse("holdfast trace --operation GetObject --failed -o json").unwrap(), trace);
    let show = Cli::ShowConfig { role: CommandRole::Server, json: false, flags: flags(&[("shards", "2")]) };
    assert_eq!(parse("holdfast config show --redact --shards 2").unwrap(), show);
    let doctor = Cli::Doctor { role: CommandRole::Gateway, json: false, flags: flags(&[]) };
    assert_eq!(parse("holdfast doctor --role gateway").unwrap(), doctor);
    assert_eq!(parse("holdfast completions fish").unwrap(), Cli::Completions(Shell::Fish));
    assert_eq!(parse("holdfast man /m").unwrap(), Cli::Man("/m".into()));
    let flags = flags(&[("ops-listen", "127.0.0.1:1")]);
    let live = Cli::Health { question: health::HealthProbe::Live, flags };
    assert_eq!(parse("holdfast health --live --ops-listen 127.0.0.1:1").unwrap(), live);
    let subjects = vec!["n1".to_owned(), "n2=a,b".to_owned()];
    let init = CertsAction::Init { dir: "d".into(), subjects, days: 7 };
    assert_eq!(parse("holdfast certs init d --name n1 --name n2=a,b --days 7").unwrap(), Cli::Certs(init));
}

#[test]
fn help_begins_with_what_is_used_most_and_its_examples_work() {
    let help = command().render_help().to_string();
    let place = |text: &str| help.find(text).unwrap_or_else(|| panic!("{text}: {help}"));
    assert!(place("  dev ") < place("  cluster ") && place("  cluster ") < place("  fault "), "{help}");
    assert!(place("Examples:") > place("  fault "));
    let lines = examples::EXAMPLES.iter().flat_map(|(_, lines)| lines.iter());
    for line in lines {
        let words = line.split(" #").next().unwrap_or_default().split(" > ").next().unwrap_or_default();
        parse(words.trim_end()).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    let mut grant = command().find_subcommand("bucket").unwrap().find_subcommand("allow").unwrap().clone();
    let help = grant.render_help().to_string();
    assert!(help.find("--read") < help.find("--admin"), "{help}");
}

#[test]
fn flags_of_other_commands_and_secrets_are_refused() {
    for line in [
        "holdfast gateway --data /d",
        "holdfast replica --s3-listen 127.0.0.1:1",
        "holdfast server --cluster-secret open",
        "holdfast dev --nodes 0",
        "holdfast dev --nodes 8",
        "holdfast cluster transfer-leader one n2",
        "holdfast serve",
    ] {
        assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
    }
}

/// Pages that tell commands. `tests/operate/run` carries out those of the life of a cluster.
const PAGES: [&str; 23] = [
    include_str!("../../README.md"),
    include_str!("../../CHANGELOG.md"),
    include_str!("../../docs/access.md"),
    include_str!("../../docs/backup.md"),
    include_str!("../../docs/cache.md"),
    include_str!("../../docs/configuration.md"),
    include_str!("../../docs/console.md"),
    include_str!("../../docs/disaster-recovery.md"),
    include_str!("../../docs/getting-started.md"),
    include_str!("../../docs/install-compose.md"),
    include_str!("../../docs/install-kubernetes.md"),
    include_str!("../../docs/install-linux.md"),
    include_str!("../../docs/install-openshift.md"),
    include_str!("../../docs/migrating-from-minio.md"),
    include_str!("../../docs/operations.md"),
    include_str!("../../docs/other-clusters.md"),
    include_str!("../../docs/performance.md"),
    include_str!("../../docs/redis.md"),
    include_str!("../../docs/runbooks.md"),
    include_str!("../../docs/s3-compatibility.md"),
    include_str!("../../docs/sizing.md"),
    include_str!("../../docs/tls.md"),
    include_str!("../../docs/troubleshooting.md"),
];

/// The words behind `holdfast` in every line of code; variables or `kubectl exec … --` may stand in front of it.
fn commands(page: &str) -> Vec<Vec<&str>> {
    let lines = page.split('`').skip(1).step_by(2).flat_map(str::lines);
    let told = lines.filter_map(|line| {
        let begins = |(before, _): &(&str, &str)| before.split_whitespace().all(|word| word.contains('='));
        let (_, rest) = line.split_once("-- holdfast ").or_else(|| line.split_once("holdfast ").filter(begins))?;
        Some(rest.split_whitespace().take_while(|word| !matches!(*word, "&&" | "&" | "|" | "#" | "\\")).collect())
    });
    told.collect()
}

/// What of a command is not there: a subcommand or a flag.
fn unknown(words: &[&str]) -> Option<String> {
    let mut at = command();
    for word in words.iter().map(|word| word.trim_matches(['[', ']', ','])) {
        if let Some(flag) = word.strip_prefix("--") {
            let known =
                |arg: &Arg| arg.get_long() == Some(flag) || arg.get_all_aliases().unwrap_or_default().contains(&flag);
            if !flag.is_empty() && !at.get_arguments().any(known) {
                return Some(format!("{} --{flag}", at.get_name()));
            }
        } else if at.has_subcommands() && word.starts_with(|c: char| c.is_ascii_lowercase()) {
            match at.find_subcommand(word) {
                Some(found) => at = found.clone(),
                None => return Some(format!("{} {word}", at.get_name())),
            }
        }
    }
    None
}

#[test]
fn pages_tell_commands_that_exist() {
    let told: Vec<_> = PAGES.into_iter().flat_map(commands).collect();
    assert!(told.len() > 80, "{}", told.len());
    let wrong: Vec<_> = told.iter().filter_map(|words| unknown(words)).collect();
    assert!(wrong.is_empty(), "there is no {wrong:?}");
    for line in
        ["`holdfast cluster fill 3`", "```\nA=b holdfast server --nam n1\n```", "`oc exec x -- holdfast trace --x`"]
    {
        assert!(commands(line).iter().any(|words| unknown(words).is_some()), "{line}");
    }
}
