//! The conformance suite, which runs against every engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use super::in_redis::RedisServer;
use super::*;

fn put(space: KeySpace, key: &str, value: &str) -> Mutation {
    Mutation::Put(space, key.as_bytes().to_vec(), Bytes::copy_from_slice(value.as_bytes()))
}

fn remove(space: KeySpace, key: &str) -> Mutation {
    Mutation::Remove(space, key.as_bytes().to_vec())
}

fn get(view: &dyn EngineView, space: KeySpace, key: &str) -> Option<String> {
    view.get(space, key.as_bytes()).unwrap().map(|value| String::from_utf8(value.to_vec()).unwrap())
}

fn keys(view: &dyn EngineView, space: KeySpace, from: &str, to: &str) -> Vec<String> {
    view.range(space, from.as_bytes(), to.as_bytes())
        .map(|row| String::from_utf8(row.unwrap().0.to_vec()).unwrap())
        .collect()
}

fn spaces_are_apart(engine: &dyn Engine) {
    engine
        .write(vec![put(KeySpace::Records, "a", "record"), put(KeySpace::Bodies, "a", "body")], Durability::Buffered)
        .unwrap();
    engine.write(vec![remove(KeySpace::Records, "a"), remove(KeySpace::Records, "never")], Durability::Synced).unwrap();
    assert_eq!(get(engine, KeySpace::Records, "a"), None);
    assert_eq!(get(engine, KeySpace::Bodies, "a").as_deref(), Some("body"));
    engine.write(vec![], Durability::Synced).unwrap();
    engine.write(vec![], Durability::Buffered).unwrap();
}

fn ranges_are_half_open_and_ordered(engine: &dyn Engine) {
    let rows = ["b", "a", "ab", "a\u{0}", "ä", "c"].map(|key| put(KeySpace::Records, key, "x"));
    engine.write(rows.to_vec(), Durability::Buffered).unwrap();
    assert_eq!(keys(engine, KeySpace::Records, "", ""), ["a", "a\0", "ab", "b", "c", "ä"]);
    assert_eq!(keys(engine, KeySpace::Records, "a\0", "c"), ["a\0", "ab", "b"]);
    assert_eq!(keys(engine, KeySpace::Records, "d", ""), ["ä"]);
    assert!(keys(engine, KeySpace::Records, "b", "b").is_empty());
    assert!(keys(engine, KeySpace::Records, "c", "a").is_empty());
}

fn a_snapshot_stays_as_it_is(engine: &dyn Engine) {
    engine
        .write(vec![put(KeySpace::Records, "a", "1"), put(KeySpace::Bodies, "b", "1")], Durability::Buffered)
        .unwrap();
    let first = engine.snapshot();
    engine
        .write(
            vec![put(KeySpace::Records, "a", "2"), put(KeySpace::Records, "c", "2"), remove(KeySpace::Bodies, "b")],
            Durability::Buffered,
        )
        .unwrap();
    let second = engine.snapshot();
    let all = KeySpace::ALL
        .into_iter()
        .flat_map(|space| engine.range(space, b"", b"").map(move |row| Mutation::Remove(space, row.unwrap().0.into())));
    engine.write(all.collect(), Durability::Buffered).unwrap();
    assert_eq!(get(&*first, KeySpace::Records, "a").as_deref(), Some("1"));
    assert_eq!(get(&*first, KeySpace::Bodies, "b").as_deref(), Some("1"));
    assert_eq!(keys(&*first, KeySpace::Records, "", ""), ["a"]);
    assert_eq!(get(&*second, KeySpace::Records, "a").as_deref(), Some("2"));
    assert_eq!(get(&*second, KeySpace::Bodies, "b"), None);
    drop(first);
    assert_eq!(keys(&*second, KeySpace::Records, "", ""), ["a", "c"]);
    assert!(keys(engine, KeySpace::Records, "", "").is_empty());
}

fn a_range_shows_one_moment(engine: &dyn Engine) {
    let batch = (0..500).map(|i| put(KeySpace::Records, &format!("{i:03}"), "old")).collect();
    engine.write(batch, Durability::Buffered).unwrap();
    let mut rows = engine.range(KeySpace::Records, b"", b"");
    rows.next().unwrap().unwrap();
    let batch = (0..500).map(|i| put(KeySpace::Records, &format!("{i:03}"), "new")).collect();
    engine.write(batch, Durability::Buffered).unwrap();
    engine.write(vec![put(KeySpace::Records, "999", "new")], Durability::Buffered).unwrap();
    let rest: Vec<_> = rows.map(Result::unwrap).collect();
    assert_eq!(rest.len(), 499);
    assert!(rest.iter().all(|(_, value)| value == "old"));
}

