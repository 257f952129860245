//! Lists of disks, their mounts, and what their nodes inherit.

use super::*;
use crate::config::{Config, settings};

fn configure(flags: &[(&str, &str)]) -> Result<Config, String> {
    let read = |path: &Path| {
        Ok(match path.to_str() {
            Some("/proc/sys/kernel/hostname") => Some(b"host2.example.com\n".to_vec()),
            Some("/run/secret") => Some(b"a-secret-from-a-file\n".to_vec()),
            _ => None,
        })
    };
    let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Config::new(CommandRole::Replica, &settings(flags, [], &read).unwrap(), &read).map_err(|error| error.to_string())
}

#[test]
fn a_node_is_named_after_its_path_whatever_the_order() {
    let nodes = |list| {
        let disks = configure(&[("disks", list)]).unwrap().disks.unwrap().disks;
        disks.iter().map(|disk| format!("{} {}", disk.node("n1"), disk.path.display())).collect::<Vec<_>>()
    };
    assert_eq!(nodes("/m/b/,/m/a,x=/n/a"), ["n1-b /m/b", "n1-a /m/a", "n1-x /n/a"]);
    assert_eq!(nodes("/m/d{09...10}"), ["n1-d09 /m/d09", "n1-d10 /m/d10"]);
}

#[test]
fn invalid_lists_are_refused_with_the_reason() {
    for (flags, reason) in [
        (&[("disks", "/m/a,/m//a/")][..], "/m/a is listed twice"),
        (&[("disks", "/m/a/b,/m/a")], "/m/a/b is nested inside /m/a"),
        (&[("disks", "/m/a"), ("disks-metadata", "/m/a/ssd")], "/m/a/ssd is nested inside /m/a"),
        (&[("disks", "/m/a,/n/a")], "two disks would have the node n1-a"),
        (&[("disks", "/m/a b")], "not a valid node name"),
        (&[("disks", "..=/m/a")], "not a valid node name"),
        (&[("disks", "/m/d{1..4}")], "not a valid range"),
        (&[("disks", "/m/d{4...1}")], "not a valid range"),
        (&[("disks", ",")], "expected 1 to 256 paths"),
        (&[("disks", "/m/a"), ("blobs", "/b")], "set disks-metadata"),
        (&[("disks-metadata", "/ssd")], "requires disks"),
        (&[("disks", "/m/a"), ("disks-check", "no")], "separate, mounted or off"),
        (&[("disks", "/m/d{1...12}"), ("memory", "1GiB")], "at least 1792MiB"),
    ] {
        let refusal = configure(flags).unwrap_err();
        assert!(refusal.contains(reason), "{flags:?}: {refusal}");
    }
}

#[test]
fn the_host_name_names_the_machine_and_nodes_inherit_the_rest() {
    let config = configure(&[
        ("disks", "/m/a"),
        ("peers", "host1=host1:9003,host2=host2:9003"),
        ("cluster-secret-file", "/run/secret"),
        ("data", "/var/lib/holdfast"),
        ("scrub-hours", "24"),
        ("audit-log", "/var/log/audit"),
    ])
    .unwrap();
    assert_eq!([&config.name, &config.machine, &config.peer_address], ["host2", "host2", "host2:9003"]);
    let disks = config.disks.unwrap();
    assert_eq!(disks.metadata, None, "`data` does not select the layout with an SSD");
    let inherited: Vec<_> = disks.inherited.iter().map(|(key, value)| (*key, value.reveal())).collect();
    let peers = ("peers", "host1=host1:9003,host2=host2:9003");
    assert_eq!(inherited, [peers, ("cluster-secret", "a-secret-from-a-file"), ("scrub-hours", "24")]);
}

#[test]
fn a_directory_that_is_bound_to_itself_is_not_a_separate_disk() {
    let table = MountTable::parse(
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
         2 1 8:1 /srv/bound /srv/bound rw - ext4 /dev/sda1 rw\n\
         3 1 8:16 / /srv/my\\040disk rw - xfs /dev/sdb rw\n",
    );
    let passes = |check: DiskCheck| {
        ["/srv/my disk", "/srv/bound", "/srv/plain", "/srv/my disk/below"]
            .map(|path| check.mount(&table, Path::new(path)).is_ok())
    };
    assert_eq!(passes(DiskCheck::Separate), [true, false, false, false]);
    assert_eq!(passes(DiskCheck::Mounted), [true, true, false, false]);
    assert_eq!(passes(DiskCheck::Off), [true; 4]);
}
