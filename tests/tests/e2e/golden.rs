//! Golden data directories of every released format. The current binary opens each and reads everything back, byte for
//! byte.
//!
//! `tests/golden/FORMAT/data.tar.gz` is the directory of a single node, `expected.json` all that its owner read from it
//! when it was made. From format 5 on, `sites` has a [pair of sites](machine). `make golden` writes those of the newest
//! format, unless they exist; run it for a release. With `TEST_BINARY`, that program writes those of its own format.

pub mod access;
pub mod fifth;
pub mod machine;
mod paired;
mod second;
mod third;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_replica::node::format::NEWEST;
use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN, binary};
use holdfast_tests::failure::Failure;
use holdfast_tests::wait;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::remote::{must, works};
use crate::upgrade::has_format;

type Test = Result<(), Failure>;

/// The newest format that has been released, and so has a directory.
const RELEASED: u32 = NEWEST - 1;
/// The encryption keys of the directories.
pub const KEYS: &str = "golden:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";
const BUCKETS: [&str; 3] = ["golden-plain", "golden-versions", "golden-locked"];
/// The buckets that later formats have added.
const LATER_BUCKETS: [&str; 5] = [second::REMOTE, second::MIGRATING, third::NOTIFYING, third::KEEPING, paired::PAIRED];
const OPEN_UPLOAD: &str = "open/upload";

pub fn golden() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden")
}

fn options() -> Options {
    let env = vec![("HOLDFAST_ENCRYPTION_KEYS".to_owned(), KEYS.to_owned())];
    Options { nodes: 1, shards: 2, env, ..Options::default() }
}

/// One node, not started.
async fn node() -> Result<Cluster, Failure> {
    Ok(Cluster::lay_out(options())?)
}

fn client(cluster: &Cluster) -> Raw {
    Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30))
}

pub async fn start(cluster: &mut Cluster) -> Test {
    cluster.node(0).start()?;
    // Not `ready`: the status reports a remote that cannot be reached as a problem.
    cluster.node_ready(0).await?;
    let has_leaders = async || match cluster.status(0).await {
        Ok(status) if status.groups.iter().all(|group| group.leader.is_some()) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("a leader of every group", READY_WITHIN, has_leaders).await?)
}

async fn stop(cluster: &mut Cluster) -> Test {
    let ended = cluster.node(0).terminate(Duration::from_secs(30)).await?;
    if ended.success() { Ok(()) } else { Err(Failure::new(cluster.node(0).log_tail(20))) }
}

fn tar(args: &[&str], dir: &Path) -> Test {
    let done = Command::new("tar").args(args).current_dir(dir).output()?;
    if done.status.success() { Ok(()) } else { Err(Failure::new(String::from_utf8_lossy(&done.stderr))) }
}

fn unpack(archive: &Path, into: &Cluster) -> Test {
    tar(&["-xzf", &archive.display().to_string()], into.dir())
}

fn pack(cluster: &Cluster, directories: &[&str], archive: &Path) -> Test {
    let archive = archive.display().to_string();
    tar(&[&["--sort=name", "--owner=0", "--group=0", "-czSf", &archive], directories].concat(), cluster.dir())
}

/// Finalizes the upgrade, and waits until every directory has the newest format.
async fn finalize(cluster: &Cluster) -> Test {
    let (code, output) = cluster.holdfast(0, &["cluster", "finalize", "--yes", "--wait", "100"]).await?;
    must(code == Some(0), output)?;
    has_format(cluster, NEWEST).await
}

fn expected(dir: &Path) -> Result<Value, Failure> {
    Ok(serde_json::from_str(&std::fs::read_to_string(dir.join("expected.json"))?)?)
}

async fn done(s3: &mut Raw, call: Call) -> Result<Reply, Failure> {
    let what = format!("{} {} {:?}", call.method, call.path, call.query);
    let reply = s3.call(call).await?;
    if reply.status.is_success() {
        Ok(reply)
    } else {
        Err(Failure::new(format!("{what}: {} {}", reply.status, reply.text())))
    }
}

