//! Files that are pipes: the standard input, and the process substitutions of a shell.

use std::process::Stdio;

use holdfast_tests::cluster::{Cluster, SECRET};
use tokio::process::Command;

use crate::events::single;

/// Runs a script in which `holdfast` talks to the cluster. Returns the exit code and all output.
async fn shell(cluster: &Cluster, script: &str) -> (Option<i32>, String) {
    let node = cluster.nodes().next().unwrap();
    let token = node.env.iter().filter(|(name, _)| name == "HOLDFAST_ADMIN_TOKEN").cloned();
    let output = Command::new("bash")
        .args(["-ec", &format!("holdfast() {{ \"$0\" \"$@\"; }}\n{script}")])
        .arg(cluster.binary())
        .envs(token)
        .env("HOLDFAST_ADMIN", format!("http://{}", node.at(node.ports.admin)))
        .current_dir(cluster.dir())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_and_servers_read_pipes_and_name_empty_ones() {
    let mut cluster = Cluster::lay_out(single(1, &[])).unwrap();
    let node = cluster.node(0);
    node.env.retain(|(name, _)| name != "HOLDFAST_CLUSTER_SECRET");
    // The cluster secret is read twice.
    let start = format!(
        r#"exec "$0" "$@" --cluster-secret-file <(echo {SECRET}) --config <(echo 'region = "piped"') \
           --provision <(echo 'buckets = [{{name = "at-start"}}]')"#
    );
    node.wrap = ["bash", "-c", start.as_str()].map(str::to_owned).into();
    node.start().unwrap();
    cluster.ready().await.unwrap();

    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}"#;
    std::fs::write(cluster.dir().join("all.json"), policy).unwrap();
    std::fs::write(cluster.dir().join("empty.toml"), "# nothing yet\n").unwrap();
    let remote = "holdfast remote add other --endpoint http://127.0.0.1:1 --access-key KEY --secret-key-file";
    for (script, code, expected) in [
        (r#"echo 'buckets = [{name = "piped"}]' | holdfast provision /dev/stdin"#, 0, "bucket piped"),
        (r#"holdfast provision <(echo 'policies = [{name = "one", document_file = "all.json"}]')"#, 0, "policy one"),
        ("holdfast policy set two /proc/self/fd/7 7< <(cat all.json); holdfast policy list", 0, "two"),
        ("holdfast config check --role dev --config <(echo 'no_such_key = 1')", 2, "no_such_key"),
        ("true | holdfast provision /dev/stdin", 2, "/dev/stdin declares nothing"),
        ("holdfast provision -", 2, "only with -i"),
        ("holdfast provision empty.toml", 0, "empty.toml declares nothing"),
        (format!("true | {remote} /dev/stdin").as_str(), 2, "/dev/stdin: the file is empty"),
        ("holdfast bucket list", 0, "at-start"),
    ] {
        let (found, output) = shell(&cluster, script).await;
        assert!(found == Some(code) && output.contains(expected), "`{script}` exited with {found:?}: {output}");
    }
}
