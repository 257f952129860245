//! The cluster status as text, and as an exit code.

use std::process::ExitCode;

use indicatif::HumanBytes;

use super::{feeds, load, replication, site};
use crate::cluster::status::{ClusterStatus, Health, MemberView};
use crate::command::table::table;

/// The exit codes for a degraded and an unavailable cluster.
const DEGRADED: u8 = 3;
const UNAVAILABLE: u8 = 4;

/// The exit code that reports a cluster's health to scripts.
pub fn exit_code(health: Health) -> ExitCode {
    match health {
        Health::Ok => ExitCode::SUCCESS,
        Health::Degraded => ExitCode::from(DEGRADED),
        Health::Unavailable => ExitCode::from(UNAVAILABLE),
    }
}

/// Formats the health, the problems with their remedies, and tables of nodes, groups, remotes, feeds, histories, the
/// second site and replicated buckets.
pub fn text(status: &ClusterStatus) -> String {
    let mut text = format!("cluster {}  {}\n", status.cluster, status.health.as_str());
    text.extend(status.tolerance.iter().map(|tolerance| format!("{tolerance}\n")));
    text.extend(status.space.iter().map(|space| format!("{space}\n")));
    text.extend(status.format.iter().map(|format| format!("{format}\n")));
    text.extend(status.storage.iter().map(|storage| format!("{storage}\n")));
    for (prefix, lines) in [("!", &status.problems), ("in progress:", &status.doing), ("to do:", &status.todo)] {
        text.extend(lines.iter().map(|line| format!("  {prefix} {line}\n")));
    }
    if status.health != Health::Ok && status.todo.is_empty() {
        text += "  to do: nothing yet; check again in a minute\n";
    }
    text += &format!("\n{}\n{}", nodes(status), groups(status));
    if !status.clusters.is_empty() {
        text += &format!("\n{}", load::text(&status.clusters));
    }
    if !status.feeds.is_empty() {
        text += &format!("\n{}", feeds::text(&status.feeds));
    }
    if !status.histories.is_empty() {
        text += &format!("\n{}", histories(status));
    }
    text.extend(status.site.iter().map(|view| format!("\n{}", site::text(view))));
    if !status.replication.is_empty() {
        text += &format!("\n{}", replication::text(&status.replication));
    }
    text
}

fn histories(status: &ClusterStatus) -> String {
    let known = |value: Option<String>| value.unwrap_or_else(|| "unknown".to_owned());
    let rows = status.histories.iter().map(|history| {
        vec![
            history.bucket.clone(),
            history.days.to_string(),
            known(history.earliest.clone()),
            known(history.objects.map(|objects| objects.to_string())),
            known(history.bytes.map(|bytes| HumanBytes(bytes).to_string())),
        ]
    });
    table(["BUCKET", "DAYS OF HISTORY", "EARLIEST", "OBJECTS", "SIZE"], rows)
}

fn nodes(status: &ClusterStatus) -> String {
    let rows = status.nodes.iter().map(|node| {
        let alive = if node.alive { "yes" } else { "no" }.to_owned();
        let mut cells = vec![node.id.to_string(), node.name.clone(), node.address.clone(), alive, node.version.clone()];
        if let Some(load) = node.load.as_ref().filter(|_| node.alive) {
            cells.push(format!("{} %", load.cpu_millis / 10));
            cells.push(format!("{} MiB", load.memory_bytes >> 20));
            let gib = |bytes: u64| format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30));
            let index = load.index_disk_free_bytes.map(|free| format!(" (index: {})", gib(free)));
            let free = if load.disk_total_bytes > 0 { gib(load.disk_free_bytes) } else { "unknown".to_owned() };
            cells.push(free + &index.unwrap_or_default());
            cells.push(load.in_flight.to_string());
            cells.push(node.commit.clone().unwrap_or_else(|| "unknown".to_owned()));
            cells.push(node.format.map_or("unknown".to_owned(), |format| format.to_string()));
        }
        cells
    });
    table(
        ["NODE", "NAME", "ADDRESS", "ALIVE", "VERSION", "CPU", "MEMORY", "DISK FREE", "IN FLIGHT", "COMMIT", "FORMAT"],
        rows,
    )
}

fn groups(status: &ClusterStatus) -> String {
    let name = |id: u64| status.name_of(id).unwrap_or_else(|| id.to_string());
    let rows = status.groups.iter().map(|group| {
        let range = group.range.as_ref().map(|(first, last)| format!("{}…–{}…", &first[..4], &last[..4]));
        let voters: Vec<_> = group.voters.iter().map(|id| name(*id)).collect();
        let progress = |it: &MemberView| format!("{}:{}/{}/{}", name(it.node), it.last_log, it.committed, it.applied);
        vec![
            group.id.to_string(),
            group.kind.clone(),
            range.unwrap_or_else(|| "–".to_owned()),
            group.epoch.to_string(),
            group.leader.map_or("none".to_owned(), name),
            group.term.to_string(),
            voters.join(","),
            group.members.iter().map(progress).collect::<Vec<_>>().join(" "),
        ]
    });
    table(["GROUP", "KIND", "RANGE", "EPOCH", "LEADER", "TERM", "VOTERS", "LOG/COMMITTED/APPLIED"], rows)
}
