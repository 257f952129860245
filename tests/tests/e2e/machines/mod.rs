//! Machines with `disks`: the documented configuration with real mounts, failing disks, and invalid layouts.

mod membership;
mod storm;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::disk::{Disk, Kind};
use holdfast_tests::cluster::tool::run;
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options, READY_WITHIN};
use holdfast_tests::failure::Failure;
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::{body, wait};
use http::{Method, StatusCode};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

const PAGE: &str = include_str!("../../../../docs/several-disks.md");
const UNIT: &str = include_str!("../../../../packaging/holdfast.service");
const ROOT_SECRET: &str = "a-root-secret-for-machines";
const CLUSTER_SECRET: &str = "a-cluster-secret-for-machines";
const OBJECT_LEN: usize = 600_000;
const OBJECTS: u64 = 6;

/// A mount, which is detached when it is dropped.
struct Mount(PathBuf);

impl Mount {
    fn new(options: &[&str], path: &Path) -> std::io::Result<Self> {
        fs::create_dir_all(path)?;
        run("mount", &[options, &[&path.display().to_string()]].concat())?;
        Ok(Self(path.to_owned()))
    }

    fn tmpfs(path: &Path) -> std::io::Result<Self> {
        Self::new(&["-t", "tmpfs", "-o", "size=2g", "tmpfs"], path)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = run("umount", &["--lazy", &self.0.display().to_string()]);
    }
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}

fn set(cluster: &mut Cluster, at: usize, variable: &str, value: impl Into<String>) {
    cluster.node(at).env.push((format!("HOLDFAST_{variable}"), value.into()));
}

fn list(paths: &[&Path]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(",")
}

/// The IDs and command lines of the children of machine `at`.
fn children(cluster: &mut Cluster, at: usize) -> Vec<(i32, String)> {
    let parent = format!("PPid:\t{}\n", cluster.node(at).pid().unwrap());
    let child = |entry: fs::DirEntry| {
        fs::read_to_string(entry.path().join("status")).ok().filter(|status| status.contains(&parent))?;
        let command = fs::read_to_string(entry.path().join("cmdline")).ok()?.replace('\0', " ");
        Some((entry.file_name().to_str()?.parse().ok()?, command.trim().to_owned()))
    };
    fs::read_dir("/proc").unwrap().flatten().filter_map(child).collect()
}

async fn until_ended(processes: &[(i32, String)]) -> Result<(), Failure> {
    // A zombie has no command line.
    let runs = |(pid, _): &&(i32, String)| fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty());
    let probe = || async { processes.iter().find(runs).map_or(Ok(()), |(_, command)| Err(command.clone())) };
    Ok(wait::until("the children to end", READY_WITHIN, probe).await?)
}

/// Waits until machine `at` reports that the disk at `path` has failed for this cause, and returns the status.
async fn until_failed(cluster: &Cluster, at: usize, path: &Path, cause: &str) -> Result<Value, Failure> {
    let has_failed = |disk: &Value| {
        disk["path"] == path.to_str().unwrap()
            && disk["state"] == "failed"
            && disk["detail"].as_str().is_some_and(|detail| detail.contains(cause))
    };
    let probe = || async {
        let printed = cluster.holdfast(at, &["cluster", "status", "-o", "json"]).await;
        let (_, printed) = printed.map_err(|error| error.to_string())?;
        let status: Value = serde_json::from_str(&printed).map_err(|_| printed)?;
        match status["disks"].as_array().is_some_and(|disks| disks.iter().any(has_failed)) {
            true => Ok(status),
            false => Err(status["disks"].to_string()),
        }
    };
    Ok(wait::until("the failed disk to be named", CHANGE_WITHIN, probe).await?)
}

async fn write_objects(s3: &mut Raw) -> Result<(), Failure> {
    assert_eq!(s3.call(Call::bucket(Method::PUT, "disks")).await?.status, StatusCode::OK);
    for id in 0..OBJECTS {
        let put = Call::object(Method::PUT, "disks", &format!("{id}/object")).body(body::make(id, OBJECT_LEN));
        assert_eq!(s3.call(put).await?.status, StatusCode::OK);
    }
    Ok(())
}