/// Compressible, and different for every seed.
fn body(seed: u8, len: usize) -> Vec<u8> {
    (0..len).map(|at| seed.wrapping_add((at / 4096) as u8)).collect()
}

/// Stores one of every kind of persistent data.
async fn fill(cluster: &Cluster) -> Test {
    let mut s3 = client(cluster);
    let [plain, versions, locked] = BUCKETS;
    done(&mut s3, Call::bucket(Method::PUT, plain)).await?;
    done(&mut s3, Call::bucket(Method::PUT, versions)).await?;
    done(&mut s3, Call::bucket(Method::PUT, locked).header("x-amz-bucket-object-lock-enabled", "true")).await?;
    let settings = |bucket, name, text: &str| Call::bucket(Method::PUT, bucket).query(name, "").body(text.to_owned());
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    done(&mut s3, settings(versions, "versioning", enabled)).await?;
    let lifecycle = "<LifecycleConfiguration><Rule><ID>r</ID><Filter><Prefix>tmp/</Prefix></Filter>\
                     <Status>Enabled</Status><Expiration><Days>3000</Days></Expiration></Rule></LifecycleConfiguration>";
    done(&mut s3, settings(plain, "lifecycle", lifecycle)).await?;
    let tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>storage</Value></Tag></TagSet></Tagging>";
    done(&mut s3, settings(plain, "tagging", tags)).await?;
    let cors = "<CORSConfiguration><CORSRule><AllowedOrigin>https://a.example</AllowedOrigin>\
                <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    done(&mut s3, settings(plain, "cors", cors)).await?;
    let policy = json!({"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*",
        "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::{plain}/secret/*"),
        "Condition": {"Bool": {"aws:SecureTransport": "false"}}}]});
    done(&mut s3, settings(plain, "policy", &policy.to_string())).await?;

    let put = |bucket, key: &str, seed, len| Call::object(Method::PUT, bucket, key).body(body(seed, len));
    let small = put(plain, "d1/small ünïcode", 1, 1000).header("content-type", "text/x-golden");
    done(&mut s3, small.header("x-amz-meta-colour", "gold").header("x-amz-tagging", "a=b")).await?;
    done(&mut s3, put(plain, "d2/empty", 0, 0)).await?;
    done(&mut s3, put(plain, "d2/large", 2, 300_000).header("x-amz-checksum-algorithm", "SHA256")).await?;
    done(&mut s3, put(plain, "tmp/goes-one-day", 3, 10)).await?;
    for (key, len) in [("d3/sealed", 500), ("d4/sealed-large", 200_000)] {
        done(&mut s3, put(plain, key, 4, len).header("x-amz-server-side-encryption", "AES256")).await?;
    }
    // A multipart upload, complete, and one that stays open.
    for (key, parts) in [("d5/multipart", 2), (OPEN_UPLOAD, 1)] {
        let begun = done(&mut s3, Call::object(Method::POST, plain, key).query("uploads", "")).await?;
        let id = xml::text(&begun.text(), "UploadId").unwrap_or_default();
        let mut list = String::new();
        for number in 1..=parts {
            let part = put(plain, key, 10 + number as u8, 5 << 20).query("partNumber", number).query("uploadId", &id);
            let etag = done(&mut s3, part).await?.header("etag").unwrap_or_default().to_owned();
            list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        if key != OPEN_UPLOAD {
            let text = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
            done(&mut s3, Call::object(Method::POST, plain, key).query("uploadId", &id).body(text)).await?;
        }
    }
    for seed in 20..23 {
        done(&mut s3, put(versions, "v/replaced", seed, 2000 * usize::from(seed - 19))).await?;
    }
    done(&mut s3, put(versions, "v/deleted", 30, 100)).await?;
    done(&mut s3, Call::object(Method::DELETE, versions, "v/deleted")).await?;
    let kept = put(locked, "kept", 40, 100).header("x-amz-object-lock-mode", "GOVERNANCE");
    done(&mut s3, kept.header("x-amz-object-lock-retain-until-date", "2040-01-01T00:00:00Z")).await?;
    done(&mut s3, put(locked, "held", 41, 100).header("x-amz-object-lock-legal-hold", "ON")).await?;

    let file = cluster.dir().join("team.json");
    let allow =
        json!({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}]});
    std::fs::write(&file, allow.to_string())?;
    let file = file.display().to_string();
    for command in [
        &["policy", "set", "team", &file][..],
        &["user", "set", "ann", "--policies", "team"],
        &["key", "create", "ann"],
    ] {
        let (code, said) = cluster.holdfast(0, command).await?;
        if code != Some(0) {
            return Err(Failure::new(format!("{command:?}: {said}")));
        }
    }
    Ok(())
}

