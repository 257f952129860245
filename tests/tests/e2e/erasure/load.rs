//! Objects whose content is known, and a load that checks every byte and tolerates no failed request.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join;
use holdfast_tests::body;
use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;
use holdfast_tests::rng::Rng;
use http::Method;

use super::Test;

const BUCKET: &str = "coded";
pub const BLOCK: usize = 64 << 10;
/// Lengths at, around and between the ends of blocks and stripes.
const LENGTHS: [usize; 5] = [BLOCK + 1, 200_000, 4 * BLOCK, 4 * BLOCK + 1, 6 * BLOCK - 1];
/// The least that S3 allows for a part that is not the last.
const PART: usize = 5 << 20;
/// The load's pause after each round.
const PAUSE: Duration = Duration::from_millis(150);
/// The load writes a large object once in this many rounds, which leaves time for the storage to settle.
const LARGE_EVERY: usize = 30;

pub fn client(cluster: &Cluster, at: usize) -> Raw {
    Raw::new(&cluster.gateways()[at], cluster.keys().clone(), Duration::from_secs(30))
}

async fn send(raw: &mut Raw, call: Call) -> Result<Reply, Failure> {
    let what = format!("{} {}", call.method, call.path);
    match raw.call(call).await {
        Ok(reply) if reply.status.is_success() => Ok(reply),
        Ok(reply) => Err(Failure::new(format!("{what}: {} {}", reply.status, reply.text()))),
        Err(error) => Err(Failure::new(format!("{what}: {error}"))),
    }
}

pub fn put(key: &str) -> Call {
    Call::object(Method::PUT, BUCKET, key)
}

/// The acknowledged large objects, by key.
#[derive(Default)]
pub struct KnownObjects(RefCell<Vec<(String, Bytes)>>);

impl KnownObjects {
    /// Creates the bucket, with objects of several lengths in all shards.
    pub async fn create(raw: &mut Raw) -> Result<Self, Failure> {
        send(raw, Call::bucket(Method::PUT, BUCKET)).await?;
        let objects = Self::default();
        for (number, len) in LENGTHS.into_iter().chain(LENGTHS).enumerate() {
            objects.add(raw, put(&format!("d{number}/old")), len).await?;
        }
        Ok(objects)
    }

    /// Sends the PUT `call` with a body of `len` bytes.
    pub async fn add(&self, raw: &mut Raw, call: Call, len: usize) -> Test {
        let key = call.path.trim_start_matches(&format!("/{BUCKET}/")).to_owned();
        let content = body::make(self.0.borrow().len() as u64, len);
        send(raw, call.body(content.clone())).await?;
        self.0.borrow_mut().push((key, content));
        Ok(())
    }

    pub async fn add_multipart(&self, raw: &mut Raw, key: &str) -> Test {
        let begun = send(raw, Call::object(Method::POST, BUCKET, key).query("uploads", "")).await?;
        let id = xml::text(&begun.text(), "UploadId").ok_or_else(|| Failure::new("no upload id"))?;
        let (content, mut parts) = (body::make(u64::MAX, PART + 300_000), String::new());
        for (number, part) in [(1, content.slice(..PART)), (2, content.slice(PART..))] {
            let reply = send(raw, put(key).query("partNumber", number).query("uploadId", &id).body(part)).await?;
            let etag = reply.header("etag").unwrap_or_default();
            parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        let list = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        send(raw, Call::object(Method::POST, BUCKET, key).query("uploadId", &id).body(list)).await?;
        self.0.borrow_mut().push((key.to_owned(), content));
        Ok(())
    }

    pub async fn add_copy(&self, raw: &mut Raw, from: &str, to: &str) -> Test {
        let content = self.0.borrow().iter().find(|(key, _)| key == from).expect("a known key").1.clone();
        send(raw, put(to).header("x-amz-copy-source", format!("{BUCKET}/{from}"))).await?;
        self.0.borrow_mut().push((to.to_owned(), content));
        Ok(())
    }

    /// Reads every object whole.
    pub async fn read_all(&self, raw: &mut Raw) -> Test {
        let objects = self.0.borrow().clone();
        for (key, content) in objects {
            let reply = send(raw, Call::object(Method::GET, BUCKET, &key)).await?;
            assert!(reply.body == content, "{key} has other bytes");
        }
        Ok(())
    }

    /// Reads ranges within a block, across the ends of blocks, stripes and parts, and at the end of each object.
    pub async fn read_ranges(&self, raw: &mut Raw) -> Test {
        let objects = self.0.borrow().clone();
        for (key, content) in objects {
            let firsts = [BLOCK - 50, BLOCK + 7, 2 * BLOCK - 50, PART - 50, content.len() - 1];
            for first in firsts.into_iter().filter(|first| *first < content.len()) {
                read_range(raw, &key, &content, first, 100).await?;
            }
        }
        Ok(())
    }

    /// Runs `story` while these clients take turns to read and write. The first failed request ends both.
    pub async fn under_load(&self, mut clients: Vec<Raw>, story: impl Future<Output = Test>) -> Test {
        let over = Cell::new(false);
        let story = async {
            story.await?;
            over.set(true);
            Ok(())
        };
        let load = async {
            let (mut rng, count) = (Rng::new(7), clients.len());
            for round in (1..).take_while(|_| !over.get()) {
                self.round(&mut clients[round % count], round, &mut rng).await?;
                tokio::time::sleep(PAUSE).await;
            }
            Ok(())
        };
        try_join(story, load).await.map(drop)
    }

    async fn round(&self, raw: &mut Raw, round: usize, rng: &mut Rng) -> Test {
        let count = self.0.borrow().len();
        let (key, content) = self.0.borrow()[rng.below(count as u64) as usize].clone();
        read_range(raw, &key, &content, rng.below(content.len() as u64) as usize, 3 * BLOCK).await?;
        let key = format!("d{}/new-{round}", round % 17);
        if round.is_multiple_of(LARGE_EVERY) {
            return self.add(raw, put(&key), 4 * BLOCK).await;
        }
        send(raw, put(&key).body(key.clone())).await?;
        assert_eq!(send(raw, Call::object(Method::GET, BUCKET, &key)).await?.text(), key);
        Ok(())
    }
}

/// Reads up to `len` bytes.
async fn read_range(raw: &mut Raw, key: &str, content: &[u8], first: usize, len: usize) -> Test {
    let last = (first + len).min(content.len()) - 1;
    let call = Call::object(Method::GET, BUCKET, key).header("range", format!("bytes={first}-{last}"));
    let reply = send(raw, call).await?;
    assert!(reply.body[..] == content[first..=last], "{key} has other bytes from {first} to {last}");
    Ok(())
}