fn a_seek_finds_the_first_record_of_its_view(engine: &dyn Engine) {
    let mut views = Vec::new();
    let steps = [
        (put(KeySpace::Records, "m", "1"), Some(("m", "1"))),
        (put(KeySpace::Records, "m", "2"), Some(("m", "2"))),
        (put(KeySpace::Bodies, "c", "3"), Some(("m", "2"))),
        (put(KeySpace::Records, "c", "4"), Some(("c", "4"))),
        (remove(KeySpace::Records, "c"), Some(("m", "2"))),
        (remove(KeySpace::Records, "m"), None),
        (put(KeySpace::Records, "x", "5"), None),
    ];
    for (mutation, expected) in steps {
        engine.write(vec![mutation], Durability::Buffered).unwrap();
        views.push((engine.snapshot(), expected.map(|(key, value)| (Bytes::from(key), Bytes::from(value)))));
        for (view, expected) in views.iter().chain(&views) {
            let found = match view.seek(b"c", b"x") {
                SeekResult::First(key, value) => Some((key, value)),
                SeekResult::Rows(mut rows) => rows.next().map(Result::unwrap),
            };
            assert_eq!(found, *expected);
        }
    }
}

fn large_values_come_back(engine: &dyn Engine) {
    for len in [0, 1, 511, 512, 4096, 65536, 1 << 20] {
        let value: Bytes = (0..len).map(|i| (i * 7 + len) as u8).collect::<Vec<_>>().into();
        let key = format!("{len}").into_bytes();
        for space in KeySpace::ALL {
            engine.write(vec![Mutation::Put(space, key.clone(), value.clone())], Durability::Buffered).unwrap();
            assert_eq!(engine.get(space, &key).unwrap().as_ref(), Some(&value));
        }
    }
}

fn run(make: &dyn Fn() -> Box<dyn Engine>) {
    let suite: [fn(&dyn Engine); 6] = [
        spaces_are_apart,
        ranges_are_half_open_and_ordered,
        a_snapshot_stays_as_it_is,
        a_range_shows_one_moment,
        a_seek_finds_the_first_record_of_its_view,
        large_values_come_back,
    ];
    for case in suite {
        case(&*make());
    }
}

/// An LSM engine with its temporary directory.
struct OnDisk(Lsm, #[expect(dead_code, reason = "removed when dropped")] tempfile::TempDir);

impl EngineView for OnDisk {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(space, key)
    }
    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        self.0.range(space, from, to)
    }
}

impl Engine for OnDisk {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        self.0.write(batch, durability)
    }
    fn snapshot(&self) -> Arc<dyn EngineView> {
        self.0.snapshot()
    }
    fn stats(&self) -> EngineStats {
        self.0.stats()
    }
    fn stored(&self) -> Vec<EngineFile> {
        self.0.stored()
    }
}

fn on_disk() -> OnDisk {
    let directory = tempfile::tempdir().unwrap();
    OnDisk(Lsm::open(directory.path(), LsmOptions::default()).unwrap(), directory)
}

/// A Redis engine with its temporary directory.
struct InRedis(RedisEngine, #[expect(dead_code, reason = "removed when dropped")] tempfile::TempDir);

impl EngineView for InRedis {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(space, key)
    }
    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        self.0.range(space, from, to)
    }
}

impl Engine for InRedis {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        self.0.write(batch, durability)
    }
    fn snapshot(&self) -> Arc<dyn EngineView> {
        self.0.snapshot()
    }
    fn stats(&self) -> EngineStats {
        self.0.stats()
    }
    fn stored(&self) -> Vec<EngineFile> {
        self.0.stored()
    }
}

/// Each new data directory takes over the sorted set from the previous one.
fn on_redis(server: &RedisServer) -> InRedis {
    let directory = tempfile::tempdir().unwrap();
    InRedis(in_redis::open(server, directory.path(), 1).unwrap(), directory)
}

#[test]
fn memory_conforms() {
    run(&|| Box::new(MemoryEngine::new()));
    run(&|| Box::new(MemoryEngine::with_power_cuts()));
}

#[test]
fn lsm_conforms() {
    run(&|| Box::new(on_disk()));
}

#[test]
fn redis_conforms() {
    let server = RedisServer::start();
    run(&|| Box::new(on_redis(&server)));
}

#[test]
fn lsm_finds_everything_again_in_the_same_process() {
    let directory = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
        assert_eq!(keys(&engine, KeySpace::Records, "", "").len(), round);
        assert!(Lsm::open(directory.path(), LsmOptions::default()).is_err(), "one engine at a time");
        let batch =
            vec![put(KeySpace::Records, &format!("{round}"), "x"), put(KeySpace::Bodies, &format!("{round}"), "y")];
        engine.write(batch, Durability::Buffered).unwrap();
    }
}

