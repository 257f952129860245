//! Compares the cost of a change of the identities, and of an S3 request, between 100 and 10,000 users.
//!
//! Every user has a key and is in a large group, which grants the access. A figure includes all that the servers do
//! meanwhile. The bytes sent are those of the whole loopback interface, so nothing else should use it.

use std::io;
use std::path::Path;
use std::time::Duration;

use futures::future::try_join_all;
use http::Method;
use serde_json::{Value, json};

use super::compare::quartiles;
use super::{Measured, meter};
use crate::client::raw::{Call, Raw};
use crate::client::sign::Keys;
use crate::cluster::node::Node;
use crate::cluster::{Cluster, Options};
use crate::sites::{SETTLES_WITHIN, Sites};
use crate::wait;

const USERS: [usize; 2] = [100, 10_000];
/// The users that one request provisions, and the members of a group. An admin request has at most 64 KiB.
const BATCH: usize = 400;
const MEMBERS: usize = 4000;
/// The changes of each kind in a round. They are few, so that the small cluster stays small.
const CHANGES: usize = 20;
/// The S3 requests in a round.
const REQUESTS: usize = 600;
/// While the identities are changing, so many S3 requests come between two changes.
const REQUESTS_PER_CHANGE: usize = 50;
/// The revocations in a round at a pair of sites. Each waits for the standby.
const REVOCATIONS: usize = 3;
const BUCKET: &str = "bench";

