//! Clients that overwrite their keys during faults, and the check that their events have arrived in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_tests::client::raw::Raw;
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::wait;
use holdfast_tests::webhook::{ARRIVES_WITHIN, Record};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::put;
use crate::remote::{Test, must};

const WRITERS: usize = 3;
/// Each key is in a directory of its own, so that the keys are spread over the shards.
const KEYS_PER_WRITER: usize = 12;
/// The interval between a client's writes.
const PACE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(15);

/// The running clients. The body of a key's Nth write has N bytes, so an event's size identifies its write.
pub struct Load {
    history: Arc<Mutex<History>>,
    writers: JoinSet<()>,
}

/// The writes so far.
#[derive(Debug, Default)]
pub struct History {
    /// For each write of each key, whether it was acknowledged. Any other write may or may not have happened.
    writes: BTreeMap<String, Vec<bool>>,
    stopped: bool,
}

impl Load {
    pub fn start(cluster: &Cluster, bucket: &'static str) -> Self {
        let (history, mut writers) = (Arc::<Mutex<History>>::default(), JoinSet::new());
        for number in 0..WRITERS {
            writers.spawn(write(number, cluster.gateways(), cluster.keys().clone(), bucket, Arc::clone(&history)));
        }
        Self { history, writers }
    }

    /// Waits for as many further acknowledged writes as there are keys.
    pub async fn goes_on(&self) -> Test {
        let wanted = self.history.lock().acknowledged() + WRITERS * KEYS_PER_WRITER;
        let probe = async || match self.history.lock().acknowledged() {
            count if count >= wanted => Ok(()),
            count => Err(format!("{count} of {wanted}")),
        };
        Ok(wait::until("further writes", ARRIVES_WITHIN, probe).await?)
    }

    pub async fn stop(self) -> History {
        self.history.lock().stopped = true;
        self.writers.join_all().await;
        std::mem::take(&mut *self.history.lock())
    }
}

async fn write(writer: usize, gateways: Vec<String>, keys: Keys, bucket: &str, history: Arc<Mutex<History>>) {
    let mut gateways = gateways.iter().cycle().skip(writer);
    let mut raw = Raw::new(gateways.next().expect("a gateway"), keys, TIMEOUT);
    let mut round = 0;
    while !history.lock().stopped {
        let key = format!("w{writer}-{}/k", round % KEYS_PER_WRITER);
        let reply = raw.call(put(bucket, &key).body(vec![7; round / KEYS_PER_WRITER + 1])).await;
        let acknowledged = reply.is_ok_and(|reply| reply.status.is_success());
        history.lock().writes.entry(key).or_default().push(acknowledged);
        if !acknowledged {
            raw.turn_to(gateways.next().expect("a gateway"));
        }
        round += 1;
        tokio::time::sleep(PACE).await;
    }
}

impl History {
    pub fn acknowledged(&self) -> usize {
        self.writes.values().flatten().filter(|&&acknowledged| acknowledged).count()
    }

    /// Checks that `changes` has each acknowledged write exactly once and in order, and nothing that was not written.
    pub fn check(&self, changes: &[Record]) -> Test {
        let mut by_key = BTreeMap::<String, Vec<(&str, usize)>>::new();
        for record in changes {
            let size = record.0["s3"]["object"]["size"].as_u64().unwrap_or(0) as usize;
            by_key.entry(record.key()).or_default().push((record.sequencer(), size));
        }
        must(by_key.keys().all(|key| self.writes.contains_key(key)), format!("unknown keys: {:?}", by_key.keys()))?;
        for (key, writes) in &self.writes {
            let events = by_key.remove(key).unwrap_or_default();
            let sizes: Vec<usize> = events.iter().map(|&(_, size)| size).collect();
            must(events.is_sorted_by(|a, b| a.0 < b.0), format!("{key}: sequencers do not rise: {events:?}"))?;
            let written: BTreeSet<_> = sizes.iter().filter(|size| (1..=writes.len()).contains(size)).collect();
            must(written.len() == sizes.len(), format!("{key}: a write is repeated or invented: {events:?}"))?;
            let is_acknowledged = |size: &usize| writes[size - 1];
            let arrived: Vec<_> = sizes.into_iter().filter(is_acknowledged).collect();
            let expected: Vec<_> = (1..=writes.len()).filter(is_acknowledged).collect();
            must(arrived == expected, format!("{key}: wrote {expected:?}, but got {arrived:?}"))?;
        }
        Ok(())
    }
}

#[test]
fn the_check_finds_lost_reordered_repeated_and_invented_events() {
    let history = History { writes: [("k".to_owned(), vec![true, false, true])].into(), stopped: true };
    let passes = |events: &[(&str, u64)]| {
        let object = |&(sequencer, size)| serde_json::json!({ "key": "k", "sequencer": sequencer, "size": size });
        let records = events.iter().map(|event| Record(serde_json::json!({ "s3": { "object": object(event) } })));
        history.check(&records.collect::<Vec<_>>()).is_ok()
    };
    assert!(passes(&[("a", 1), ("c", 3)]) && passes(&[("a", 1), ("b", 3), ("c", 2)]));
    assert!(!passes(&[]) && !passes(&[("a", 1), ("b", 2)]));
    assert!(!passes(&[("c", 3), ("a", 1)]) && !passes(&[("a", 3), ("c", 1)]) && !passes(&[("c", 1), ("a", 3)]));
    assert!(!passes(&[("a", 1), ("b", 2), ("c", 2), ("d", 3)]) && !passes(&[("a", 1), ("c", 3), ("d", 4)]));
}