/// Reads the settings and all versions of these buckets.
pub async fn read_buckets(s3: &mut Raw, buckets: &[&str]) -> Result<Value, Failure> {
    const HEADERS: [&str; 12] = [
        "etag",
        "content-type",
        "content-length",
        "last-modified",
        "x-amz-meta-colour",
        "x-amz-tagging-count",
        "x-amz-version-id",
        "x-amz-server-side-encryption",
        "x-amz-checksum-sha256",
        "x-amz-object-lock-mode",
        "x-amz-object-lock-retain-until-date",
        "x-amz-object-lock-legal-hold",
    ];
    let mut found = BTreeMap::new();
    for &bucket in buckets {
        let listing = done(s3, Call::bucket(Method::GET, bucket).query("versions", "")).await?.text();
        for element in ["Version", "DeleteMarker"] {
            let of = ["Key", "VersionId", "IsLatest", "LastModified", "ETag", "Size", "StorageClass"];
            found.insert(format!("{bucket} {element}"), facts(&listing, element, &of));
        }
        for name in ["versioning", "lifecycle", "tagging", "cors", "policy", "object-lock"] {
            let reply = s3.call(Call::bucket(Method::GET, bucket).query(name, "")).await?;
            // An error's document names the request.
            let text = if reply.status.is_success() { reply.text() } else { reply.status.to_string() };
            found.insert(format!("{bucket}?{name}"), json!(text));
        }
        for entry in xml::elements(&listing, "Version") {
            let key = xml::text(entry, "Key").unwrap_or_default();
            let id = xml::text(entry, "VersionId").unwrap_or_default();
            let get = Call::object(Method::GET, bucket, &key).query("versionId", &id);
            let reply = s3.call(get.header("x-amz-checksum-mode", "ENABLED")).await?;
            let headers: BTreeMap<_, _> =
                HEADERS.iter().filter_map(|name| Some((*name, reply.header(name)?.to_owned()))).collect();
            let hash = hex::encode(Sha256::digest(&reply.body));
            let entry = json!({"status": reply.status.as_u16(), "headers": headers, "sha256": hash});
            found.insert(format!("{bucket}/{key}?{id}"), entry);
        }
    }
    Ok(json!(found))
}

/// Reads everything, except values that change when read.
async fn read(cluster: &Cluster, more_buckets: &[&str]) -> Result<Value, Failure> {
    let mut s3 = client(cluster);
    let mut found = read_buckets(&mut s3, &[&BUCKETS, more_buckets].concat()).await?;
    let uploads = done(&mut s3, Call::bucket(Method::GET, BUCKETS[0]).query("uploads", "")).await?.text();
    found["uploads"] = facts(&uploads, "Upload", &["Key", "UploadId", "Initiated"]);
    let upload = xml::text(&uploads, "UploadId").unwrap_or_default();
    let parts = Call::object(Method::GET, BUCKETS[0], OPEN_UPLOAD).query("uploadId", upload);
    let parts = done(&mut s3, parts).await?.text();
    found["parts"] = facts(&parts, "Part", &["PartNumber", "LastModified", "ETag", "Size"]);
    for command in [&["user", "list"][..], &["key", "list"], &["policy", "list"]] {
        let (code, said) = cluster.holdfast(0, &[command, &["-o", "json"]].concat()).await?;
        assert_eq!(code, Some(0), "{said}");
        found[command.join(" ")] = serde_json::from_str(&said)?;
    }
    Ok(found)
}

