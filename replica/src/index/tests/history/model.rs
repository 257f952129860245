//! Rewinds after random changes, compared with a list of all states. The list also holds for the halves of a split.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::history::HistoryResponse;
use holdfast_wire::id::{Epoch, GroupId, VersionId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{DeleteKey, RenameObject, Write};
use holdfast_wire::split::Split;
use proptest::prelude::*;

use super::{BUCKET, START_MS, Shard, WINDOW, plan, refusals, rewind, to};
use crate::index::Index;
use crate::index::command::Command;
use crate::index::engine::MemoryEngine;
use crate::index::tests::support::{
    self, Log, SHARD, blob, bytes_of, delete, forget, inline, key, list, put, undelete,
};
use crate::index::transplant::Transplant;

/// The content of every key.
type State = BTreeMap<String, String>;

#[derive(Clone, Debug)]
enum Step {
    Put {
        name: String,
        is_blob: bool,
    },
    Delete(String),
    /// Deletes the current version by its ID.
    DeleteVersion(String),
    Rename(String, String),
    Undelete(String),
    Versioning(Versioning),
    Finalize,
    /// Lets this many milliseconds pass, and purges what is due.
    Wait(u64),
    /// Rewinds to one of the earlier states.
    Rewind(usize),
}

fn steps() -> impl Strategy<Value = Vec<(Step, bool)>> {
    let name = || "[a-e]";
    let step = prop_oneof![
        8 => (name(), any::<bool>()).prop_map(|(name, is_blob)| Step::Put { name, is_blob }),
        3 => name().prop_map(Step::Delete),
        3 => name().prop_map(Step::DeleteVersion),
        2 => (name(), name()).prop_map(|(from, to)| Step::Rename(from, to)),
        2 => name().prop_map(Step::Undelete),
        1 => prop_oneof![Just(Versioning::Enabled), Just(Versioning::Suspended)].prop_map(Step::Versioning),
        2 => Just(Step::Finalize),
        2 => (0..6000u64).prop_map(Step::Wait),
        3 => (0..100usize).prop_map(Step::Rewind),
    ];
    // The flag says whether a step shares its millisecond with the previous one.
    proptest::collection::vec((step, any::<bool>()), 0..40)
}

fn state_of(index: &Index) -> State {
    let names = index.reader().list(&list("", None, 1000)).unwrap().objects.into_iter().map(|(name, _)| name);
    let content = |name: &str| bytes_of(index, &index.object(BUCKET, &key(name)).unwrap().unwrap());
    names.map(|name| (name.clone(), content(&name))).collect()
}

fn command(shard: &Shard, step: &Step) -> Command {
    let number = shard.log.index;
    match step {
        Step::Put { name, is_blob: true } => put(name, blob(number.into(), 1000)),
        Step::Put { name, is_blob: false } => put(name, inline(&number.to_string())),
        Step::Delete(name) => delete(&[name]),
        Step::DeleteVersion(name) => {
            let current = shard.index.object(BUCKET, &key(name)).unwrap();
            let version = Some(current.map_or(VersionId::Null, |object| object.summary.version()));
            let keys = vec![DeleteKey { key: key(name), version, condition: Default::default() }];
            Command::Write(Write::Delete { bucket: BUCKET, keys, bypass_governance: false })
        }
        Step::Rename(from, to) => Command::Write(Write::Rename(RenameObject {
            bucket: BUCKET,
            key: key(to),
            from_key: key(from),
            condition: Default::default(),
            from_condition: Default::default(),
        })),
        Step::Undelete(name) => undelete(name, None, true),
        Step::Versioning(_) | Step::Finalize | Step::Wait(_) | Step::Rewind(_) => forget(),
    }
}

/// Takes the steps. Returns the shard, and its state at the end of each millisecond in which it had a step.
fn follow(steps: &[(Step, bool)]) -> (Shard, BTreeMap<u64, State>) {
    let mut shard = Shard::new(Versioning::Off);
    let mut states = BTreeMap::from([(START_MS, State::new())]);
    for (step, is_simultaneous) in steps {
        shard.now_ms += u64::from(!is_simultaneous);
        shard.apply_now(command(&shard, step));
        match step {
            Step::Versioning(versioning) => drop(shard.install(|home| home.configuration.versioning = *versioning)),
            Step::Finalize => shard.finalize(),
            Step::Wait(ms) => {
                shard.now_ms += ms;
                shard.trim();
            }
            Step::Rewind(choice) => {
                let (&to_ms, state) = states.iter().nth(choice % states.len()).unwrap();
                if let Err(response) = plan(&shard.index, to(to_ms)) {
                    assert!(matches!(response, HistoryResponse::TooOld { .. }) && to_ms + WINDOW.ms() < shard.now_ms);
                    continue;
                }
                shard.rewind(to_ms);
                assert_eq!(&state_of(&shard.index), state, "at {to_ms}");
                assert_eq!(plan(&shard.index, to(to_ms)), Ok(Vec::new()), "a repetition finds nothing to do");
            }
            _ => {}
        }
        states.insert(shard.now_ms, state_of(&shard.index));
    }
    (shard, states)
}

/// One part of `whole`, as a restore builds it.
fn restored_part(whole: &Index, range: HashRange, first: bool) -> Index {
    let part = support::shard(Arc::new(MemoryEngine::new()));
    let mut transplant = Transplant::new(&part).with_range(&part, range, first);
    for chunk in whole.snapshot().chunks() {
        transplant.push(chunk.unwrap(), &mut |_| {}).unwrap();
    }
    transplant.finish(1 << 40, |_| Bytes::new()).unwrap();
    part
}

/// Rewinds each half, and returns their state together.
fn rewound(halves: [&Index; 2], to_ms: u64, now_ms: u64) -> State {
    let mut state = State::new();
    for half in halves {
        let mut log = Log { index: 1 << 41, ..Log::default() };
        let steps = plan(half, to(to_ms)).unwrap();
        assert_eq!(refusals(log.apply(half, now_ms + 1, rewind(steps, now_ms))), []);
        assert_eq!(half.reader().unsound().unwrap(), Vec::<String>::new());
        state.extend(state_of(half));
    }
    state
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_state_in_the_window_comes_back_also_after_a_split_or_a_restore(steps in steps(), choice in 0..100usize) {
        let (mut shard, mut states) = follow(&steps);
        states.retain(|time_ms, _| time_ms + WINDOW.ms() >= shard.now_ms);
        let (&to_ms, expected) = states.iter().nth(choice % states.len()).unwrap();
        let split = Split { parent: SHARD, child: GroupId(9), at: 1 << 63 };
        shard.apply_now(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });

        let (lower, upper) = HashRange::ALL.cut(split.at).unwrap();
        let parts = [restored_part(&shard.index, lower, true), restored_part(&shard.index, upper, false)];
        prop_assert_eq!(&rewound(parts.each_ref(), to_ms, shard.now_ms), expected);

        shard.apply_now(Command::PlanSplit(split));
        shard.apply_now(Command::Split { child: split.child, round: 1 });
        let child = shard.index.newborn().unwrap();
        prop_assert_eq!(&rewound([&shard.index, &child], to_ms, shard.now_ms), expected);
    }
}
