//! A shard takes the role of all members from one row, and behaves as if their records had been written.

use std::sync::Arc;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::{Epoch, GroupId};
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Rule};
use holdfast_wire::object::Summary;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{Era, READER, ReplicationLink, SiteRole};
use holdfast_wire::site::{SiteMember, SiteTerm, TermHandover, TermPromotion};
use holdfast_wire::split::Split;

use super::{BUCKET, EAST, Side};
use crate::index::Index;
use crate::index::command::{Command, FeedCommand};
use crate::index::engine::MemoryEngine;
use crate::index::tests::support::{SHARD, inline, key, put, shard};

impl Side {
    fn member(role: SiteRole) -> Self {
        let mut side = Self::new(role, Versioning::Off);
        side.install(|home| {
            home.configuration.relations.site = Some(SiteMember { origin: EAST, offset: 0, detached: false });
            ReplicationLink::set_reader(home, role.sends().then(Default::default));
        });
        side
    }

    /// Installs the next term. The shard's copy of the bucket stays as it is.
    fn switch_to(&mut self, role: SiteRole) {
        let before = self.index.site_term();
        let count = before.count + 1;
        let mut term = SiteTerm { count, role, ..before };
        if role != SiteRole::Demoting {
            term.handover = TermHandover { index: count, ..before.handover };
        }
        if role == SiteRole::Primary {
            term.eras += 1;
            term.promotion = TermPromotion { count, index: count, ..before.promotion };
        }
        self.apply(Command::InstallTerm(term));
    }

    fn backlog(&self) -> Option<usize> {
        Some(self.index.reader().backlog(BUCKET, READER, 0, 99).unwrap()?.changes.len())
    }
}

#[test]
fn the_first_write_after_a_promotion_has_the_new_era_and_is_sent() {
    let mut side = Side::member(SiteRole::Standby);
    assert_eq!(side.backlog(), None);
    side.switch_to(SiteRole::Primary);
    assert_eq!((side.backlog(), side.index.feed_statuses(None, 0).unwrap().1.len()), (Some(0), 1));

    side.put("k", "x");
    assert_eq!(side.index.object(BUCKET, &key("k")).unwrap().unwrap().summary.seq.era(), Era(1));
    assert_eq!((side.backlog(), side.index.replicating_feeds()), (Some(1), vec![BUCKET]));

    for role in [SiteRole::Demoting, SiteRole::Standby] {
        side.switch_to(role);
        assert!(side.write(put("late", inline("x"))).is_err(), "{role}");
    }
    assert_eq!((side.backlog(), side.index.replicating_feeds()), (None, vec![]));
}

#[test]
fn late_copies_and_terms_do_not_bring_back_a_role() {
    let mut side = Side::member(SiteRole::Primary);
    side.switch_to(SiteRole::Primary);
    let earlier = side.index.site_term();
    side.switch_to(SiteRole::Standby);

    side.apply(Command::InstallTerm(earlier));
    side.install(|home| home.owner = "another".to_owned());
    let bucket = side.index.bucket(BUCKET).unwrap();
    assert_eq!((bucket.owner.as_str(), SiteRole::of(&bucket)), ("another", Some(SiteRole::Standby)));

    side.relink(|link| link.role = SiteRole::Fenced);
    side.switch_to(SiteRole::Primary);
    assert!(side.write(put("k", inline("x"))).is_err());
}

#[test]
fn objects_expire_after_a_promotion_without_any_write() {
    let mut side = Side::member(SiteRole::Primary);
    side.put("k", "x");
    let progress = holdfast_wire::feed::Progress { to: side.log.index, ..Default::default() };
    side.apply(Command::Feed(BUCKET, FeedCommand::Advance { reader: READER.to_owned(), progress }));
    side.switch_to(SiteRole::Standby);
    let rules = vec![Rule { enabled: true, expiration: Some(Expiration::Days(1)), ..Rule::default() }];
    side.install(|home| home.configuration.lifecycle = Some(Lifecycle { rules, day_ms: 100, size_varies: false }));

    for (role, expired) in [(SiteRole::Standby, 0), (SiteRole::Primary, 1)] {
        side.switch_to(role);
        side.apply(Command::ReindexSeveral { buckets: vec![BUCKET], limit: 9 });
        assert_eq!(side.expire(), expired, "{role}");
    }
}

#[test]
fn a_rollback_to_before_the_first_write_does_not_hide_a_lost_version() {
    let mut side = Side::member(SiteRole::Standby);
    side.switch_to(SiteRole::Primary);
    assert!(side.index.has_feeds(), "a new leader must resume");
    side.now_ms = 3000;
    side.apply(Command::Resume);
    side.put("new", "x");

    let new = side.index.object(BUCKET, &key("new")).unwrap().unwrap().summary;
    let lost = Summary { modified_ms: 2999, ..new.clone() };
    let history = side.index.reader().history(BUCKET).unwrap().unwrap();
    assert_eq!([&new, &lost].map(|version| history.contradicts(version, Era(1))), [false, true]);
}

#[test]
fn both_halves_of_a_split_keep_the_role_of_the_site() {
    let mut side = Side::member(SiteRole::Primary);
    side.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
    side.switch_to(SiteRole::Standby);
    let split = Split { parent: SHARD, child: GroupId(9), at: 1 << 63 };
    side.apply(Command::PlanSplit(split));
    side.apply(Command::Split { child: split.child, round: 1 });

    // A copy has only what is stored.
    let stored_role = |half: &Index| {
        let copy = shard(Arc::new(MemoryEngine::new()));
        let mut installer = copy.install();
        half.snapshot().chunks().for_each(|chunk| installer.push(chunk.unwrap()).unwrap());
        installer.finish().unwrap();
        SiteRole::of(&copy.bucket(BUCKET).unwrap())
    };
    let child = side.index.newborn().unwrap();
    assert_eq!([&side.index, &child].map(stored_role), [Some(SiteRole::Standby); 2]);
}
