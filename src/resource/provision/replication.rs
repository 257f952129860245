//! `replicate_to` and `standby_of` in the `[[buckets]]` of a provision file. It performs no I/O.
//!
//! They only say how a bucket begins. Provisioning never changes a role and never resumes a suspended bucket, so the
//! same files still apply after a failover, and a restored cluster sends nothing.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::remote::{RemoteBucket, Remotes};
use holdfast_wire::replication::{Era, ReplicationLink, SiteReport, SiteRole};

use super::BucketEntry;
use super::error::ProvisionError;
use crate::admin::AdminError;
use crate::resource::bucket::standby;
use crate::resource::remote;

/// What provisioning does about an existing bucket's replication.
#[derive(Debug, PartialEq, Eq)]
pub enum ReplicationStep<'a> {
    Nothing,
    /// Starts replicating everything to this remote.
    Start(&'a str),
    /// Gives a standby this access key.
    Allow(&'a str),
    /// Leaves the bucket as it is although it differs from its entry, for this reason.
    Skip(String),
}

/// The link with which the entry's bucket is created, if it is a standby.
pub fn standby_link(entry: &BucketEntry) -> Result<Option<ReplicationLink>, AdminError> {
    match (&entry.standby_of, &entry.standby_key) {
        (None, None) => Ok(None),
        (Some(primary), Some(key)) if entry.on.is_none() && entry.replicate_to.is_none() => {
            standby::link(primary, key).map(Some)
        }
        _ => Err(ProvisionError::Standby(entry.name.clone()).into()),
    }
}

/// Checks the entry against the remotes as they will be. `there` is the bucket, if it exists.
pub fn check(entry: &BucketEntry, there: Option<&Bucket>, remotes: &Remotes) -> Result<(), AdminError> {
    let name = &entry.name;
    if let Some(link) = standby_link(entry)?.filter(|_| there.is_none()) {
        let site = link.other.remote;
        if !remotes.stores.get(&site).ok_or_else(|| AdminError::NoSuchRemote(site.clone()))?.is_store() {
            return Err(remote::not_a_store(&site));
        }
    }
    let starts = there.is_none_or(|bucket| matches!(step(entry, bucket), ReplicationStep::Start(_)));
    if let Some(to) = entry.replicate_to.as_deref().filter(|_| starts) {
        destination(name, to, remotes)?;
    }
    Ok(())
}

/// The name of the bucket in the remote `to` that `bucket` may replicate to.
pub fn destination<'a>(bucket: &'a str, to: &str, remotes: &'a Remotes) -> Result<&'a str, ProvisionError> {
    let offered = remotes.stores.get(to).and_then(|remote| remote.destination_of(bucket));
    offered.ok_or_else(|| ProvisionError::NoDestination { bucket: bucket.to_owned(), remote: to.to_owned() })
}

/// Why the paired bucket that has sent `report` cannot become the standby of a new bucket `name`.
pub fn obstacle(name: &str, report: &SiteReport) -> Option<String> {
    match report.role {
        SiteRole::Standby if report.partner.is_none() && report.partner_name == name => None,
        SiteRole::Standby => Some("is the standby of another bucket".to_owned()),
        role => Some(format!("has the role {role}")),
    }
}

pub fn step<'a>(entry: &'a BucketEntry, bucket: &Bucket) -> ReplicationStep<'a> {
    let skip = |why: &str| ReplicationStep::Skip(format!("bucket {} {why}", entry.name));
    let (to, primary) = (entry.replicate_to.as_deref(), entry.standby_of.as_deref());
    let Some(link) = ReplicationLink::of(bucket) else {
        return match (to, primary) {
            (None, None) => ReplicationStep::Nothing,
            (None, Some(_)) => skip("exists and is not a standby; only a new bucket can become one"),
            // Its former partner may have taken writes since, which a start would overwrite.
            (Some(_), _) if Era::is_used_by(bucket) => skip("was paired before; use `holdfast replicate start`"),
            (Some(_), _) if RemoteBucket::needed_by(bucket).is_some() => {
                skip("cannot be replicated until it has been migrated into this cluster")
            }
            (Some(to), _) => ReplicationStep::Start(to),
        };
    };
    let is_remote = to.is_some_and(|to| to != link.other.remote)
        || primary.is_some_and(|primary| primary != link.other.to_string());
    match (link.role, entry.standby_key.as_deref()) {
        _ if to.is_none() && primary.is_none() => ReplicationStep::Nothing,
        _ if is_remote => skip(&format!("stays linked with {}; `holdfast replicate stop` ends that", link.other)),
        (SiteRole::Suspended, _) => skip("stays suspended until `holdfast replicate start`"),
        (SiteRole::Fenced, _) => skip("stays fenced until `holdfast replicate demote` or `promote`"),
        (SiteRole::Standby, Some(key)) if key != link.key => ReplicationStep::Allow(key),
        _ => ReplicationStep::Nothing,
    }
}

