//! What requests and background work cost at the limits of S3, in rows and bytes. Each scenario runs at two sizes, and
//! each of its steps states how it may grow. `docs/results/limits.md` has the counts that the long tests print.

mod parts;
mod rules;
mod uploads;
mod versions;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::format::NEWEST;
use holdfast_wire::id::VersionId;
use holdfast_wire::lifecycle::{Lifecycle, Rule};
use holdfast_wire::object::Attributes;
use holdfast_wire::request::{Amend, Amendment, DeleteKey, GetObject, RangeSpec, Write, WriteOutcome};
use holdfast_wire::transport::encode;
use serde::Serialize;

use super::support::*;
use super::*;
use crate::index::command::Expired;
use crate::index::engine::counting::{CountingEngine, EngineCounts};

const BUCKET: BucketId = BucketId(1);
const DAY_MS: u64 = 1000;
/// The batches of the lifecycle worker.
const EXPIRE_BATCH_SIZE: u32 = 100;
const REINDEX_BATCH_SIZE: u32 = 500;

/// How many parts, versions, uploads or rules a scenario has, and how many entries a page of its listings has.
#[derive(Clone, Copy)]
struct Size {
    count: u32,
    page: u32,
}

/// How the cost of a step may follow the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    Constant,
    /// The rows and the response stay the same, but one record has an entry for each part or rule.
    OneRecord,
    /// The step concerns every part, version or upload.
    Linear,
}

struct Cost {
    step: &'static str,
    growth: Growth,
    counts: EngineCounts,
    /// The size of what a replica sends to the gateway, in bytes.
    response_bytes: usize,
}

/// A shard with one bucket.
struct Shard {
    engine: Arc<CountingEngine>,
    index: Index,
    log: Log,
    home: Bucket,
    now_ms: u64,
    costs: Vec<Cost>,
}

impl Shard {
    fn new(versioning: Versioning) -> Self {
        let engine = Arc::new(CountingEngine::default());
        let index = shard(engine.clone());
        let mut shard = Self { engine, index, log: Log::default(), home: bucket(1), now_ms: 1, costs: Vec::new() };

        shard.apply(Command::raising_to(NEWEST));
        shard.install(|home| home.configuration.versioning = versioning);
        shard
    }

    fn apply(&mut self, command: Command) -> CommandOutcome {
        self.log.apply(&self.index, self.now_ms, command)
    }

    /// Applies a write that must succeed.
    fn write(&mut self, command: Command) -> WriteOutcome {
        let CommandOutcome::Written(mut outcome) = self.apply(command) else { panic!("not a write") };
        assert_eq!(outcome.refusals_mut().next(), None);
        outcome
    }

    fn install(&mut self, change: impl FnOnce(&mut Bucket)) {
        change(&mut self.home);
        self.home.revision += 1;
        self.apply(Command::InstallBucket(self.home.clone()));
    }

    fn set_rules(&mut self, rules: Vec<Rule>) {
        let lifecycle = Lifecycle { rules, day_ms: DAY_MS, size_varies: false };
        self.install(|home| home.configuration.lifecycle = Some(lifecycle));
    }

    fn reindex(&mut self) {
        while self.index.reader().indexing(BUCKET).unwrap() {
            self.apply(Command::ReindexSeveral { buckets: vec![BUCKET], limit: REINDEX_BATCH_SIZE });
        }
    }

    /// Lets ten days pass and expires what is due, as the worker does. Returns the number of entries that have expired.
    fn expire(&mut self) -> u32 {
        self.now_ms += 10 * DAY_MS;
        let mut count = 0;
        while let limit @ 1.. = self.index.reader().expiry_batch(self.now_ms, EXPIRE_BATCH_SIZE).unwrap() {
            let CommandOutcome::Expired(expired) = self.apply(Command::Expire { limit }) else { panic!("paused") };
            let Expired { objects, versions, markers, uploads, .. } = expired;
            count += objects + versions + markers + uploads;
        }
        count
    }

    /// What the background workers ask a shard in which nothing is due.
    fn look_for_work(&self) {
        let reader = self.index.reader();
        assert_eq!(reader.uncleared().unwrap(), None);
        assert!(!reader.has_expired_marks(self.now_ms).unwrap());
        assert!(reader.unindexed(BucketId(0), 1).unwrap().is_empty());
        assert_eq!(reader.expiry_batch(self.now_ms, EXPIRE_BATCH_SIZE).unwrap(), 0);
        assert_eq!(reader.forget_batch(0, 1).unwrap(), None);
        assert!(!reader.is_collectable(0).unwrap());
    }

    fn find(&self, name: &str, version: Option<VersionId>) -> Option<Object> {
        let (range, condition) = (RangeSpec::All, Default::default());
        let get = GetObject { bucket: BUCKET, key: key(name), head: true, range, condition, version, seq: None };
        self.index.reader().find(&get).unwrap().ok()
    }