/// Selected children of each element with this name, in order. Other children, which later releases may add, are
/// ignored.
fn facts(text: &str, element: &str, names: &[&str]) -> Value {
    let one = |entry: &&str| names.iter().map(|name| json!(xml::text(entry, name))).collect::<Vec<_>>();
    json!(xml::elements(text, element).iter().map(one).collect::<Vec<_>>())
}

/// Whether everything expected is there; objects may have got more fields.
fn holds(expected: &Value, found: &Value) -> bool {
    match (expected, found) {
        (Value::Object(expected), Value::Object(found)) => {
            expected.iter().all(|(name, value)| found.get(name).is_some_and(|now| holds(value, now)))
        }
        (Value::Array(expected), Value::Array(found)) => {
            expected.len() == found.len() && expected.iter().zip(found).all(|(was, is)| holds(was, is))
        }
        (Value::String(was), Value::String(is)) => without_break(was) == without_break(is),
        (was, is) => was == is,
    }
}

/// A document's root element now starts on a new line, as on AWS.
fn without_break(document: &str) -> String {
    document.replacen("?>\n<", "?><", 1)
}

pub fn differences(expected: &Value, found: &Value) -> Vec<String> {
    let empty = serde_json::Map::new();
    let expected = expected.as_object().unwrap_or(&empty);
    let differ = expected.iter().filter(|(name, was)| !holds(was, &found[*name]));
    differ.map(|(name, was)| format!("{name}:\n  was {was}\n  is  {}", found[name])).collect()
}

/// Lets `program` open the first released directory, and write a backup of it to `location`.
pub async fn back_up_first(program: &Path, location: &Path) -> Test {
    let mut cluster = Cluster::prepared(options(), program.to_owned())?;
    unpack(&golden().join("1/data.tar.gz"), &cluster)?;
    start(&mut cluster).await?;

    let (code, output) = cluster.holdfast(0, &["backup", "create", &location.display().to_string()]).await?;
    must(code == Some(0), output)?;
    stop(&mut cluster).await
}

/// Checks that a cluster has the buckets and objects of the first released directory.
pub async fn has_first_objects(cluster: &Cluster) -> Test {
    let mut expected = expected(&golden().join("1"))?;
    expected.as_object_mut().expect("a map").retain(|name, _| BUCKETS.iter().any(|bucket| name.starts_with(bucket)));

    let changed = differences(&expected, &read_buckets(&mut client(cluster), &BUCKETS).await?);
    must(changed.is_empty(), changed.join("\n"))
}

