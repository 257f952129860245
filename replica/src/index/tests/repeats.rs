//! Outcomes that are kept in memory after their eviction.

use holdfast_wire::id::RequestId;

use super::*;
use crate::index::requests::{KEEP, KEEP_MS};

#[test]
fn an_evicted_outcome_is_remembered_but_never_changes_what_is_applied() {
    let engine = Arc::new(MemoryEngine::new());
    let (mut restarted, mut restarted_log) = (shard(engine.clone()), Log::default());
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    let (client, gateway) = (RequestId::of_client(&[1; 32]), RequestId(0));
    let mut both = |restarted: &Index, request: Option<u128>, now_ms, command: Command| {
        let outcome = log.request(&index, request, now_ms, command.clone());
        assert_eq!(restarted_log.request(restarted, request, now_ms, command), outcome);
        outcome
    };
    both(&restarted, None, 0, Command::InstallBucket(bucket(1)));
    let first = both(&restarted, Some(client.0), 0, put("a", inline("x")));
    for request in 0..=KEEP as u128 {
        both(&restarted, Some(request), if request == 0 { 0 } else { KEEP_MS }, delete(&["b"]));
    }
    restarted = shard(engine);
    assert_eq!(index.remembered(client).unwrap(), Remembered::Outcome(Box::new(first.clone())));
    assert_eq!(index.remembered(gateway).unwrap(), Remembered::Nothing);
    assert_eq!(restarted.remembered(client).unwrap(), Remembered::Nothing);

    assert_ne!(both(&restarted, Some(client.0), KEEP_MS, put("a", inline("x"))), first);
    assert_eq!(index.applied().hash, restarted.applied().hash);
    assert!(index.has_expired_outcomes(evicted::KEEP_MS));
    index.expire_outcomes(evicted::KEEP_MS);
    assert!(!index.has_expired_outcomes(u64::MAX));
}