#[test]
fn a_power_cut_leaves_a_prefix_that_holds_what_was_synced() {
    for surviving in 0..4 {
        let engine = MemoryEngine::with_power_cuts();
        engine.write(vec![put(KeySpace::Records, "a", "1")], Durability::Synced).unwrap();
        engine
            .write(vec![put(KeySpace::Records, "a", "2"), put(KeySpace::Bodies, "b", "2")], Durability::Buffered)
            .unwrap();
        engine.write(vec![remove(KeySpace::Records, "a")], Durability::Buffered).unwrap();
        assert_eq!(engine.cut_power(surviving), 2);
        let expected = [(Some("1"), None), (Some("2"), Some("2")), (None, Some("2"))][surviving.min(2) as usize];
        assert_eq!(get(&engine, KeySpace::Records, "a").as_deref(), expected.0);
        assert_eq!(get(&engine, KeySpace::Bodies, "b").as_deref(), expected.1);
        assert_eq!(engine.cut_power(0), 0, "what survived one cut survives the next");
    }
}

#[derive(Clone, Debug)]
enum ModelStep {
    Write(Vec<(bool, u8, Option<u8>)>),
    Freeze,
    Thaw,
}

fn steps() -> impl Strategy<Value = Vec<ModelStep>> {
    let write =
        proptest::collection::vec((any::<bool>(), 0..12u8, any::<Option<u8>>()), 0..6).prop_map(ModelStep::Write);
    proptest::collection::vec(prop_oneof![4 => write, 1 => Just(ModelStep::Freeze), 1 => Just(ModelStep::Thaw)], 1..40)
}

type Model = [BTreeMap<Vec<u8>, Bytes>; 2];

fn assert_same(view: &dyn EngineView, model: &Model) {
    for space in KeySpace::ALL {
        let rows: Vec<_> = view.range(space, b"", b"").map(|row| row.unwrap()).map(|(k, v)| (k.to_vec(), v)).collect();
        assert_eq!(rows, model[space as usize].clone().into_iter().collect::<Vec<_>>());
        for key in 0..12u8 {
            assert_eq!(view.get(space, &[key]).unwrap(), model[space as usize].get(&vec![key]).cloned());
        }
    }
}

fn check(engine: &dyn Engine, steps: Vec<ModelStep>) {
    let mut model = Model::default();
    let mut frozen: Vec<(Arc<dyn EngineView>, Model)> = Vec::new();
    for step in steps {
        match step {
            ModelStep::Write(changes) => {
                let mut batch = Vec::new();
                for (bodies, key, value) in changes {
                    let space = if bodies { KeySpace::Bodies } else { KeySpace::Records };
                    // It is unspecified which of two changes to the same key in one batch wins.
                    let known = |m: &Mutation| match m {
                        Mutation::Put(s, k, _) | Mutation::Remove(s, k) => *s == space && k[..] == [key],
                    };
                    if batch.iter().any(known) {
                        continue;
                    }
                    match value {
                        Some(value) => {
                            let value = Bytes::from(vec![value; usize::from(value) * 8]);
                            model[space as usize].insert(vec![key], value.clone());
                            batch.push(Mutation::Put(space, vec![key], value));
                        }
                        None => {
                            model[space as usize].remove(&vec![key]);
                            batch.push(Mutation::Remove(space, vec![key]));
                        }
                    }
                }
                engine.write(batch, Durability::Buffered).unwrap();
            }
            ModelStep::Freeze => frozen.push((engine.snapshot(), model.clone())),
            ModelStep::Thaw => {
                if !frozen.is_empty() {
                    frozen.remove(0);
                }
            }
        }
    }
    assert_same(engine, &model);
    for (view, model) in &frozen {
        assert_same(&**view, model);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn memory_behaves_as_a_map_with_frozen_views(steps in steps()) {
        check(&MemoryEngine::new(), steps.clone());
        check(&MemoryEngine::with_power_cuts(), steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn lsm_behaves_as_a_map_with_frozen_views(steps in steps()) {
        check(&on_disk(), steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn redis_behaves_as_a_map_with_frozen_views(steps in steps()) {
        thread_local! {
            static SERVER: RedisServer = RedisServer::start();
        }
        SERVER.with(|server| check(&on_redis(server), steps));
    }
}

#[test]
fn behind_is_the_end_of_a_prefix() {
    assert_eq!(behind(b"a"), b"b");
    assert_eq!(behind(&[1, 0xff, 0xff]), [2]);
    assert!(behind(&[0xff]).is_empty());
    assert!(behind(b"").is_empty());
}
