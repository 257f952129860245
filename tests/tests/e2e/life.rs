//! Runs the commands of docs/life-of-a-cluster.md and docs/getting-started.md, with real processes.

use std::collections::HashSet;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use holdfast_tests::cluster::binary;
use holdfast_tests::cluster::ports::Ports;
use tempfile::TempDir;
use tokio::process::Command;

/// The script takes one minute alone, and two beside other tests.
const WITHIN: Duration = Duration::from_secs(600);

/// The end of a log. Repeated lines count once, so that the output of a polling loop does not hide what came before.
fn last_lines(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let mut seen = HashSet::new();
    let lines: Vec<_> = text.lines().filter(|line| seen.insert(*line)).collect();
    lines[lines.len().saturating_sub(30)..].join("\n")
}

#[tokio::test]
async fn the_documented_life_of_a_cluster() {
    walk_through(&binary::find().expect("a program"), None).await;
}

#[tokio::test]
async fn the_tutorial() {
    follow("getting-started.md", &binary::find().expect("a program"), None).await;
}

/// Runs the life of a cluster. Without the program of a `next` release, its upgrade is a rolling restart.
pub async fn walk_through(program: &Path, next: Option<&Path>) {
    follow("life-of-a-cluster.md", program, next).await;
}

async fn follow(page: &str, program: &Path, next: Option<&Path>) {
    let (dir, ports) = (TempDir::with_prefix("holdfast-life-").expect("a directory"), Ports::take().expect("ports"));
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("operate/run");
    let log = dir.path().join("log");
    let open = || std::fs::File::options().create(true).append(true).open(&log).expect("a log");
    // A process group of its own, so that nothing of it outlives a test that took too long.
    let mut running = Command::new(script)
        .arg(dir.path())
        .env("WALKTHROUGH", page)
        .env("HOLDFAST", program)
        .env("NEXT", next.unwrap_or(Path::new("")))
        .env("BASE", ports.of(0).peer.to_string())
        .stdin(Stdio::null())
        .stdout(open())
        .stderr(open())
        .process_group(0)
        .spawn()
        .expect("bash runs it");
    let group = running.id().and_then(|pid| rustix::process::Pid::from_raw(pid as i32)).expect("it runs");
    let ended = tokio::time::timeout(WITHIN, running.wait()).await;
    if ended.is_err() {
        // It may have ended in this moment.
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
    let said = std::fs::read_to_string(&log).unwrap_or_default();
    let logs = ["log", "n1.log", "n2.log", "n3.log", "n4.log", "n5.log"];
    let tail = logs.map(|name| format!("--- {name}\n{}", last_lines(&dir.path().join(name)))).join("\n");
    match ended {
        Ok(Ok(status)) if status.success() => {
            said.lines().filter(|line| line.starts_with("===")).for_each(|line| println!("{line}"))
        }
        Ok(status) => panic!("{status:?}\n{tail}"),
        Err(_) => panic!("not over after {WITHIN:?}\n{tail}"),
    }
}
