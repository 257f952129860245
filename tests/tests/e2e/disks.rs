//! Runs the documented recipe with one service for each disk, from the page's configuration and the unit's command
//! line.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::ports::NodePorts;
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options, tool};
use holdfast_tests::failure::Failure;
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::{body, wait};
use http::{Method, StatusCode};
use serde_json::Value;

const PAGE: &str = include_str!("../../../docs/one-service-per-disk.md");
const UNIT: &str = include_str!("../../../packaging/holdfast@.service");
const PLAIN_UNIT: &str = include_str!("../../../packaging/holdfast.service");
const ROOT_SECRET: &str = "a-root-secret-for-disks";
/// Several stripes of four blocks, and a part of one.
const OBJECT_LEN: usize = 600_000;
const OBJECTS: u64 = 6;

/// The value of a key of the unit, as the instance `disk` on the machine `host` has it.
fn unit_value(key: &str, host: &str, disk: &str) -> String {
    let value = UNIT.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("the unit has no {key}")).replace("%i", disk).replace("%H", host)
}

/// The page's configuration file for node `at`, with loopback addresses. Nodes 0 and 1 are the first machine's.
fn configuration(at: usize, ports: &[NodePorts]) -> String {
    let blocks: Vec<&str> = PAGE.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert_eq!(blocks.len(), 3, "the page has common settings, and those of each disk");
    let own = blocks[1 + at % 2].replace("host1", &format!("host{}", at / 2 + 1));
    let mut text = format!("{}{own}", blocks[0]).replace("[::]", "127.0.0.1");
    for (node, NodePorts { peer, s3, admin, ops, console }) in ports.iter().enumerate() {
        let first = 9000 + 10 * (node % 2);
        text = text.replace(&format!("host{}:{}", node / 2 + 1, first + 3), &format!("127.0.0.1:{peer}"));
        for (offset, port) in [(0, s3), (1, admin), (2, ops), (4, console)].into_iter().filter(|_| node / 2 == at / 2) {
            text = text.replace(&format!("127.0.0.1:{}", first + offset), &format!("127.0.0.1:{port}"));
        }
    }
    assert!(!text.contains(":90") && text.matches("_listen").count() == 4, "an address is not the test's: {text}");
    text
}

/// Installs the configuration in the cluster's directory, and starts every node as the unit would.
fn start(cluster: &mut Cluster) -> Result<(), Failure> {
    let ports: Vec<NodePorts> = cluster.nodes().map(|node| node.ports).collect();
    for at in 0..cluster.len() {
        let (host, disk) = (format!("host{}", at / 2 + 1), format!("disk{}", at % 2 + 1));
        let root = cluster.dir().join(&host).display().to_string();
        let local =
            |text: String| text.replace("/etc/", &format!("{root}/etc/")).replace("/srv/", &format!("{root}/srv/"));
        let (settings, mount) = (format!("{root}/etc/holdfast"), local(unit_value("RequiresMountsFor", &host, &disk)));
        fs::create_dir_all(&settings)?;
        fs::create_dir_all(format!("{mount}/lost+found"))?;
        fs::write(format!("{settings}/cluster-secret"), "a-cluster-secret-for-disks")?;
        fs::write(format!("{settings}/root-secret-key"), ROOT_SECRET)?;
        fs::write(format!("{settings}/{disk}.toml"), local(configuration(at, &ports)))?;
        let node = cluster.node(at);
        (node.name, node.data) = (format!("{host}-{disk}"), mount.into());
        node.args = unit_value("ExecStart", &host, &disk).split(' ').skip(1).map(|word| local(word.into())).collect();
        node.env.retain(|(name, _)| !name.starts_with("HOLDFAST_ROOT_") && name != "HOLDFAST_CLUSTER_SECRET");
        let variable = unit_value("Environment", &host, &disk);
        node.env.extend(variable.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())));
        node.start()?;
    }
    Ok(())
}

/// Waits until the last node's JSON output of `command` satisfies `holds`.
async fn until_shown(
    cluster: &Cluster,
    command: &str,
    what: &str,
    holds: fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let probe = || async {
        let printed = cluster.holdfast(5, &["cluster", command, "-o", "json"]).await;
        let (_, printed) = printed.map_err(|error| error.to_string())?;
        serde_json::from_str(&printed).ok().filter(holds).ok_or(printed)
    };
    Ok(wait::until(what, CHANGE_WITHIN, probe).await?)
}