async fn opens(format: u32) -> Test {
    let mut cluster = node().await?;
    let dir = golden().join(format.to_string());
    let expected = expected(&dir)?;
    unpack(&dir.join("data.tar.gz"), &cluster)?;
    let data = cluster.node(0).data.display().to_string();
    let (code, said) = cluster.holdfast(0, &["verify", "--data", &data]).await?;
    assert_eq!(code, Some(0), "format {format}: {said}");
    if format >= 3 {
        third::hold_delivery(&mut cluster);
    }
    start(&mut cluster).await?;
    let remote = if format >= 2 { Some(second::reconnect(&mut cluster, &dir).await?) } else { None };
    let webhook = if format >= 3 { Some(third::reconnect(&mut cluster, &dir).await?) } else { None };
    let more_buckets = match format {
        1 => &[][..],
        2 => &LATER_BUCKETS[..2],
        _ => &LATER_BUCKETS[..],
    };
    let differ = differences(&expected, &read(&cluster, more_buckets).await?);
    assert!(differ.is_empty(), "format {format} is not read as it was:\n{}", differ.join("\n"));
    has_format(&cluster, RELEASED).await?;

    finalize(&cluster).await?;
    let differ = differences(&expected, &read(&cluster, more_buckets).await?);
    assert!(differ.is_empty(), "format {format} is not read as it was after finalizing:\n{}", differ.join("\n"));

    if let Some((webhook, remote)) = webhook.as_ref().zip(remote.as_ref()) {
        third::deliver(&mut cluster, webhook).await?;
        paired::replicate(&mut cluster, remote).await?;
    }
    // The directory is writable, and new data coexists with the old.
    let more = Call::object(Method::PUT, BUCKETS[1], "more").body("more");
    done(&mut client(&cluster), more).await?;
    stop(&mut cluster).await?;
    start(&mut cluster).await?;
    let mut s3 = client(&cluster);
    assert_eq!(done(&mut s3, Call::object(Method::GET, BUCKETS[1], "more")).await?.body, "more");
    done(&mut s3, Call::object(Method::DELETE, BUCKETS[1], "v/replaced")).await?;
    let gone = s3.call(Call::object(Method::GET, BUCKETS[1], "v/replaced")).await?;
    assert_eq!(gone.status, StatusCode::NOT_FOUND);
    stop(&mut cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_released_directory_is_opened_and_read() {
    for format in 1..=RELEASED {
        if let Err(failure) = opens(format).await {
            panic!("format {format}: {failure}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_released_directory_splits_and_its_backup_restores() -> Test {
    let (mut cluster, dir) = (node().await?, golden().join("1"));
    let expected = expected(&dir)?;
    unpack(&dir.join("data.tar.gz"), &cluster)?;
    start(&mut cluster).await?;
    let place = cluster.dir().join("backups").display().to_string();
    for command in [["cluster", "split", "1"], ["cluster", "split", "2"], ["backup", "create", &place]] {
        let (code, said) = cluster.holdfast(0, &command).await?;
        assert_eq!(code, Some(0), "{said}");
    }
    assert_eq!(differences(&expected, &read(&cluster, &[]).await?), Vec::<String>::new());
    stop(&mut cluster).await?;
    let node = cluster.node(0);
    node.wipe()?;
    let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
    let restore = ["backup", "restore", &place, "--name", "n1", "--data", &data, "--peer-address", &address];
    let (code, said) = cluster.holdfast(0, &restore).await?;
    assert_eq!(code, Some(0), "{said}");
    cluster.node(0).start()?;
    cluster.node_ready(0).await?;
    assert_eq!(cluster.status(0).await?.groups.len(), 5);
    assert_eq!(differences(&expected, &read(&cluster, &[]).await?), Vec::<String>::new());
    stop(&mut cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_every_released_format_restore_onto_several_nodes() -> Test {
    for format in 1..=RELEASED {
        let mut old = node().await?;
        unpack(&golden().join(format!("{format}/data.tar.gz")), &old)?;
        third::hold_delivery(&mut old);
        start(&mut old).await?;
        let (expected, place) = (read(&old, &[]).await?, old.dir().join("backups").display().to_string());
        let (code, said) = old.holdfast(0, &["backup", "create", &place]).await?;
        assert_eq!(code, Some(0), "{said}");
        let (code, output) = old.holdfast(0, &["backup", "verify", &place]).await?;
        assert_eq!(code, Some(0), "{output}");
        stop(&mut old).await?;
        // Without background work, no event goes to the stored port of the webhook.
        let env =
            [("ENCRYPTION_KEYS", KEYS), ("RESTORE_FROM", &place), ("RESTORE_ERASURE", "on"), ("BACKGROUND", "false")];
        let env = env.map(|(name, value)| (format!("HOLDFAST_{name}"), value.to_owned())).to_vec();
        let mut new = Cluster::lay_out(Options { nodes: 4, env, ..Options::default() })?;
        (1..4).try_for_each(|at| new.node(at).start())?;
        start(&mut new).await?;
        assert_eq!(differences(&expected, &read(&new, &[]).await?), Vec::<String>::new(), "format {format}");
        assert!((0..4).flat_map(|at| new.blobs(at)).any(|blob| blob.is_fragment), "format {format}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_migration_in_the_second_released_directory_finishes() -> Test {
    let (mut cluster, dir) = (node().await?, golden().join("2"));
    unpack(&dir.join("data.tar.gz"), &cluster)?;
    second::check_files(&mut cluster)?;
    start(&mut cluster).await?;
    let mut remote = second::reconnect(&mut cluster, &dir).await?;
    let finish = async {
        works(&mut cluster, &["migrate", second::MIGRATING], "").await?;
        works(&mut cluster, &["migrate", "finish", second::MIGRATING], "").await
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(90), finish).await??["stage"], "finished");
    remote.node(0).kill();
    let mut expected = expected(&dir)?;
    expected.as_object_mut().expect("a map").retain(|name, _| !name.starts_with(second::REMOTE));
    assert_eq!(differences(&expected, &read(&cluster, &[second::MIGRATING]).await?), Vec::<String>::new());
    stop(&mut cluster).await
}

/// Writes the files of the newest format into `dir`, which must not exist.
async fn write(dir: &Path) -> Test {
    if dir.exists() {
        let advice = "a released directory never changes; delete it only if its format was never released";
        return Err(Failure::new(format!("{} exists: {advice}", dir.display())));
    }
    let (mut cluster, mut remote) = (node().await?, node().await?);
    start(&mut cluster).await?;
    start(&mut remote).await?;
    fill(&cluster).await?;
    let _front = second::begin_migration(&mut cluster, &remote).await?;
    let (_webhook, cursor) = third::begin_feeds(&mut cluster).await?;
    paired::begin(&mut cluster, &mut remote).await?;
    works(&mut cluster, &["bucket", "owner", BUCKETS[1], "ann"], "").await?;
    second::split(&cluster).await?;
    // As it comes back from the disk.
    stop(&mut cluster).await?;
    start(&mut cluster).await?;
    let expected = read(&cluster, &LATER_BUCKETS).await?;
    second::disconnect(&mut cluster, "old", &remote).await?;
    paired::disconnect(&mut cluster, &mut remote).await?;
    stop(&mut cluster).await?;
    stop(&mut remote).await?;
    second::check_files(&mut cluster)?;
    std::fs::create_dir(dir)?;
    std::fs::write(dir.join("expected.json"), serde_json::to_string_pretty(&expected)? + "\n")?;
    std::fs::write(dir.join(third::CURSOR), cursor)?;
    pack(&cluster, &["n1"], &dir.join("data.tar.gz"))?;
    pack(&remote, &["n1"], &dir.join("remote.tar.gz"))?;

    Box::pin(machine::write(cluster.binary(), &dir.join(machine::FOLDER))).await
}

/// The newest format of the program under test, with which its `--version` ends.
fn newest_format() -> Result<u32, Failure> {
    let printed = String::from_utf8(Command::new(binary::find()?).arg("--version").env_clear().output()?.stdout)?;
    let number = printed.split_whitespace().last().and_then(|word| word.trim_end_matches(')').parse().ok());
    number.ok_or_else(|| Failure::harness(&printed))
}

#[tokio::test]
async fn an_existing_directory_is_never_overwritten() -> Test {
    let dir = tempfile::tempdir()?;
    let refusal = write(dir.path()).await.unwrap_err().to_string();
    assert!(refusal.contains("a released directory never changes"), "{refusal}");
    assert_eq!(std::fs::read_dir(dir.path())?.count(), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make golden` runs it: it writes into the repository"]
async fn make() -> Test {
    write(&golden().join(newest_format()?.to_string())).await
}
