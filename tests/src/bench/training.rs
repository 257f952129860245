//! The load that `packaging/optimize` records for profile-guided optimization. It has a fixed number of each kind of
//! request, so that the profile depends little on the speed of the machine.

use std::time::Duration;

use http::{Method, StatusCode};
use tempfile::TempDir;

use super::Measured;
use super::load::{Case, Kind};
use super::peers::own::OwnStore;
use super::peers::setup::{Certificate, Layout, Security, User};
use super::subject::Subject;
use crate::client::raw::{Call, expect};
use crate::cluster::{CHANGE_WITHIN, Cluster, Options, READY_WITHIN, binary};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
/// Reads choose from as many objects as fit into this, up to [`OBJECTS_MAX`].
const FILLED_BYTES: u64 = 32 * MIB;
const OBJECTS_MAX: u64 = 2000;
/// A slow machine ends a step early.
const STEP_WITHIN: Duration = Duration::from_secs(30);

/// The operation, the object size, the number of clients and the number of operations.
type Step = (Kind, u64, u32, u64);

const SMALL_STEPS: [Step; 9] = [
    (Kind::Create, 4 * KIB, 32, 3000),
    (Kind::Head, 4 * KIB, 32, 8000),
    (Kind::Get, 4 * KIB, 32, 8000),
    (Kind::Get, 4 * KIB, 1, 500),
    (Kind::Put, 4 * KIB, 1, 200),
    (Kind::List, 4 * KIB, 2, 40),
    (Kind::Prefixes, 4 * KIB, 2, 300),
    (Kind::Mixed, 64 * KIB, 16, 5000),
    (Kind::Delete, 4 * KIB, 16, 1000),
];
const LARGE_STEPS: [Step; 6] = [
    (Kind::Put, 256 * KIB, 16, 200),
    (Kind::Get, 256 * KIB, 16, 1000),
    (Kind::Put, MIB, 8, 100),
    (Kind::Get, MIB, 8, 500),
    (Kind::Get, 8 * MIB, 4, 40),
    (Kind::Parts, 8 * MIB, 10, 40),
];
/// Steps over TLS, for a user whose policy allows them.
const SECURE_STEPS: [Step; 8] = [
    (Kind::Create, 4 * KIB, 32, 1000),
    (Kind::Head, 4 * KIB, 32, 3000),
    (Kind::Get, 4 * KIB, 32, 3000),
    (Kind::Connect, 4 * KIB, 8, 200),
    (Kind::Put, MIB, 8, 50),
    (Kind::Get, MIB, 8, 200),
    (Kind::Get, 8 * MIB, 4, 20),
    (Kind::Parts, 8 * MIB, 10, 20),
];
const DEFAULT_ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

pub async fn run(options: Options) -> Measured<()> {
    train_plain(options.clone()).await?;
    train_secure(options).await
}

/// Sends the root key's load over HTTP, first with copies and then with erasure coding.
async fn train_plain(mut options: Options) -> Measured<()> {
    options.env.push(("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned()));
    let cluster = Cluster::start_with(options).await?;
    let mut subject = Subject::of(&cluster, 8 * MIB);
    subject.make_buckets().await?;

    take_steps(&mut subject, SMALL_STEPS.iter().chain(&LARGE_STEPS)).await?;
    cluster.turn_erasure_on("2+1", 3 * CHANGE_WITHIN).await?;
    take_steps(&mut subject, &LARGE_STEPS).await?;

    stop(cluster).await
}

/// Sends a user's load to nodes that use TLS with clients and peers, first without encryption at rest and then with it.
async fn train_secure(options: Options) -> Measured<()> {
    let scratch = TempDir::with_prefix("holdfast-training-")?;
    let certificate = Certificate::issue(&scratch.path().join("certs"), None)?;
    let user = User::default();
    let security = Security { certificate: Some(&certificate), user: Some(&user) };
    let store = OwnStore::start(binary::find()?, options, Layout::STANDARD, true, security).await?;

    let mut subject = store.subject(8 * MIB);
    subject.target.net = security.net();
    subject.make_buckets().await?;
    let mut root = subject.target.client(0, STEP_WITHIN);
    subject.target.keys = user.keys.clone();

    take_steps(&mut subject, &SECURE_STEPS).await?;
    let encrypt = Call::bucket(Method::PUT, &subject.target.bucket).query("encryption", "").body(DEFAULT_ENCRYPTION);
    expect(&mut root, encrypt, StatusCode::OK).await?;
    take_steps(&mut subject, &SECURE_STEPS).await?;

    stop(store.into_cluster()).await
}

/// Stops the nodes gracefully, because a process writes its profile when it exits.
async fn stop(mut cluster: Cluster) -> Measured<()> {
    for at in 0..cluster.len() {
        let ended = cluster.node(at).terminate(READY_WITHIN).await?;
        if !ended.success() {
            return Err(format!("a node did not stop gracefully: {ended}").into());
        }
    }
    Ok(())
}

/// Takes every step once with unsigned bodies, as over HTTPS, and once with signed ones.
async fn take_steps(subject: &mut Subject, steps: impl IntoIterator<Item = &Step>) -> Measured<()> {
    let mut filled = Vec::new();
    for &(kind, size, clients, operations) in steps {
        let objects = OBJECTS_MAX.min(FILLED_BYTES / size);
        let case = Case { kind, size, clients, objects, span: STEP_WITHIN, operations: Some(operations) };
        if !filled.contains(&size) {
            subject.fill(&case).await?;
            filled.push(size);
        }
        // Objects are created and deleted behind those that are read.
        subject.target.first = OBJECTS_MAX;
        for sign_body in [false, true] {
            subject.target.sign_body = sign_body;
            println!("{}", subject.run(&case).await?);
        }
    }
    Ok(())
}