    /// Records the cost of a step, which returns its response.
    fn measure<T: Serialize>(&mut self, step: &'static str, growth: Growth, run: impl FnOnce(&mut Self) -> T) -> T {
        self.engine.take_counts();
        let response = run(self);

        let counts = self.engine.take_counts();
        self.costs.push(Cost { step, growth, counts, response_bytes: encode(&response).len() });
        response
    }

    fn measure_write(&mut self, step: &'static str, growth: Growth, command: Command) -> WriteOutcome {
        self.measure(step, growth, |shard| shard.write(command))
    }

    fn counts_of(&self, step: &str) -> EngineCounts {
        self.costs.iter().find(|cost| cost.step == step).expect(step).counts
    }
}

fn delete_versions(name: &str, versions: impl IntoIterator<Item = VersionId>) -> Command {
    let delete = |version| DeleteKey { key: key(name), version: Some(version), condition: Default::default() };
    let keys = versions.into_iter().map(delete).collect();
    Command::Write(Write::Delete { bucket: BUCKET, keys, bypass_governance: false })
}

fn set_tags(name: &str, tags: Vec<(String, String)>) -> Command {
    Command::Write(Write::Amend(Amend { bucket: BUCKET, key: key(name), version: None, change: Amendment::Tags(tags) }))
}

fn longest_tags() -> Vec<(String, String)> {
    (0..10).map(|number| (format!("{number:k<128}"), "v".repeat(256))).collect()
}

fn longest_attributes() -> Attributes {
    Attributes { metadata: vec![("m".to_owned(), "v".repeat(2047))], tags: longest_tags(), ..Attributes::default() }
}

/// Runs a scenario with both counts, prints the costs of the larger one, and fails if a step grows faster than it may.
fn compare(scenario: fn(Size) -> Shard, [small, large]: [u32; 2], page: u32) {
    let [before, after] = [small, large].map(|count| scenario(Size { count, page }).costs);
    let ratio = large.div_ceil(small) as usize;

    let mut excessive = Vec::new();
    for (before, after) in before.iter().zip(&after) {
        let EngineCounts { rows_read, bytes_read, rows_written, bytes_written } = after.counts;
        let Cost { step, response_bytes, .. } = *after;
        println!("| {step} | {rows_read} | {bytes_read} | {rows_written} | {bytes_written} | {response_bytes} |");

        let (row_factor, byte_factor) = match after.growth {
            Growth::Constant => (1, 1),
            Growth::OneRecord => (1, ratio),
            Growth::Linear => (ratio, ratio),
        };
        // Larger numbers take more bytes, and a scan may read ahead.
        let exceeds = |small: usize, large: usize, factor: usize| large > small * factor * 5 / 4 + 2;
        if exceeds(before.counts.rows_read, rows_read, row_factor)
            || exceeds(before.counts.rows_written, rows_written, row_factor)
            || exceeds(before.counts.bytes_read, bytes_read, byte_factor)
            || exceeds(before.counts.bytes_written, bytes_written, byte_factor)
            || exceeds(before.response_bytes, response_bytes, row_factor)
        {
            excessive.push(format!("{step}: {:?}, then {:?}", before.counts, after.counts));
        }
    }
    assert!(excessive.is_empty(), "from {small} to {large}, these grow too fast:\n{}", excessive.join("\n"));
}

#[test]
fn the_longest_key_metadata_and_tags_are_stored_a_few_times_and_only_the_key_is_listed() {
    let mut shard = Shard::new(Versioning::Enabled);
    let name = "k".repeat(1024);
    let put = || {
        let put = put_object(&name, inline("body"));
        Command::Write(Write::Put(holdfast_wire::request::PutObject { attributes: longest_attributes(), ..put }))
    };
    let request_bytes = encode(&put()).len();

    shard.measure_write("PutObject", Growth::Constant, put());
    shard.measure_write("PutObject over it", Growth::Constant, put());
    shard.measure("HeadObject", Growth::Constant, |shard| shard.find(&name, None).unwrap());
    shard.measure_write("PutObjectTagging", Growth::Constant, set_tags(&name, longest_tags()));
    let page =
        shard.measure("ListObjects", Growth::Constant, |shard| shard.index.reader().list(&list("", None, 1)).unwrap());
    shard.measure_write("DeleteObject", Growth::Constant, delete(&[&name]));

    for Cost { step, counts, response_bytes, .. } in &shard.costs {
        let EngineCounts { rows_read, bytes_read, rows_written, bytes_written } = *counts;
        println!("| {step} | {rows_read} | {bytes_read} | {rows_written} | {bytes_written} | {response_bytes} |");
        assert!(bytes_read.max(bytes_written) < 3 * request_bytes, "{step}: {counts:?}");
    }
    assert!(encode(&page).len() < name.len() + 100);
}
