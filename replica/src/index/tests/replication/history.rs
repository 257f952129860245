//! A primary's shard tells the versions that it has written from those that a rollback has lost.

use holdfast_wire::condition::ReadCondition;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::object::Summary;
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::request::{RenameObject, Write};

use super::{BUCKET, Side};
use crate::index::command::Command;
use crate::index::tests::support::key;

impl Side {
    fn put_at(&mut self, now_ms: u64, name: &str) -> Summary {
        self.now_ms = now_ms;
        self.put(name, "x");
        self.summary(name)
    }

    fn summary(&self, name: &str) -> Summary {
        self.index.object(BUCKET, &key(name)).unwrap().unwrap().summary
    }

    fn contradicts(&self, version: &Summary) -> bool {
        self.index.reader().history(BUCKET).unwrap().unwrap().contradicts(version, Era(0))
    }
}

#[test]
fn new_writes_and_renames_do_not_hide_a_lost_version() {
    let [mut before, mut after] = [(); 2].map(|()| Side::new(SiteRole::Primary, Versioning::Off));
    let old = before.put_at(2000, "old");
    assert_eq!(after.put_at(2000, "old"), old);
    let lost = before.put_at(2001, "lost");
    assert!(after.contradicts(&lost), "the shard has not reached its position");

    after.now_ms = 3000;
    after.apply(Command::Resume);
    let new = after.put_at(3000, "new");
    assert!(new.seq > lost.seq);
    let (condition, from_condition) = (ReadCondition::default(), ReadCondition::default());
    let rename = RenameObject { bucket: BUCKET, key: key("renamed"), condition, from_key: key("old"), from_condition };
    after.write(Command::Write(Write::Rename(rename))).unwrap();
    let renamed = after.summary("renamed");
    assert!(renamed.seq > new.seq && renamed.modified_ms == old.modified_ms);
    after.now_ms = 4000;
    after.apply(Command::Resume);
    assert_eq!([&old, &new, &renamed, &lost].map(|version| after.contradicts(version)), [false, false, false, true]);
}

#[test]
fn a_clock_that_was_ahead_does_not_deny_later_versions() {
    let mut side = Side::new(SiteRole::Primary, Versioning::Off);
    side.now_ms = 9000;
    side.apply(Command::Resume);
    let ahead = side.put_at(9000, "ahead");
    side.now_ms = 3000;
    side.apply(Command::Resume);
    let corrected = side.put_at(3000, "corrected");
    let lost = Summary { modified_ms: 2999, ..corrected.clone() };
    assert_eq!([&ahead, &corrected, &lost].map(|version| side.contradicts(version)), [false, false, true]);
}

#[test]
fn a_fenced_bucket_forgets_its_resumptions() {
    let mut side = Side::new(SiteRole::Primary, Versioning::Off);
    side.now_ms = 3000;
    side.apply(Command::Resume);
    let lost = Summary { modified_ms: 2999, ..side.put_at(3000, "new") };
    assert!(side.contradicts(&lost));
    side.relink(|link| link.role = SiteRole::Fenced);
    assert!(!side.contradicts(&lost));
}
