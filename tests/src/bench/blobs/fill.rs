//! Fills the data directory of a single node with blobs.
//!
//! Uploading a million objects takes long. So only some are uploaded, and the rest is applied to the index of the
//! stopped node, as if the node had since trimmed their entries from its log.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_replica::blob::format::FooterBuilder;
use holdfast_replica::index::command::{Command, CommandOutcome, Envelope};
use holdfast_replica::index::engine::{Engine, Lsm, LsmOptions};
use holdfast_replica::index::{CommittedEntry, Index};
use holdfast_replica::position::Position;
use holdfast_wire::id::{BlobId, GroupId, ObjectKey};
use holdfast_wire::object::NewBody;
use holdfast_wire::placement;
use holdfast_wire::request::{PutObject, Write};
use holdfast_wire::seam::{Clock, SystemClock};
use http::Method;
use md5::{Digest, Md5};

use super::traced::TracedNode;
use crate::bench::Measured;
use crate::bench::load::{Case, Kind};
use crate::bench::subject::Subject;
use crate::client::raw::{Call, Raw};
use crate::cluster::Options;
use crate::rng::Rng;

/// The bucket of a [`Subject`].
const BUCKET: &str = "bench";
/// The content of the objects that are not uploaded. Its length does not matter, because no routine work reads it.
const BODY: &[u8] = &[b'x'; 100];

/// A running node with `blobs` blobs whose background work has ended. A directory that an earlier run has filled in
/// the same way is used again.
pub async fn node(parent: &Path, blobs: u64, uploads: u64, options: &Options) -> Measured<TracedNode> {
    let dir = parent.join(format!("{blobs}-blobs-{uploads}-uploads-{}-shards", options.shards));
    let (data, filled) = (dir.join("data"), dir.join("filled"));
    std::fs::create_dir_all(&dir)?;
    let mut node = TracedNode::new(&data, dir.join("strace.txt"), options)?;
    if !filled.exists() {
        if data.exists() {
            std::fs::remove_dir_all(&data)?;
        }
        let began = Instant::now();
        node.start_untraced().await?;
        upload(&node, uploads).await?;
        node.stop().await?;
        let uploaded = began.elapsed();
        write_directly(&data, blobs - uploads)?;
        println!(
            "uploaded {uploads} blobs in {uploaded:.1?}, wrote {} in {:.1?}",
            blobs - uploads,
            began.elapsed() - uploaded
        );
        std::fs::write(filled, "")?;
    }
    // The first start after a fill or an upgrade has work to do that is not routine.
    let began = Instant::now();
    node.start_untraced().await?;
    node.settle(5).await?;
    println!("the node with {blobs} blobs came to rest in {:.0?}", began.elapsed());
    check(&node, blobs, blobs - uploads).await?;
    Ok(node)
}

async fn upload(node: &TracedNode, objects: u64) -> Measured<()> {
    let size = BODY.len() as u64;
    let subject = Subject::of(node.cluster(), size);
    subject.make_buckets().await?;
    let case = Case { kind: Kind::Create, size, clients: 0, objects, span: Duration::ZERO, operations: None };
    subject.fill(&case).await.map(drop)
}

fn key_of(number: u64) -> String {
    format!("d{}/written-{number:07}", number % 97)
}

fn write_directly(data: &Path, objects: u64) -> Measured<()> {
    let engine: Arc<dyn Engine> = Arc::new(Lsm::open(&data.join("index"), LsmOptions::default())?);
    let root = Index::open(engine.clone(), GroupId::ROOT)?;
    let bucket = root.bucket_named(&BUCKET.parse()?).ok_or("the bucket is not in the index")?;
    let map = root.layout().map;
    let shards = map.shards().map(|place| Index::open(engine.clone(), place.group)).collect::<Result<Vec<_>, _>>()?;
    let (mut rng, now_ms, etag) = (Rng::new(1), SystemClock.unix_millis(), hex::encode(Md5::digest(BODY)));
    for number in 0..objects {
        let key: ObjectKey = key_of(number).parse()?;
        let point = placement::hash(bucket.id, bucket.placement, &key);
        let shard = shards.iter().find(|shard| shard.covers(&[point])).ok_or("no shard has the key")?;
        let id = BlobId(u128::from(rng.next_u64()) << 64 | u128::from(number));
        write_file(&data.join("blobs"), shard.group(), id, now_ms)?;
        let put = PutObject {
            bucket: bucket.id,
            key,
            condition: Default::default(),
            owner: bucket.owner.clone(),
            attributes: Default::default(),
            etag: etag.clone(),
            checksum: None,
            body: NewBody::Blob { id, len: BODY.len() as u64 },
        };
        let entry = Envelope { request: None, now_ms, command: Command::Write(Write::Put(put)) }.encode();
        let last = shard.applied().position.ok_or("the shard has applied nothing")?;
        let (outcome, _) = shard.apply(Position { index: last.index + 1, ..last }, CommittedEntry::Command(&entry))?;
        if !matches!(outcome, CommandOutcome::Written(_)) {
            return Err(format!("shard {} did not store an object: {outcome}", shard.group()).into());
        }
    }
    Ok(root.persist()?)
}

/// The blob store would sync each file.
fn write_file(blobs: &Path, group: GroupId, id: BlobId, now_ms: u64) -> std::io::Result<()> {
    let mut footer = FooterBuilder::new(id);
    footer.update(BODY);
    let (name, bytes) = (id.to_string(), [BODY, footer.footer(group, now_ms).bytes()].concat());
    let dir = blobs.join(group.to_string()).join(&name[..2]);
    std::fs::write(dir.join(&name), &bytes).or_else(|_| {
        std::fs::create_dir_all(&dir)?;
        std::fs::write(dir.join(&name), &bytes)
    })
}

/// Makes sure that the node counts all objects, and serves a sample of the `written` ones.
async fn check(node: &TracedNode, objects: u64, written: u64) -> Measured<()> {
    let cluster = node.cluster();
    let counted = cluster.metric(0, "holdfast_bucket_objects").await?;
    if counted != Some(objects as f64) {
        return Err(format!("the node has {counted:?} objects instead of {objects}").into());
    }
    let mut raw = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(60));
    for number in (0..written).step_by(written.div_ceil(100).max(1) as usize) {
        let reply = raw.call(Call::object(Method::GET, BUCKET, &key_of(number))).await?;
        if reply.body != BODY {
            return Err(format!("cannot read {}: {} {}", key_of(number), reply.status, reply.text()).into());
        }
    }
    Ok(())
}