/// CPU time in microseconds, bytes written and bytes sent.
type Cost = [f64; 3];
/// The median cost of each operation.
type Costs = Vec<(&'static str, Cost)>;
/// The method, path and body of a change to the user with this name.
type ChangeRequest = fn(&str) -> (Method, String, Value);

/// Prints the table for `binary`. `asked` selects the parts `cluster` and `sites`.
pub async fn table(binary: &Path, options: &Options, rounds: usize, asked: impl Fn(&str) -> bool) -> Measured<()> {
    println!("| Operation | CPU time in µs | Bytes written | Bytes sent |\n|---|---|---|---|");
    let mut costs = [Costs::new(), Costs::new()];
    for (users, costs) in USERS.into_iter().zip(&mut costs) {
        if asked("cluster") {
            let cluster = Cluster::start_of(binary.to_owned(), options.clone()).await?;
            costs.extend(in_cluster(&cluster, users, rounds).await?);
        }
        if asked("sites") {
            costs.push(("Revoke a key in a pair of sites", in_pair(binary, users, rounds).await?));
        }
    }
    for ((operation, small), (_, large)) in costs[0].iter().zip(&costs[1]) {
        let cells = [0, 1, 2].map(|at| format!("{:.0} → {:.0} ({:.2}×)", small[at], large[at], large[at] / small[at]));
        println!("| {operation} | {} |", cells.join(" | "));
    }
    Ok(())
}

async fn in_cluster(cluster: &Cluster, users: usize, rounds: usize) -> Measured<Costs> {
    fill(cluster, users).await?;
    let client = |gateway| Raw::new(gateway, cluster.keys().clone(), SETTLES_WITHIN);
    let mut clients: Vec<Raw> = cluster.gateways().into_iter().map(client).collect();
    succeed(&mut clients[0], Call::bucket(Method::PUT, BUCKET)).await?;
    succeed(&mut clients[0], Call::object(Method::PUT, BUCKET, "object").body(vec![7; 4096])).await?;
    let changes: [(&'static str, ChangeRequest); 4] = [
        ("Create a user", |user| (Method::PUT, format!("/v1/users/{user}"), json!({}))),
        ("Create a key", |user| (Method::POST, "/v1/keys".to_owned(), json!({ "user": user }))),
        ("Attach a policy", |user| (Method::PUT, format!("/v1/users/{user}"), json!({ "policies": ["read"] }))),
        ("Remove a user", |user| (Method::DELETE, format!("/v1/users/{user}"), Value::Null)),
    ];
    let mut samples = Costs::new();
    for round in 0..rounds {
        for (operation, request) in changes {
            let work = async {
                for number in 0..CHANGES {
                    let (method, path, body) = request(&format!("new-{number}"));
                    cluster.request(number % cluster.len(), method, &path, body.to_string()).await?;
                }
                refresh_gateways(cluster).await
            };
            samples.push((operation, measure(&[cluster], CHANGES, work).await?));
        }
        for (operation, is_changing) in [("GET", false), ("GET during changes", true)] {
            let work = async {
                for number in 0..REQUESTS {
                    if is_changing && number % REQUESTS_PER_CHANGE == 0 {
                        let body = json!({ "enabled": (number / REQUESTS_PER_CHANGE).is_multiple_of(2) }).to_string();
                        cluster.request(0, Method::PUT, "/v1/users/changing", body).await?;
                    }
                    // In the large cluster, no key is used twice between two changes.
                    let client = &mut clients[number % cluster.len()];
                    client.sign_as(keys_of((round * REQUESTS + number) % users));
                    succeed(client, Call::object(Method::GET, BUCKET, "object")).await?;
                }
                Ok(())
            };
            samples.push((operation, measure(&[cluster], REQUESTS, work).await?));
        }
    }
    let operations = samples.iter().take(samples.len() / rounds.max(1));
    let of = |operation: &str| samples.iter().filter(|it| it.0 == operation).map(|it| it.1).collect();
    Ok(operations.map(|&(operation, _)| (operation, median(of(operation)))).collect())
}

async fn in_pair(binary: &Path, users: usize, rounds: usize) -> Measured<Cost> {
    let single = || Options { nodes: 1, shards: 1, ..Options::default() };
    let sites = Sites::start_of(binary, single(), single()).await.map_err(|failure| failure.to_string())?;
    let (east, west) = (&sites.east, &sites.west);
    fill(&east.cluster, users).await?;
    let secret = format!("--secret-file {}", west.cluster.dir().join("site.secret").display());
    for (site, command) in [
        (west, format!("site accept east --endpoint {} {secret}", east.relay.endpoint())),
        (east, format!("site start --to west --endpoint {} {secret}", west.relay.endpoint())),
    ] {
        site.run(&command).await.map_err(|failure| failure.to_string())?;
    }
    let revoke = async |number: usize| -> Measured<()> {
        let keys = keys_of(number % users);
        east.cluster.request(0, Method::DELETE, &format!("/v1/keys/{}", keys.access), String::new()).await?;
        let mut client = west.client_with(&keys);
        let is_refused = async || match client.call(Call::bucket(Method::GET, BUCKET)).await {
            Ok(reply) if reply.text().contains("InvalidAccessKeyId") => Ok(()),
            other => {
                // The probes themselves must cost little.
                tokio::time::sleep(Duration::from_millis(200)).await;
                Err(format!("{other:?}"))
            }
        };
        Ok(wait::until("the standby to refuse the key", SETTLES_WITHIN, is_refused).await?)
    };
    // The first snapshot of the background job is whole.
    revoke(0).await?;
    let mut samples = Vec::new();
    for round in 0..rounds {
        let work = async {
            for number in 1..=REVOCATIONS {
                revoke(round * REVOCATIONS + number).await?;
            }
            Ok(())
        };
        samples.push(measure(&[&east.cluster, &west.cluster], REVOCATIONS, work).await?);
    }
    Ok(median(samples))
}

fn keys_of(number: usize) -> Keys {
    Keys { access: format!("AKIA{number:016}"), secret: format!("{number:040}") }
}

async fn fill(cluster: &Cluster, users: usize) -> Measured<()> {
    let name = |number: &usize| format!("user-{number:05}");
    let provision = async |file: Value| cluster.request(0, Method::POST, "/v1/provision", file.to_string()).await;
    let numbers = Vec::from_iter(0..users);
    for numbers in numbers.chunks(BATCH) {
        let key = |number: &usize| {
            let Keys { access, secret } = keys_of(*number);
            json!({ "user": name(number), "access_key": access, "secret_key": secret })
        };
        let users = Vec::from_iter(numbers.iter().map(|number| json!({ "name": name(number) })));
        provision(json!({ "users": users, "keys": Vec::from_iter(numbers.iter().map(key)) })).await?;
    }
    let statement = json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" });
    let policy = json!({ "name": "read", "document": { "Version": "2012-10-17", "Statement": [statement] } });
    provision(json!({ "policies": [policy] })).await?;
    for (at, members) in numbers.chunks(MEMBERS).enumerate() {
        let members = Vec::from_iter(members.iter().map(name));
        provision(json!({ "groups": [{ "name": format!("group-{at}"), "members": members, "policies": ["read"] }] }))
            .await?;
    }
    refresh_gateways(cluster).await
}

/// An unknown key makes a gateway load the current identities, so that its work falls into the measurement.
async fn refresh_gateways(cluster: &Cluster) -> Measured<()> {
    let ask = async |gateway: String| {
        Raw::new(gateway, keys_of(usize::MAX), SETTLES_WITHIN).call(Call::bucket(Method::GET, BUCKET)).await
    };
    try_join_all(cluster.gateways().into_iter().map(ask)).await?;
    Ok(())
}

async fn succeed(client: &mut Raw, call: Call) -> Measured<()> {
    let reply = client.call(call).await?;
    if reply.status.is_success() { Ok(()) } else { Err(format!("{}: {}", reply.status, reply.text()).into()) }
}

/// The cost of one of the `count` operations of `work`.
async fn measure(clusters: &[&Cluster], count: usize, work: impl Future<Output = Measured<()>>) -> Measured<Cost> {
    let counters = || -> io::Result<[u64; 3]> {
        let (mut cpu_us, mut written) = (0, 0);
        for pid in clusters.iter().flat_map(|cluster| cluster.nodes()).filter_map(Node::pid) {
            cpu_us += meter::read(pid)?.cpu_us;
            written += meter::written(pid)?;
        }
        Ok([cpu_us, written, meter::loopback_sent()?])
    };
    let before = counters()?;
    work.await?;
    let after = counters()?;
    Ok([0, 1, 2].map(|at| after[at].saturating_sub(before[at]) as f64 / count as f64))
}

fn median(samples: Vec<Cost>) -> Cost {
    [0, 1, 2].map(|at| quartiles(samples.iter().map(|cost| cost[at]).collect())[1])
}
