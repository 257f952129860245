//! A standby has the primary's settings, and nobody else changes them.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::BucketName;
use holdfast_wire::identity::AccessKey;
use holdfast_wire::remote::{RemoteBucket, RemoteRefusal};
use holdfast_wire::replication::{ReplicationRefusal, SiteAnnouncement, SiteReport};
use holdfast_wire::site::{SiteMember, UnpairedReason};

use super::*;

fn other(bucket: &str) -> RemoteBucket {
    RemoteBucket { remote: "other".to_owned(), bucket: bucket.to_owned() }
}

/// The buckets that are neither excluded nor paired.
fn unpaired(site: &Site) -> Vec<(BucketName, UnpairedReason)> {
    let link = site.link();
    let buckets = site.settings().buckets;
    buckets.iter().filter_map(|bucket| Some((bucket.name.clone(), UnpairedReason::of(&link, bucket)?))).collect()
}

fn bucket_report(site: &Site, name: &str) -> SiteReport {
    SiteReport::of(site.settings().cluster, &site.bucket(name), "key".to_owned()).unwrap()
}

fn announcement(from: &Site, to: &Site, name: &str) -> ReplicationChange {
    let (SiteReport { id, era, .. }, to) = (bucket_report(from, name), bucket_report(to, name).id);
    let (name, settings) = (name.to_owned(), Default::default());
    let announcement = SiteAnnouncement { from: id, name, to, era, revision: 1, settings, complete_ms: None };
    ReplicationChange::Hear(Box::new(announcement))
}

#[test]
fn a_new_bucket_is_paired_at_once_and_its_copy_is_created_with_its_rules() {
    let (mut east, mut west) = Site::pair();
    let due = |site: &Site| site.index.replications(ProgressSelection::Due(10)).unwrap().len();
    east.create_with("docs", vec![(Document::Policy, "deny".to_owned())]).unwrap();
    east.create("own-scratch").unwrap();
    assert_eq!((east.bucket("docs").revision, east.bucket_link("docs").complete, due(&east)), (2, true, 1));
    assert_eq!(unpaired(&east), [("docs".parse().unwrap(), UnpairedReason::Unconfirmed)]);

    east.send(&mut west).unwrap();
    let copy = west.bucket("docs");
    assert_eq!((copy.owner.as_str(), copy.document(Document::Policy)), ("ann", Some("deny")));
    assert_eq!(west.bucket_link("docs").partner, Some(bucket_report(&east, "docs").id));
    assert_eq!(east.bucket_link("docs").partner, Some(bucket_report(&west, "docs").id));
    assert_eq!((east.bucket_link("docs").complete, due(&east), west.settings().buckets.len()), (true, 2, 2));
    assert!(east.link().is_in_sync() && unpaired(&east).is_empty());
}

#[test]
fn a_job_does_not_rest_until_a_time_that_a_wrong_clock_has_set() {
    let (mut east, _) = Site::pair();
    let due = |site: &Site| site.index.replications(ProgressSelection::Due(10)).unwrap();
    let mut progress = due(&east).remove(0);

    for (due_ms, count) in [(60_010, 0), (90_000_000, 1)] {
        (progress.revision, progress.due_ms) = (progress.revision + 1, due_ms);
        east.replicate("photos", ReplicationChange::Save(Box::new(progress.clone()))).unwrap();
        assert_eq!(due(&east).len(), count, "{due_ms}");
    }
}

#[test]
fn only_a_change_of_replicated_state_makes_a_new_version() {
    let (mut east, mut west) = Site::pair();
    east.identities(vec![user("rescue"), user("ann")]).unwrap();
    east.create("own-scratch").unwrap();
    east.configure("own-scratch", policy("p")).unwrap();
    east.configure("photos", BucketChange::Document(Document::Logging, Some("l".to_owned()))).unwrap();
    east.change(SiteChange::Meet { report: west.report(), offer: None }).unwrap();
    assert!(!east.link().needs_snapshot(&west.report()));

    let changes: [fn(&mut Site) -> Applied; 5] = [
        |site| site.identities(vec![IdentityChange::User("ann".to_owned(), None)]),
        |site| site.configure("photos", policy("p")),
        |site| site.configure("photos", BucketChange::Versioning(Versioning::Enabled)),
        |site| site.create("docs"),
        |site| site.delete("docs"),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        change(&mut east).unwrap();
        assert!(east.link().needs_snapshot(&west.report()), "change {number}");
        east.send(&mut west).unwrap();
    }
}