/// Whether the change concerns a setting that the bucket takes from its primary.
pub fn is_up_to_the_primary(bucket: &Bucket, change: &BucketChange) -> bool {
    let follows = SiteRole::of(bucket).is_some_and(|role| !role.takes_writes());
    follows && matches!(change, BucketChange::Versioning(_) | BucketChange::Lifecycle(_))
}

#[cfg(test)]
mod tests {
    use holdfast_wire::configuration::Versioning;

    use super::*;
    use crate::cluster::status::feeds::tests::photos;
    use crate::cluster::status::replication::tests::{linked, report};

    const SENDS: &str = "replicate_to='west'";
    const FOLLOWS: &str = "standby_of='west/photos-dr'\nstandby_key='AKIA1'";

    fn entry(text: &str) -> BucketEntry {
        toml::from_str(&format!("name='photos'\n{text}")).unwrap()
    }

    fn is_skipped(text: &str, bucket: &Bucket, why: &str) -> bool {
        matches!(step(&entry(text), bucket), ReplicationStep::Skip(note) if note.contains(why))
    }

    #[test]
    fn only_a_bucket_that_has_no_link_and_was_never_paired_starts() {
        let mut bucket = photos();
        assert_eq!(step(&entry(SENDS), &bucket), ReplicationStep::Start("west"));
        assert!(is_skipped(FOLLOWS, &bucket, "is not a standby"));
        Era(1).store_in(&mut bucket);
        assert!(is_skipped(SENDS, &bucket, "was paired before"));
        assert!(is_skipped("replicate_to='north'", &linked(SiteRole::Source), "stays linked with west/photos-dr"));
    }

    #[test]
    fn the_same_entries_apply_after_a_failover_and_a_restore() {
        assert_eq!(step(&entry(SENDS), &linked(SiteRole::Standby)), ReplicationStep::Nothing);
        assert_eq!(step(&entry(FOLLOWS), &linked(SiteRole::Primary)), ReplicationStep::Nothing);
        assert_eq!(step(&entry(FOLLOWS), &linked(SiteRole::Standby)), ReplicationStep::Allow("AKIA1"));
        assert!(is_skipped(SENDS, &linked(SiteRole::Suspended), "stays suspended"));
        assert!([SENDS, FOLLOWS].into_iter().all(|text| is_skipped(text, &linked(SiteRole::Fenced), "stays fenced")));
    }

    #[test]
    fn only_a_standby_that_waits_for_this_name_accepts_a_new_bucket() {
        let waiting = report(SiteRole::Standby);
        assert_eq!(obstacle("photos", &waiting), None);
        assert!(obstacle("videos", &waiting).is_some());
        let taken = SiteReport { partner: Some(waiting.id), ..waiting };
        for report in [taken, report(SiteRole::Primary), report(SiteRole::Fenced)] {
            assert!(obstacle("photos", &report).is_some(), "{report:?}");
        }
    }

    #[test]
    fn a_standby_keeps_its_own_tags_but_not_its_versioning() {
        let (versioning, tags) = (BucketChange::Versioning(Versioning::Enabled), BucketChange::Tags(Vec::new()));
        assert!(is_up_to_the_primary(&linked(SiteRole::Standby), &versioning));
        assert!(!is_up_to_the_primary(&linked(SiteRole::Standby), &tags));
        assert!(!is_up_to_the_primary(&linked(SiteRole::Primary), &versioning));
    }

    #[test]
    fn mistakes_are_found_before_anything_is_applied() {
        for (text, expected) in [
            ("standby_of='west/photos'".to_owned(), "needs both"),
            (format!("{FOLLOWS}\n{SENDS}"), "needs both"),
            (FOLLOWS.to_owned(), "remote \"west\" does not exist"),
            (SENDS.to_owned(), "whose `for` includes the bucket"),
        ] {
            let error = check(&entry(&text), None, &Remotes::default()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
