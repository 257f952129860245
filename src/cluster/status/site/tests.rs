use holdfast_wire::id::ClusterId;

use super::*;
use crate::cluster::status::replication::tests::{NOW_MS, in_sync};
use crate::cluster::status::tests::healthy;
use crate::cluster::status::{ClusterStatus, Health};

/// A site without buckets that has heard from `west` two seconds ago.
pub fn paired(role: SiteRole) -> SiteView {
    let link = SiteLink {
        role,
        partner: Some(ClusterId(2)),
        contact_ms: Some(NOW_MS - 2000),
        complete_ms: Some(NOW_MS - 2000),
        ..SiteLink::new("west".to_owned(), "key".to_owned(), 0)
    };
    let (members, excluded, unpaired, detached) = Default::default();
    SiteView::of(
        &SiteStatus {
            link,
            settings_lag_ms: 0,
            member_count: 0,
            members,
            excluded,
            unpaired,
            detached,
            withheld: None,
        },
        NOW_MS,
    )
}

fn diagnosed(site: SiteView) -> ClusterStatus {
    let mut status = ClusterStatus::of(&healthy());
    status.add_site(site);
    status
}

#[test]
fn a_pair_in_contact_has_no_problem() {
    for site in [SiteRole::Primary, SiteRole::Standby].map(paired) {
        assert_eq!((site.shortfall(), site.contact_age_seconds), (None, 2.0));
        assert_eq!(diagnosed(site).health, Health::Ok);
    }
}

#[test]
fn each_fault_is_one_problem_with_its_remedy() {
    let (primary, standby) = (paired(SiteRole::Primary), paired(SiteRole::Standby));
    let unpaired_buckets = vec![UnpairedBucket::of(&("logs".parse().unwrap(), UnpairedReason::Remote))];
    let silent = SiteView { contact_age_seconds: 61.0, settings_lag_seconds: 61.0, ..standby };
    for (site, problem, todo) in [
        (paired(SiteRole::Fenced), "is fenced", "site demote"),
        (SiteView { role: SiteState::Waiting, ..silent.clone() }, "never heard", "site start"),
        (SiteView { role: SiteState::Primary, ..silent.clone() }, "no contact with west", "site status"),
        (silent, "heard nothing from west for 61 s", "site promote"),
        (SiteView { partner_role: Some(SiteState::Fenced), ..primary.clone() }, "no standby", "at site west"),
        (SiteView { settings_lag_seconds: 61.0, ..primary.clone() }, "revoked keys", "site status"),
        (SiteView { unpaired_buckets, ..primary.clone() }, "site west: logs", "site exclude"),
    ] {
        assert!(site.shortfall().is_some(), "{problem}");
        let ClusterStatus { health, problems, todo: todos, .. } = diagnosed(site);
        assert_eq!((health, problems.len()), (Health::Degraded, 1), "{problems:?}");
        assert!(problems[0].contains(problem) && todos[0].contains(todo), "{problems:?} {todos:?}");
    }
    let behind = SiteView { objects_lag_seconds: 960.0, oldest_bucket: Some("photos".to_owned()), ..primary };
    assert_eq!(diagnosed(behind).problems, ["the standby site is up to 16 minutes behind, in bucket photos"]);
}

#[test]
fn the_buckets_of_a_fenced_site_do_not_repeat_its_problem() {
    let mut observed = in_sync(SiteRole::Fenced);
    let origin = observed.link.partner.unwrap();
    observed.bucket.configuration.relations.site =
        Some(holdfast_wire::site::SiteMember { origin, offset: 0, detached: false });
    let mut status = diagnosed(paired(SiteRole::Fenced));
    status.diagnose_replication(&observed);
    assert_eq!((status.problems.len(), status.todo.len()), (1, 1), "{:?}", status.problems);
}