#[test]
fn a_standby_changes_only_what_is_its_own() {
    let (_, mut west) = Site::pair();
    let (before, follows) = (west.settings(), refused(SiteRefusal::Follows(SiteRole::Standby)));
    let key = AccessKey { user: "ann".to_owned(), sealed: vec![1], enabled: true, expires_ms: None, created_ms: 0 };
    assert_eq!(west.identities(vec![user("rescue"), user("bob")]), follows);
    assert_eq!(west.identities(vec![IdentityChange::User("ann".to_owned(), None)]), follows);
    assert_eq!(west.identities(vec![IdentityChange::Key("AK".to_owned(), Some(key))]), follows);
    assert_eq!(west.configure("photos", policy("open")), follows);
    assert_eq!(west.configure("photos", BucketChange::Versioning(Versioning::Enabled)), follows);
    assert_eq!((west.create("docs"), west.delete("photos")), (follows.clone(), follows));
    let stop = west.replicate("photos", ReplicationChange::Stop { force: true });
    assert_eq!(stop, Err(RootRefusal::Replication(ReplicationRefusal::SiteMember)));
    let removal =
        RootCommand::ChangeRemote { expect: west.index.remotes().version, name: "other".into(), remote: None };
    assert_eq!(west.apply(removal), Err(RootRefusal::Remote(RemoteRefusal::Site)));
    assert_eq!(west.settings(), before);

    west.identities(vec![user("rescue")]).unwrap();
    west.create("own-scratch").unwrap();
    west.configure("own-scratch", policy("open")).unwrap();
    west.configure("photos", BucketChange::Document(Document::Notification, Some("n".to_owned()))).unwrap();
}

#[test]
fn a_local_user_cannot_have_a_replicated_policy() {
    let (mut east, _) = Site::pair();
    let rescue = User { enabled: true, policies: ["admin".to_owned()].into() };
    let admin = IdentityChange::Policy("admin".to_owned(), Some("{}".to_owned()));
    let changed = east.identities(vec![admin, IdentityChange::User("rescue".to_owned(), Some(rescue))]);
    assert!(matches!(changed, Err(RootRefusal::Site(SiteRefusal::Crosses(_)))), "{changed:?}");
}

#[test]
fn neither_a_late_snapshot_nor_a_late_announcement_undoes_a_change() {
    let (mut east, mut west) = Site::pair();
    let old = east.snapshot();
    east.identities(vec![IdentityChange::User("ann".to_owned(), None)]).unwrap();
    east.configure("photos", BucketChange::Versioning(Versioning::Enabled)).unwrap();
    let stale = west.settings().plan(&east.snapshot()).adoption;
    east.send(&mut west).unwrap();
    assert_eq!(west.adopt(&old, false), refused(SiteRefusal::Outdated));
    assert_eq!(west.change(SiteChange::Adopt(Box::new(stale))), refused(SiteRefusal::Moved));
    west.replicate("photos", announcement(&east, &west, "photos")).unwrap();
    assert!(west.index.identities().users.is_empty() && west.bucket("photos").versioning() == Versioning::Enabled);
}

#[test]
fn a_user_that_is_recreated_between_two_snapshots_loses_its_sessions() {
    let (mut east, mut west) = Site::pair();
    let removal = IdentityChange::Policy("holdfast,removed,ann".to_owned(), Some("900".to_owned()));
    east.identities(vec![removal, IdentityChange::end_sessions("ann", 900)]).unwrap();
    let version = west.index.identities().version;
    east.send(&mut west).unwrap();
    let policies = west.index.identities().policies.clone();
    let ended = IdentityChange::Policy("holdfast,ended,ann".to_owned(), policies.get("holdfast,ended,ann").cloned());
    assert_eq!(
        (ended, policies["holdfast,removed,ann"].as_str()),
        (IdentityChange::end_sessions("ann", version), "900")
    );
}

#[test]
fn a_recreated_bucket_never_takes_over_the_copy_of_its_predecessor() {
    let (mut east, mut west) = Site::pair();
    let old = west.bucket("photos").id;
    east.delete("photos").unwrap();
    east.create_with("photos", vec![(Document::Policy, "open".to_owned())]).unwrap();
    east.send(&mut west).unwrap();
    west.end_deletion("photos", false);
    let kept = west.bucket("photos");
    assert!(SiteMember::is_detached(&kept) && kept.document(Document::Policy).is_none());
    assert_eq!((west.bucket_link("photos").role, west.link().role), (SiteRole::Fenced, SiteRole::Standby));
    east.change(SiteChange::Meet { report: west.report(), offer: None }).unwrap();
    assert_eq!(unpaired(&east), [(kept.name.clone(), UnpairedReason::NameTaken)]);
    assert!(!east.link().needs_snapshot(&west.report()), "nothing is sent again while the name is taken");

    west.replicate("photos", ReplicationChange::Stop { force: true }).unwrap();
    west.delete("photos").unwrap();
    assert!(east.link().needs_snapshot(&west.report()));
    east.send(&mut west).unwrap();
    assert!(west.bucket("photos").id != old && west.link().blocked.is_empty() && west.role() == SiteRole::Standby);
}

