//! The two layouts of the identities, the migration between them, and what a change costs.

use holdfast_wire::identity::{AccessKey, Identities, IdentityChange, IdentityUpdate, Role, User, UserGroup};
use holdfast_wire::transport::encode;

use super::command::RootCommand;
use super::support::*;
use super::*;
use crate::index::engine::in_redis::{self, RedisServer};
use crate::index::engine::{Lsm, LsmOptions};
use crate::index::identities::changed_rows;
use crate::index::transplant::Transplant;

struct Root {
    index: Index,
    log: Log,
}

impl Root {
    /// So many users, who have one key each and are in one group, as an older release stores them.
    fn released(engine: Arc<dyn Engine>, users: usize) -> Self {
        let mut root = Self { index: open(engine), log: Log::default() };
        let names = Vec::from_iter((0..users).map(|number| format!("user-{number:05}")));
        let role = Role { trust: "{}".to_owned(), policies: ["read".to_owned()].into(), session_max_s: 900 };
        let group = UserGroup { members: names.iter().cloned().collect(), policies: ["read".to_owned()].into() };
        let mut changes = vec![
            IdentityChange::Policy("read".to_owned(), Some("{}".to_owned())),
            IdentityChange::Role("app".to_owned(), Some(role)),
            IdentityChange::Group("all".to_owned(), Some(group)),
            IdentityChange::Group("empty".to_owned(), Some(UserGroup::default())),
        ];
        changes.extend(names.iter().flat_map(|name| [user(name, &[]), key_of(name)]));
        root.change(changes);
        root
    }

    fn change(&mut self, changes: Vec<IdentityChange>) {
        self.apply(RootCommand::ChangeIdentities { expect: self.index.identities().version, changes });
    }

    /// Returns the size of the log entry.
    fn edit(&mut self, changes: Vec<IdentityChange>) -> usize {
        let now = self.index.identities();
        let command = RootCommand::EditIdentities { expect: now.version, edits: now.shorten(changes) };
        let len = encode(&command).len();
        self.apply(command);
        len
    }

    fn apply(&mut self, command: RootCommand) {
        assert_eq!(self.log.apply(&self.index, 1, Command::Root(command)), CommandOutcome::Done);
    }

    /// The numbers of rows in the two tables, and the format version.
    fn layout(&self) -> (usize, usize, u8) {
        let all = rows(&self.index);
        let count = |table: Table| all.iter().filter(|(_, suffix, _)| suffix[0] == table as u8).count();
        (count(Table::Identities), count(Table::IdentityRows), self.index.reader().format().unwrap())
    }
}

fn open(engine: Arc<dyn Engine>) -> Index {
    Index::open(engine, GroupId::ROOT).unwrap()
}

fn user(name: &str, policies: &[&str]) -> IdentityChange {
    let policies = policies.iter().map(|name| name.to_string()).collect();
    IdentityChange::User(name.to_owned(), Some(User { enabled: true, policies }))
}

fn key_of(user: &str) -> IdentityChange {
    let key = AccessKey { user: user.to_owned(), sealed: vec![7; 69], enabled: true, expires_ms: None, created_ms: 1 };
    IdentityChange::Key(format!("AKIA-{user}"), Some(key))
}

fn add_member(now: &Identities, name: &str) -> IdentityChange {
    let mut group = now.groups["all"].clone();
    group.members.insert(name.to_owned());
    IdentityChange::Group("all".to_owned(), Some(group))
}

