//! A site and its buckets change their role together, and two sites never both write unless an operator forces it.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::identity::TenantLimits;
use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, Period};
use holdfast_wire::replication::Era;

use super::*;
use crate::index::transplant::Transplant;

impl Site {
    fn demote(&mut self, standby: &mut Self) {
        self.change(SiteChange::BeginDemote).unwrap();
        self.send(standby).unwrap();
        self.change(SiteChange::EndDemote { until_ms: self.link().until_ms }).unwrap();
    }

    pub(super) fn promotion(&self, granted: bool) -> SiteChange {
        SiteChange::Promote { from: self.link().era, to: self.link().next_era(None).unwrap(), granted }
    }

    pub(super) fn grant(&mut self, to: &Self) -> Applied {
        self.change(SiteChange::Grant { to: to.settings().cluster, era: to.link().next_era(None).unwrap() })
    }

    fn switch(&mut self, to: &mut Self) {
        self.demote(to);
        assert!(to.link().is_handed_over(to.settings().cluster, &self.report()));
        self.grant(to).unwrap();
        to.change(to.promotion(true)).unwrap();
        to.send(self).unwrap();
    }
}

#[test]
fn a_planned_switch_there_and_back_needs_no_pass() {
    let (mut east, mut west) = Site::pair();
    east.switch(&mut west);
    assert_eq!((east.role(), west.role()), (SiteRole::Standby, SiteRole::Primary));
    west.create("docs").unwrap();
    west.send(&mut east).unwrap();
    west.switch(&mut east);
    for (name, era) in [("photos", Era(2)), ("docs", Era(1))] {
        assert_eq!([&east, &west].map(|site| Era::of(&site.bucket(name))), [era; 2], "{name}");
        assert!(east.bucket_link(name).complete && east.bucket_link(name).odd == era.is_odd(), "{name}");
    }
}

#[test]
fn a_demotion_freezes_the_settings_and_ends_only_when_the_standby_has_them() {
    let (mut east, mut west) = Site::pair();
    east.change(SiteChange::BeginDemote).unwrap();
    let (until_ms, frozen) = (east.link().until_ms, refused(SiteRefusal::Follows(SiteRole::Demoting)));
    assert_eq!((east.identities(vec![user("bob")]), east.create("docs")), (frozen.clone(), frozen));
    assert_eq!(east.change(SiteChange::EndDemote { until_ms }), refused(SiteRefusal::Unconfirmed));
    assert_eq!(east.grant(&west), refused(SiteRefusal::Role(SiteRole::Demoting)));

    east.send(&mut west).unwrap();
    east.replicate("photos", ReplicationChange::CancelDemote { until_ms }).unwrap();
    assert_eq!(east.role(), SiteRole::Primary, "the timeout of one bucket ends the demotion of its site");
    assert_eq!(east.change(SiteChange::EndDemote { until_ms }), refused(SiteRefusal::DemotionOver));
    east.create("docs").unwrap();
    assert_eq!(east.change(SiteChange::BeginDemote), refused(SiteRefusal::Incomplete("docs".to_owned())));
}

#[test]
fn a_finalized_site_pauses_first_and_then_waits_for_unfinished_buckets() {
    let (mut east, mut west) = Site::pair();
    east.log.apply(&east.index, 10, Command::Finalize { format: 5 });
    east.create("old").unwrap();
    east.send(&mut west).unwrap();
    east.apply(RootCommand::BeginDeleteBucket { name: "old".parse().unwrap() }).unwrap();
    east.create("new").unwrap();

    east.change(SiteChange::BeginDemote).unwrap();
    let end = SiteChange::EndDemote { until_ms: east.link().until_ms };
    assert_eq!(east.create("late"), refused(SiteRefusal::Follows(SiteRole::Demoting)));
    east.send(&mut west).unwrap();
    assert_eq!(east.change(end.clone()), refused(SiteRefusal::Busy("old".to_owned())));
    east.end_deletion("old", true);
    assert_eq!(east.change(end.clone()), refused(SiteRefusal::Unconfirmed));

    east.send(&mut west).unwrap();
    east.change(end).unwrap();
    assert_eq!([&east, &west].map(|site| site.bucket_link("new").role), [SiteRole::Standby; 2]);
}

#[test]
fn two_planned_promotions_exclude_each_other() {
    let (mut east, mut west) = Site::pair();
    east.demote(&mut west);
    let (of_east, of_west) = (east.promotion(true), west.promotion(true));
    east.grant(&west).unwrap();
    west.grant(&east).unwrap();
    assert!(east.change(of_east).is_err() && west.change(of_west).is_err());
}

#[test]
fn a_superseded_site_is_fenced_and_rejoins_with_the_settings_of_the_other() {
    let (mut east, mut west) = Site::pair();
    west.change(west.promotion(false)).unwrap();
    east.identities(vec![user("unsent")]).unwrap();
    east.create("unsent").unwrap();
    assert!(west.adopt(&east.snapshot(), false).is_ok() && west.settings().buckets.len() == 1);
    west.identities(vec![IdentityChange::User("ann".to_owned(), None)]).unwrap();

    east.adopt(&west.snapshot(), false).unwrap();
    assert_eq!((east.role(), east.index.identities().users.len()), (SiteRole::Fenced, 2), "nothing is adopted yet");
    assert_eq!(east.create("docs"), refused(SiteRefusal::Follows(SiteRole::Fenced)));
    let named = east.settings().plan(&west.snapshot()).differences;
    assert_eq!(Vec::from_iter(named.iter().map(|it| it.name.as_str())), ["ann", "unsent", "unsent"]);

    east.adopt(&west.snapshot(), true).unwrap();
    assert!(east.role() == SiteRole::Standby && east.index.identities().users.is_empty());
    assert_eq!(east.bucket_link("unsent").role, SiteRole::Fenced);
}

