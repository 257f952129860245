//! Tests of the whole index, on both engines.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{BlobId, BucketId, BucketName, ClusterId, Epoch, UploadId};
use holdfast_wire::object::{NewBody, Object, Part, PieceSource, Upload};
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::Remotes;
use holdfast_wire::request::{ListFrom, ListObjects, ListVersions};
use holdfast_wire::split::Split;

use super::command::{Command, Envelope};
use super::engine::MemoryEngine;
use super::*;

mod agenda;
mod coding;
mod cost;
mod durability;
mod erasure;
mod expiry;
mod feed;
mod formats;
mod golden;
mod history;
mod hostile;
mod identities;
mod lifecycle;
mod listing;
mod locks;
mod maxima;
mod migration;
mod model;
mod objects;
mod pending;
mod pins;
mod quotas;
mod read_ahead;
mod repeats;
mod replication;
mod rewrap;
mod root;
mod split;
mod split_points;
mod support;
mod undelete;
mod versions;
mod writes;

use support::*;

#[test]
fn a_put_can_be_read() {
    let index = shard(Arc::new(MemoryEngine::new()));
    let mut log = Log::default();
    log.apply(&index, 5, Command::InstallBucket(bucket(1)));
    log.apply(&index, 7, put("a", inline("hello")));
    let object = index.object(BucketId(1), &key("a")).unwrap().unwrap();
    assert_eq!(object.summary.size, 5);
    assert_eq!(object.summary.modified_ms, 7);
    assert_eq!(index.usage(BucketId(1)), Usage { objects: 1, bytes: 5, ..Usage::default() });
    assert_eq!(bytes_of(&index, &object), "hello");
}