async fn read_objects(s3: &mut Raw) -> Result<(), Failure> {
    for id in 0..OBJECTS {
        let got = s3.call(Call::object(Method::GET, "disks", &format!("{id}/object"))).await?;
        assert!(got.status == StatusCode::OK && got.body == body::make(id, OBJECT_LEN), "object {id}: {}", got.status);
    }
    Ok(())
}

/// Gives machine `at` the page's configuration and the unit's command line, below a directory of its own.
fn install(cluster: &mut Cluster, at: usize) -> Result<[PathBuf; 2], Failure> {
    let name = format!("host{}", at + 1);
    let root = cluster.dir().join(&name).display().to_string();
    let local = |text: &str| text.replace("/etc/", &format!("{root}/etc/")).replace("/srv/", &format!("{root}/srv/"));
    let section = PAGE.split_once("## 2. Configure the machines").unwrap().1;
    let mut file = local(section.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap());
    for (number, node) in (1..).zip(cluster.nodes()) {
        file = file.replace(&format!("host{number}:9003"), &node.at(node.ports.peer));
    }
    fs::create_dir_all(local("/etc/holdfast"))?;
    // The package sets `data`.
    fs::write(local("/etc/holdfast/holdfast.toml"), format!("data = \"{root}/data\"\n{file}"))?;
    fs::write(local("/etc/holdfast/cluster-secret"), CLUSTER_SECRET)?;
    fs::write(local("/etc/holdfast/root-secret-key"), ROOT_SECRET)?;
    let node = cluster.node(at);
    let listeners = node.args[1..].chunks(2).filter(|flag| flag[0].ends_with("-listen")).flatten().cloned();
    let command = UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    node.args = command.split(' ').skip(1).map(local).chain(listeners).collect();
    node.env.retain(|(name, _)| !name.starts_with("HOLDFAST_ROOT_") && name != "HOLDFAST_CLUSTER_SECRET");
    node.name.clone_from(&name);
    for (variable, value) in [("NAME", &name[..]), ("SHARDS", "2")] {
        set(cluster, at, variable, value);
    }
    Ok([1, 2].map(|disk| local(&format!("/srv/holdfast/disk{disk}")).into()))
}