#[test]
fn the_record_becomes_rows_in_every_engine_and_they_survive_a_restart_a_snapshot_and_a_restore() {
    let (server, places) = (RedisServer::start(), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    let engines: [&dyn Fn(u64) -> Arc<dyn Engine>; 2] =
        [&|_| Arc::new(Lsm::open(places[0].path(), LsmOptions::default()).unwrap()), &|life| {
            Arc::new(in_redis::open(&server, places[1].path(), life).unwrap())
        }];
    for engine in engines {
        let mut root = Root::released(engine(1), 1200);
        root.change(vec![user("ann", &[])]);
        assert_eq!(root.layout(), (1, 0, 1), "members of older releases compute the same");
        let before = root.index.identities();
        root.edit(vec![user("bob", &[])]);
        let expected = Identities { version: root.log.index, ..before.change(vec![user("bob", &[])]).unwrap() };
        assert_eq!((root.layout(), &*root.index.identities()), ((0, 3 * 1200 + 7, 4), &expected));

        // Either command keeps the rows, and a removal takes along those that depend on it.
        root.change(vec![IdentityChange::User("user-00007".to_owned(), None), user("ann", &["read"])]);
        root.edit(vec![add_member(&root.index.identities(), "ann"), IdentityChange::Group("empty".to_owned(), None)]);
        assert_eq!(root.layout(), (0, 3 * 1199 + 7, 4));
        let expected = root.index.identities();
        let chunks: Vec<Bytes> = root.index.snapshot().chunks().map(Result::unwrap).collect();
        drop(root);
        assert_eq!(open(engine(2)).identities(), expected);

        let follower = Root::released(Arc::new(MemoryEngine::new()), 3).index;
        let mut installer = follower.install();
        chunks.iter().for_each(|chunk| installer.push(chunk.clone()).unwrap());
        installer.finish().unwrap();
        assert_eq!((follower.identities().stamp(), follower.identities_need_rows()), (expected.stamp(), true));

        let restored = open(Arc::new(MemoryEngine::new()));
        let mut transplant = Transplant::new(&restored);
        chunks.into_iter().for_each(|chunk| transplant.push(chunk, &mut |_| {}).unwrap());
        transplant.finish(100, |_| Bytes::new()).unwrap();
        assert_eq!(restored.identities(), expected);
    }
}

#[test]
fn a_power_cut_during_the_migration_leaves_one_whole_layout() {
    for (surviving, layout) in [(0, (1, 0, 1)), (1, (0, 3 * 1200 + 6, 4))] {
        let engine = MemoryEngine::with_power_cuts();
        let mut root = Root::released(Arc::new(engine.clone()), 1200);
        root.index.persist().unwrap();
        let synced = root.log.clone();
        root.edit(vec![user("ann", &[])]);
        let (applied, expected) = (root.index.applied(), root.index.identities());
        drop(root);
        assert_eq!(engine.cut_power(surviving), 1);
        let mut root = Root { index: open(Arc::new(engine)), log: synced };
        assert_eq!(root.layout(), layout);
        if surviving == 0 {
            root.edit(vec![user("ann", &[])]);
        }
        assert_eq!((root.index.applied(), root.index.identities()), (applied, expected));
    }
}

#[test]
fn a_change_among_10_000_users_writes_and_sends_as_much_as_among_1_200() {
    let costs = [1200, 10_000].map(|users| {
        let mut root = Root::released(Arc::new(MemoryEngine::new()), users);
        root.edit(vec![user("first", &[])]);
        let steps: [fn(&Identities) -> IdentityChange; 5] = [
            |_| user("ann", &[]),
            |_| key_of("ann"),
            |_| user("ann", &["read"]),
            |now| add_member(now, "ann"),
            |_| IdentityChange::User("ann".to_owned(), None),
        ];
        steps.map(|step| {
            let before = root.index.identities();
            let logged = root.edit(vec![step(&before)]);
            let after = root.index.identities();
            let update = root.index.identity_update(&after, before.stamp());
            let IdentityUpdate::Edits { edits, .. } = &update else { panic!("everything was sent") };
            let cost = (changed_rows(&before, &after).len(), logged, encode(edits).len());
            assert_eq!(before.updated(update).as_ref(), Some(&*after));
            cost
        })
    });
    assert_eq!(costs[0], costs[1]);
    assert_eq!(costs[1].map(|(rows, ..)| rows), [2, 2, 2, 3, 5]);
    assert!(costs[1].iter().all(|(_, logged, sent)| *logged < 128 && *sent < 128), "{costs:?}");
}

#[test]
fn a_copy_from_another_history_or_from_long_ago_is_replaced() {
    let [mut root, mut other] = [(); 2].map(|()| Root::released(Arc::new(MemoryEngine::new()), 1));
    root.change(vec![user("ann", &[])]);
    other.change(vec![user("bob", &[])]);
    let (own, foreign) = (root.index.identities().stamp(), other.index.identities().stamp());
    let is_whole = |root: &Root, copy| {
        matches!(root.index.identity_update(&root.index.identities(), copy), IdentityUpdate::Whole(_))
    };
    assert_eq!((own.version, is_whole(&root, own), is_whole(&root, foreign)), (foreign.version, false, true));
    for _ in 0..1024 {
        root.change(vec![user("ann", &[])]);
    }
    assert_eq!((is_whole(&root, own), is_whole(&root, foreign)), (false, true));
    root.change(vec![user("ann", &[])]);
    assert!(is_whole(&root, own));
}

#[test]
fn a_group_that_is_logged_whole_shares_its_members_with_the_previous_version() {
    let mut root = Root::released(Arc::new(MemoryEngine::new()), 3);
    let before = root.index.identities();
    root.change(vec![user("zoe", &[]), add_member(&before, "zoe")]);
    let after = root.index.identities();
    let members = before.groups["all"].members.iter().zip(&after.groups["all"].members);
    assert_eq!(members.filter(|(old, new)| std::ptr::eq(*old, *new)).count(), 3);
}

#[test]
fn rows_are_these_bytes() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let stored = Root::released(Arc::new(MemoryEngine::new()), 1).index.identities();
    let rows = changed_rows(&Identities::default(), &stored).into_iter();
    let found = Vec::from_iter(
        rows.map(|(suffix, row)| format!("{} {}", hex(&suffix[..6]), hex(&record::encode(&row.unwrap())))),
    );
    let key =
        format!("55061924dcbe 01060f414b49412d757365722d30303030300a757365722d303030303045{}010001", "07".repeat(69));
    assert_eq!(
        found,
        [
            "5500e3b0c442 010001",
            "5501f4c0111a 01010a757365722d30303030300100",
            "5504fb809f1d 010403617070027b7d0104726561648407",
            "55050b2e09e5 01050472656164027b7d",
            key.as_str(),
            "5502860fbb67 010203616c6c010472656164",
            "5503e6722931 010303616c6c0a757365722d3030303030",
            "5502019ca07e 010205656d70747900"
        ]
    );
}