async fn survive_a_machine(cluster: &mut Cluster) -> Result<(), Failure> {
    start(cluster)?;
    cluster.ready().await?;
    let (code, printed) = cluster.holdfast(5, &["cluster", "erasure", "on"]).await?;
    assert!(code == Some(1) && printed.contains("What you give up"), "it asks first: {printed}");
    let command = PAGE.lines().find_map(|line| line.strip_prefix("holdfast ").filter(|rest| rest.contains("erasure")));
    let (code, printed) = cluster.holdfast(5, &command.unwrap_or_default().split(' ').collect::<Vec<_>>()).await?;
    assert!(code == Some(0) && printed.contains("erasure coding 4+2"), "{printed}");

    let keys = Keys { access: "root".into(), secret: ROOT_SECRET.into() };
    let mut s3 = Raw::new(&cluster.gateways()[5], keys, Duration::from_secs(30));
    assert_eq!(s3.call(Call::bucket(Method::PUT, "disks")).await?.status, StatusCode::OK);
    for id in 0..OBJECTS {
        let put = Call::object(Method::PUT, "disks", &format!("{id}/object")).body(body::make(id, OBJECT_LEN));
        assert_eq!(s3.call(put).await?.status, StatusCode::OK);
    }
    let is_coded = |it: &Value| it["settled"] == true && it["coded_bytes"] == OBJECTS * OBJECT_LEN as u64;
    let storage = until_shown(cluster, "erasure", "all objects to be coded", is_coded).await?;
    // Each object has three stripes, and each of those two whole blocks of parity.
    assert_eq!(storage["disk_bytes"], OBJECTS * (OBJECT_LEN as u64 + 3 * 2 * 65_536), "{storage}");

    (0..2).for_each(|at| cluster.node(at).kill());
    let serves = |it: &Value| it["health"] == "degraded" && it["storage"]["no_spare"][0] == 1;
    until_shown(cluster, "status", "leaders on the other machines, without a spare fragment", serves).await?;
    for id in 0..OBJECTS {
        let got = s3.call(Call::object(Method::GET, "disks", &format!("{id}/object"))).await?;
        assert!(got.status == StatusCode::OK && got.body == body::make(id, OBJECT_LEN), "object {id}: {}", got.status);
    }
    for (command, reason) in [("erasure off", "does not report"), ("remove host1-disk1 --yes", "no live node can take")]
    {
        let words: Vec<&str> = ["cluster"].into_iter().chain(command.split(' ')).collect();
        let (code, printed) = cluster.holdfast(5, &words).await?;
        assert!(code == Some(1) && printed.contains(reason), "{command}: {printed}");
    }
    Ok(())
}

#[tokio::test]
async fn three_machines_with_two_disks_each_survive_the_loss_of_one() {
    let env =
        [("HOLDFAST_SHARDS", "1"), ("HOLDFAST_ERASURE_DELAY", "1")].map(|(name, value)| (name.into(), value.into()));
    let mut cluster = Cluster::lay_out(Options { nodes: 6, env: env.into(), ..Options::default() }).unwrap();
    survive_a_machine(&mut cluster).await.unwrap();
}

#[test]
fn both_units_have_the_same_sandbox() {
    let sandbox = |unit: &'static str| unit.split_once("ProtectSystem=").map(|(_, rest)| rest);
    assert!(sandbox(UNIT).is_some() && sandbox(UNIT) == sandbox(PLAIN_UNIT));
}

#[test]
fn systemd_accepts_both_units() {
    let dir = tempfile::tempdir().unwrap();
    let units = [("holdfast.service", PLAIN_UNIT), ("holdfast@disk1.service", UNIT)].map(|(name, unit)| {
        // The program has to exist.
        fs::write(dir.path().join(name), unit.replace("/usr/bin/holdfast", "/bin/true")).unwrap();
        dir.path().join(name)
    });
    let output = match tool::command("systemd-analyze").args(["verify", "--man=no"]).args(units).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return skip(Need::Package("systemd"), "verifying the systemd units", &error);
        }
        output => output.unwrap(),
    };
    // An unknown key or an invalid value is only a warning.
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && !printed.contains("holdfast"), "{printed}");
}
