//! Which cluster a machine belongs to. The disks are plain directories.

use holdfast_tests::client::plain;

use super::*;

/// Makes node `at` a machine with these disks in the cluster's directory.
fn give_disks(cluster: &mut Cluster, at: usize, names: &[&str]) -> Result<Vec<PathBuf>, Failure> {
    let paths: Vec<_> = names.iter().map(|name| cluster.dir().join(name)).collect();
    paths.iter().try_for_each(fs::create_dir_all)?;
    set(cluster, at, "DISKS", list(&paths.iter().map(PathBuf::as_path).collect::<Vec<_>>()));
    set(cluster, at, "DISKS_CHECK", "off");
    Ok(paths)
}

fn set_flag(cluster: &mut Cluster, at: usize, flag: &str, value: impl Into<String>) {
    let args = &mut cluster.node(at).args;
    let found = args.iter().position(|word| word == flag).unwrap();
    args[found + 1] = value.into();
}

/// The value of `peers` that gives these names to the first nodes.
fn peers(cluster: &Cluster, names: &[&str]) -> String {
    let entries = names.iter().zip(cluster.nodes()).map(|(name, node)| format!("{name}={}", node.at(node.ports.peer)));
    entries.collect::<Vec<_>>().join(",")
}

async fn until_unready(cluster: &mut Cluster, at: usize, reason: &str) -> Result<(), Failure> {
    let node = cluster.node(at);
    let ops = node.at(node.ports.ops);
    let probe = || async {
        match plain::get(&ops, "/health/ready", None).await {
            Ok((StatusCode::SERVICE_UNAVAILABLE, body)) if body.contains(reason) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    Ok(wait::until(reason, READY_WITHIN, probe).await?)
}

#[tokio::test]
async fn a_machine_of_another_cluster_serves_neither() -> Result<(), Failure> {
    let mut cluster = Cluster::lay_out(Options { nodes: 2, shards: 1, ..Options::default() })?;
    let both = peers(&cluster, &["n1", "n2"]);
    for (at, own) in both.split(',').enumerate() {
        give_disks(&mut cluster, at, &[&format!("{at}/a"), &format!("{at}/b")])?;
        set_flag(&mut cluster, at, "--peers", own);
        cluster.node(at).start()?;
    }
    cluster.ready().await?;
    cluster.node(1).terminate(READY_WITHIN).await?;
    set_flag(&mut cluster, 1, "--peers", both);
    cluster.node(1).start()?;
    until_unready(&mut cluster, 1, "belong to another cluster").await?;
    assert!(cluster.status(1).await.is_err(), "its gateway has adopted a cluster");
    Ok(())
}

#[tokio::test]
async fn a_reinstalled_machine_hears_the_cluster_that_has_outgrown_its_peers() -> Result<(), Failure> {
    let mut cluster = Cluster::start_with(Options { nodes: 1, shards: 1, ..Options::default() }).await?;
    cluster.add("n2").await?;
    cluster.add("n3").await?;
    cluster.ready().await?;
    cluster.node(0).kill();
    cluster.node(0).wipe()?;
    give_disks(&mut cluster, 0, &["a"])?;
    cluster.node(0).start()?;
    let probe = || async { cluster.id_of("n1-a", 1).await.map_err(|error| error.to_string()) };
    wait::until("the disk to join the existing cluster", READY_WITHIN, probe).await?;
    Ok(())
}

#[tokio::test]
async fn a_node_keeps_its_identity_when_it_becomes_the_disk_of_a_machine() -> Result<(), Failure> {
    let mut cluster = Cluster::lay_out(Options { shards: 1, ..Options::default() })?;
    let (nodes, machines) = (["h1-disk", "h2-disk", "h3-disk"], peers(&cluster, &["h1", "h2", "h3"]));
    for (at, name) in nodes.into_iter().enumerate() {
        let (all, data) = (peers(&cluster, &nodes), list(&[&cluster.dir().join(format!("{at}/disk"))]));
        for (flag, value) in [("--name", name), ("--peers", &all), ("--data", &data)] {
            set_flag(&mut cluster, at, flag, value);
        }
        cluster.node(at).start()?;
    }
    cluster.ready().await?;
    write_objects(&mut Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30))).await?;
    let id = cluster.id_of("h1-disk", 1).await?;

    cluster.node(0).terminate(READY_WITHIN).await?;
    give_disks(&mut cluster, 0, &["0/disk"])?;
    set_flag(&mut cluster, 0, "--name", "h1");
    set_flag(&mut cluster, 0, "--peers", machines);
    cluster.node(0).start()?;
    cluster.ready().await?;
    assert_eq!(cluster.id_of("h1-disk", 1).await?, id);
    read_objects(&mut Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30))).await
}