#[test]
fn a_site_that_rejoins_gives_up_a_default_retention_that_it_has_not_sent() {
    let (mut east, mut west) = Site::pair();
    let default = Some(DefaultRetention { mode: LockMode::Compliance, period: Period::Days(1) });
    east.configure("photos", BucketChange::Versioning(Versioning::Enabled)).unwrap();
    east.configure("photos", BucketChange::Lock(BucketLock { default })).unwrap();
    west.change(west.promotion(false)).unwrap();
    east.adopt(&west.snapshot(), false).unwrap();
    east.adopt(&west.snapshot(), true).unwrap();
    assert_eq!(east.bucket("photos").configuration.lock, Some(BucketLock::default()));
}

#[test]
fn a_standby_does_not_follow_an_era_that_it_has_not_granted() {
    let (mut east, mut west) = Site::pair();
    east.demote(&mut west);
    east.change(east.promotion(false)).unwrap();
    west.adopt(&east.snapshot(), false).unwrap();
    assert_eq!(west.role(), SiteRole::Fenced);
}

#[test]
fn a_primary_that_has_gone_back_is_fenced_however_far_its_log_has_come() {
    let ((mut east, mut west), (mut older, _)) = (Site::pair(), Site::pair());
    east.identities(vec![IdentityChange::User("ann".to_owned(), None)]).unwrap();
    east.send(&mut west).unwrap();
    (0..20).for_each(|number| older.identities(vec![user(&format!("later{number}"))]).unwrap());
    older.change(SiteChange::Meet { report: west.report(), offer: Some(older.link().version()) }).unwrap();
    assert_eq!(older.role(), SiteRole::Fenced);
}

#[test]
fn a_fenced_bucket_fences_its_site() {
    let (_, mut west) = Site::pair();
    west.replicate("photos", ReplicationChange::Fence).unwrap();
    assert_eq!(west.role(), SiteRole::Fenced);
}

#[test]
fn the_limits_of_tenants_are_replicated_and_do_not_prevent_a_rejoin() {
    let (mut east, mut west) = Site::pair();
    let limits = TenantLimits { buckets: Some(0), ..TenantLimits::default() };
    let limit = east.index.identities().limit_tenant("ann", limits).unwrap();
    east.identities(vec![user("ann"), limit]).unwrap();
    east.send(&mut west).unwrap();
    assert_eq!(west.create("own-kept"), Err(RootRefusal::TooManyBuckets { tenant: "ann".to_owned(), limit: 0 }));

    west.replicate("photos", ReplicationChange::Fence).unwrap();
    west.create("own-kept").unwrap();
}

#[test]
fn a_rebuilt_standby_gets_everything_again() {
    let ((mut east, _), mut rebuilt) = (Site::pair(), Site::new(3));
    rebuilt.accept();
    east.send(&mut rebuilt).unwrap();
    assert_eq!((east.link().partner, rebuilt.role()), (Some(ClusterId(3)), SiteRole::Standby));
    assert!(!east.bucket_link("photos").complete && rebuilt.index.identities().users.contains_key("ann"));
}

#[test]
fn a_snapshot_keeps_the_link_and_a_restore_or_salvage_fences_it() {
    let (east, _) = Site::pair();
    let open = |engine: Arc<MemoryEngine>| Index::open(engine, GroupId::ROOT).unwrap();
    let engine = Arc::new(MemoryEngine::new());
    let (member, restored) = (open(engine.clone()), open(Arc::new(MemoryEngine::new())));
    let (mut installer, mut transplant) = (member.install(), Transplant::new(&restored));
    for chunk in east.index.snapshot().chunks().map(Result::unwrap) {
        installer.push(chunk.clone()).unwrap();
        transplant.push(chunk, &mut |_| {}).unwrap();
    }
    installer.finish().unwrap();
    transplant.finish(1 << 40, |_| Default::default()).unwrap();
    assert_eq!((member.site_settings(), member.reader().format().unwrap()), (Some(east.settings()), 4));
    member.take_over(member.applied().position.unwrap(), &[], |_| ()).unwrap();
    for index in [restored, open(engine)] {
        assert_eq!(Site { index, log: Log::default() }.role(), SiteRole::Fenced);
    }
}

#[test]
fn a_restored_site_promotes_its_buckets_beyond_the_eras_that_it_has_missed() {
    let ((mut east, mut west), (mut restored, _)) = (Site::pair(), Site::pair());
    east.switch(&mut west);
    west.switch(&mut east);
    east.switch(&mut west);
    restored.change(SiteChange::Hear { from: ClusterId(2), version: west.link().version(), read_ms: 10 }).unwrap();
    restored.change(restored.promotion(false)).unwrap();
    assert_eq!([&west, &restored].map(|site| Era::of(&site.bucket("photos"))), [Era(3), Era(4)]);
}

#[test]
fn a_standby_stops_only_by_force_and_its_buckets_then_take_writes() {
    let (mut east, mut west) = Site::pair();
    assert_eq!(west.change(SiteChange::Stop { force: false }), refused(SiteRefusal::Role(SiteRole::Standby)));
    for (site, force) in [(&mut east, false), (&mut west, true)] {
        site.change(SiteChange::Stop { force }).unwrap();
        assert_eq!((site.index.site(), SiteRole::of(&site.bucket("photos"))), (None, None));
        site.configure("photos", policy("own")).unwrap();
    }
}