#[test]
fn an_excluded_bucket_is_unpaired_and_its_empty_copy_is_removed() {
    let (mut east, mut west) = Site::pair();
    east.change(SiteChange::SetScope(SiteScope { excluded: ["photos".to_owned()].into(), ..scope() })).unwrap();
    assert_eq!(SiteRole::of(&east.bucket("photos")), None);
    east.send(&mut west).unwrap();
    west.end_deletion("photos", true);

    east.change(SiteChange::SetScope(scope())).unwrap();
    east.send(&mut west).unwrap();
    assert!(!east.bucket_link("photos").complete, "its objects need a pass");
    assert_eq!(east.delete("photos"), refused(SiteRefusal::Undelivered));
}

#[test]
fn an_existing_pair_is_adopted_without_a_pass_and_a_source_once_it_stops() {
    let (mut east, mut west) = (Site::new(1), Site::new(2));
    let start =
        |name, standby| ReplicationChange::Start { to: other(name), document: "r".into(), standby, resume: false };
    let standby = ReplicationLink::new(SiteRole::Standby, other("photos"), 0).to_string();
    west.create_with("photos", vec![(Document::Link, standby)]).unwrap();
    east.create_with("photos", vec![(Document::Policy, "deny".to_owned())]).unwrap();
    east.replicate("photos", start("photos", Some(bucket_report(&west, "photos")))).unwrap();
    west.replicate("photos", announcement(&east, &west, "photos")).unwrap();
    east.end_pass("photos");
    east.create("docs").unwrap();
    east.replicate("docs", start("docs", None)).unwrap();

    let plan = west.settings().plan(&east.settings().preview(ClusterId(2), &scope(), 10));
    assert_eq!((plan.adopted_pairs.len(), plan.conflicts.len()), (1, 0));
    east.start(&mut west);
    east.send(&mut west).unwrap();
    assert!(east.bucket_link("photos").complete && west.bucket("photos").document(Document::Policy) == Some("deny"));
    assert_eq!(unpaired(&east), [("docs".parse().unwrap(), UnpairedReason::Source)]);
    east.replicate("docs", ReplicationChange::Stop { force: false }).unwrap();
    assert!(SiteMember::of(&east.bucket("docs")).is_some() && !east.bucket_link("docs").complete);
}

#[test]
fn a_bucket_that_is_behind_is_held_from_a_grant_until_it_has_caught_up() {
    let (mut east, mut west) = Site::pair();
    let photos = |ms: u64| std::collections::BTreeMap::from([("photos".parse().unwrap(), ms)]);
    let held = |east: &Site, west: &mut Site, behind_ms: Option<u64>| {
        west.adopt(&SiteSnapshot { behind: behind_ms.map(photos).unwrap_or_default(), ..east.snapshot() }, false)
            .unwrap();
        west.report().held.into_values().next()
    };
    let key = AccessKey { user: "ann".to_owned(), sealed: vec![1], enabled: true, expires_ms: None, created_ms: 0 };
    east.identities(vec![IdentityChange::Key("AK".to_owned(), Some(key))]).unwrap();
    assert_eq!(held(&east, &mut west, Some(20)), None, "a new key grants its user nothing");
    east.configure("photos", policy("open")).unwrap();
    assert_eq!(held(&east, &mut west, Some(30)), Some(30));
    east.identities(vec![IdentityChange::User("ann".to_owned(), None)]).unwrap();
    assert_eq!(held(&east, &mut west, Some(40)), Some(30), "a revocation does not prolong the hold");
    for (ms, is_held) in [(30, true), (31, false)] {
        west.change(SiteChange::Release { from: ClusterId(1), complete_ms: photos(ms) }).unwrap();
        assert_eq!(west.link().held.is_empty(), !is_held);
    }

    east.identities(vec![user("bob")]).unwrap();
    assert_eq!(held(&east, &mut west, Some(50)), Some(50));
    east.identities(vec![user("eve")]).unwrap();
    assert_eq!(held(&east, &mut west, None), None, "nothing is on its way");
    east.identities(vec![user("joe")]).unwrap();
    assert_eq!(held(&east, &mut west, Some(60)), Some(60));
    let (from, to) = (west.link().era, west.link().next_era(None).unwrap());
    west.change(SiteChange::Promote { from, to, granted: false }).unwrap();
    assert!(west.link().held.is_empty());
}