async fn replace_a_disk(cluster: &mut Cluster, mounts: &mut Vec<Mount>) -> Result<(), Failure> {
    let (first, second) = (mounts[0].0.clone(), mounts[1].0.clone());
    (0..3).try_for_each(|at| cluster.node(at).start())?;
    cluster.ready().await?;
    let (code, printed) = cluster.holdfast(2, &["cluster", "erasure", "on", "--yes"]).await?;
    assert!(code == Some(0) && printed.contains("erasure coding 4+2"), "{printed}");
    let keys = Keys { access: "root".into(), secret: ROOT_SECRET.into() };
    let mut s3 = Raw::new(&cluster.gateways()[0], keys.clone(), Duration::from_secs(30));
    write_objects(&mut s3).await?;
    for node in ["host1-disk1", "host1-disk2"] {
        let series = format!("holdfast_log_syncs_total{{node=\"{node}\"}}");
        assert!(cluster.samples(0, |sample| sample == series).await? > Some(0.0), "{series}");
        assert!(cluster.node(0).log_tail(usize::MAX).contains(&format!("{{\"process\":\"{node}\",")));
    }

    let old = cluster.id_of("host1-disk1", 2).await?;
    // The node goes on storing fragments until its machine notices the unmount.
    drop(mounts.remove(0));
    let put = Call::object(Method::PUT, "disks", "after-the-unmount").body(body::make(OBJECTS, OBJECT_LEN));
    assert_eq!(s3.call(put).await?.status, StatusCode::OK);
    let status = until_failed(cluster, 2, &first, "mounted").await?;
    let named = format!("disk {} of machine host1 has failed (node host1-disk1)", first.display());
    assert!(status["problems"][0].as_str().unwrap().starts_with(&named), "{}", status["problems"]);
    assert_eq!(cluster.metric(2, "holdfast_disk_failed").await?, Some(1.0));
    cluster.node_ready(0).await?;
    read_objects(&mut s3).await?;

    // The machine crashes, and starts with the dead disk and its list in another order.
    let nodes = children(cluster, 0);
    assert_eq!(nodes.iter().map(|(_, command)| command).collect::<Vec<_>>(), ["holdfast disk-node host1-disk2"]);
    cluster.node(0).kill();
    until_ended(&nodes).await?;
    set(cluster, 0, "DISKS", list(&[&second, &first]));
    cluster.node(0).start()?;
    cluster.node_ready(0).await?;

    // A gateway finds the cluster through that machine alone.
    let (mut gateway, host1) = (cluster.gateway(3), cluster.node(0));
    gateway.args[2] = format!("host1={}", host1.at(host1.ports.peer));
    gateway.env.push(("HOLDFAST_CLUSTER_SECRET".to_owned(), CLUSTER_SECRET.to_owned()));
    gateway.start()?;
    let ops = gateway.at(gateway.ports.ops);
    let is_ready = || async {
        match holdfast_tests::client::plain::get(&ops, "/health/ready", None).await {
            Ok((StatusCode::OK, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    wait::until("the gateway", READY_WITHIN, is_ready).await?;
    read_objects(&mut Raw::new(gateway.at(gateway.ports.s3), cluster.keys().clone(), Duration::from_secs(30))).await?;
    assert!(is_empty(&first), "something was written to the unmounted path");

    mounts.push(Mount::tmpfs(&first)?);
    cluster.ready().await?;
    assert_ne!(cluster.id_of("host1-disk1", 2).await?, old);

    // Without another machine, every read needs the rebuilt fragments.
    let (nodes, earlier) = (children(cluster, 1), cluster.node(1).log_tail(usize::MAX).lines().count());
    assert!(cluster.node(1).terminate(READY_WITHIN).await?.success());
    until_ended(&nodes).await?;
    let log = cluster.node(1).log_tail(usize::MAX);
    let has_stopped = |line: &&str| line.starts_with("{\"process\"") && line.contains("\"message\":\"stopped\"");
    assert_eq!(log.lines().skip(earlier).filter(has_stopped).count(), 2, "both nodes stop gracefully: {log}");
    read_objects(&mut Raw::new(&cluster.gateways()[0], keys, Duration::from_secs(30))).await
}

#[tokio::test]
async fn the_documented_machines_name_a_failed_disk_and_use_its_replacement() {
    let mut cluster = Cluster::lay_out(Options::default()).unwrap();
    let paths: Vec<_> = (0..3).flat_map(|at| install(&mut cluster, at).unwrap()).collect();
    match paths.iter().map(|path| Mount::tmpfs(path)).collect::<Result<Vec<_>, _>>() {
        Ok(mut mounts) => replace_a_disk(&mut cluster, &mut mounts).await.unwrap(),
        Err(error) => skip(Need::Mount, "machines with several disks", &error),
    }
}

async fn refuse_layouts(cluster: &mut Cluster, pool: &Path) -> Result<(), Failure> {
    let [first, second, plain, used] = ["first", "second", "plain", "used"].map(|name| cluster.dir().join(name));
    let volume = |path: &Path| {
        let source = pool.join(path.file_name().unwrap());
        fs::create_dir_all(&source)?;
        Mount::new(&["--bind", &source.display().to_string()], path)
    };
    let _mounts = [volume(&first)?, volume(&second)?, Mount::tmpfs(&used)?];
    fs::create_dir_all(&plain)?;
    fs::write(used.join("marker"), "")?;
    for (other, reason) in [
        (&plain, "no file system is mounted there"),
        (&used, "a new disk must be empty"),
        (&second, "it is on the same file system as"),
    ] {
        set(cluster, 0, "DISKS", list(&[&first, other]));
        cluster.node(0).start()?;
        assert_eq!(cluster.node(0).ended(READY_WITHIN).await?.code(), Some(2));
        let error = cluster.node(0).log_tail(1);
        assert!(error.contains(&format!("{}: {reason}", other.display())), "{error}");
        assert!([&first, &second, &plain].iter().all(|path| is_empty(path)), "something was written");
    }
    // With both nodes as voters, the cluster is ready only if mutual TLS works through the shared port.
    set(cluster, 0, "DISKS_CHECK", "mounted");
    set(cluster, 0, "PEER_TLS", "require");
    cluster.node(0).start()?;
    cluster.ready().await?;
    assert_eq!(cluster.status(0).await?.nodes.len(), 2);
    Ok(())
}

#[tokio::test]
async fn invalid_layouts_are_refused_and_a_shared_file_system_can_be_allowed() {
    let mut cluster = Cluster::lay_out(Options { nodes: 1, shards: 1, ..Options::default() }).unwrap();
    match Mount::tmpfs(&cluster.dir().join("disk")) {
        Ok(disk) => refuse_layouts(&mut cluster, &disk.0).await.unwrap(),
        Err(error) => skip(Need::Mount, "invalid layouts of disks", &error),
    }
}

async fn replace_a_blob_disk(cluster: &mut Cluster, ssd: &Path) -> Result<(), Failure> {
    let paths = ["a", "b", "c"].map(|name| cluster.dir().join(name));
    let mut mounts = paths.iter().map(|path| Mount::tmpfs(path)).collect::<Result<Vec<_>, _>>()?;
    set(cluster, 0, "DISKS", list(&paths.each_ref().map(PathBuf::as_path)));
    set(cluster, 0, "DISKS_METADATA", list(&[ssd]));
    cluster.node(0).start()?;
    cluster.ready().await?;
    let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30));
    write_objects(&mut s3).await?;
    let on_disk: Vec<_> = fs::read_dir(&paths[0])?.flatten().map(|entry| entry.file_name()).collect();
    assert!(on_disk == ["blobs"] && ssd.join("a/identity").is_file(), "{on_disk:?}");

    let old = cluster.id_of("n1-c", 0).await?;
    drop(mounts.pop());
    until_failed(cluster, 0, &paths[2], "mounted").await?;
    assert!(is_empty(&paths[2]), "something was written to the unmounted path");
    mounts.push(Mount::tmpfs(&paths[2])?);
    cluster.joined("n1-c", old, 0).await?;
    cluster.ready().await?;
    read_objects(&mut s3).await
}

#[tokio::test]
async fn a_machine_keeps_logs_and_indexes_on_an_ssd() {
    let mut cluster = Cluster::lay_out(Options { nodes: 1, shards: 1, ..Options::default() }).unwrap();
    match Mount::tmpfs(&cluster.dir().join("ssd")) {
        Ok(ssd) => replace_a_blob_disk(&mut cluster, &ssd.0).await.unwrap(),
        Err(error) => skip(Need::Mount, "a machine with an SSD", &error),
    }
}

async fn outlive_two_disks(cluster: &mut Cluster, dying: Disk) -> Result<(), Failure> {
    let paths = ["a", "b", "c", "hung"].map(|name| cluster.dir().join(name));
    let _mounts = paths.iter().map(|path| Mount::tmpfs(path)).collect::<Result<Vec<_>, _>>()?;
    set(cluster, 0, "DISKS", list(&paths.iter().map(PathBuf::as_path).chain([dying.path()]).collect::<Vec<_>>()));
    set(cluster, 0, "REPLICAS", "5");
    cluster.node(0).start()?;
    cluster.ready().await?;

    let (hung, _) = children(cluster, 0).into_iter().find(|(_, command)| command.ends_with("n1-hung")).unwrap();
    kill_process(Pid::from_raw(hung).unwrap(), Signal::STOP).map_err(std::io::Error::from)?;
    dying.cut()?;
    let path = dying.path().to_owned();
    until_failed(cluster, 0, &path, "Input/output error").await?;
    // Only an attempt to restart its node uses the disk, and only for a moment.
    let unmount = || async { run("umount", &[&path.display().to_string()]).map_err(|error| error.to_string()) };
    wait::until("the dead disk to be free", READY_WITHIN, unmount).await?;
    write_objects(&mut Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30))).await?;
    assert!(cluster.metric(0, "holdfast_log_syncs_total").await?.is_some(), "a hung node does not block a scrape");

    let probe = || async {
        let log = cluster.nodes().next().unwrap().log_tail(usize::MAX);
        log.contains("has not responded for 30 s").then_some(()).ok_or_else(String::new)
    };
    wait::until("the hung node to be noticed", CHANGE_WITHIN, probe).await?;
    let _new = Mount::tmpfs(&path)?;
    Ok(cluster.ready().await?)
}

#[tokio::test]
async fn a_disk_that_dies_while_idle_and_a_hung_node_are_noticed() {
    let mut cluster = Cluster::lay_out(Options { nodes: 1, shards: 1, ..Options::default() }).unwrap();
    match Disk::make(cluster.dir(), "dying", Kind::Ext4, 2 << 30) {
        Ok(dying) => outlive_two_disks(&mut cluster, dying).await.unwrap(),
        Err(error) => skip(Need::Loop("ext4"), "a dying disk in a machine", &error),
    }
}
