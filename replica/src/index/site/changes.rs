//! Which buckets have changed with which version of a site's settings, and the pages that follow from that.
//!
//! Each replica keeps this only in memory. One that has just started knows that nothing has changed since the current
//! version, which is enough for a standby that is in sync. Any other gets all buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::site::{
    ChangePage, PageBudget, PageCursor, PageStart, SettingsVersion, SiteLink, SiteMember, SiteTerm,
};

use crate::index::resident::Resident;

/// The number of names that are remembered, including those of deleted buckets.
const NAMES_MAX: usize = 1 << 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeLog {
    /// Every change after this root log index is known.
    floor: u64,
    /// Each name is listed only with its last change.
    by_index: BTreeMap<u64, BTreeSet<BucketName>>,
    by_name: BTreeMap<BucketName, u64>,
}

impl ChangeLog {
    pub fn beginning_at(floor: u64) -> Self {
        Self { floor, ..Self::default() }
    }

    /// The names that have changed after the entry at `index`; `None` if some may have been forgotten.
    pub fn names_after(&self, index: u64) -> Option<Vec<&BucketName>> {
        let later = self.by_index.range((Bound::Excluded(index), Bound::Unbounded));
        (index >= self.floor).then(|| later.flat_map(|(_, names)| names).collect())
    }

    /// Notes that the entry at `index` has changed, created or removed a bucket of this name.
    pub fn record(&mut self, index: u64, name: BucketName) {
        if let Some(earlier) = self.by_name.insert(name.clone(), index)
            && let Some(names) = self.by_index.get_mut(&earlier)
        {
            names.remove(&name);
            if names.is_empty() {
                self.by_index.remove(&earlier);
            }
        }
        self.by_index.entry(index).or_default().insert(name);

        while self.by_name.len() > NAMES_MAX
            && let Some((oldest, names)) = self.by_index.pop_first()
        {
            self.floor = self.floor.max(oldest);
            for name in &names {
                self.by_name.remove(name);
            }
        }
    }
}

/// The index of the last entry whose changes a standby with `version` has; `None` if it needs all buckets.
fn known_until(resident: &Resident, link: &SiteLink, version: SettingsVersion) -> Option<u64> {
    let SiteTerm { promotion, handover, .. } = resident.term.term;
    let index = if version.era == link.era {
        (version.index <= link.changed).then_some(version.index)
    } else {
        // This site had that version of the other's until its planned promotion.
        promotion.index.checked_sub(1).filter(|_| promotion.era == link.era && handover.version == Some(version))
    };
    index.filter(|index| *index >= resident.site_changes.floor)
}

/// Adds the members of one page to `buckets`. Returns `None` if the changes after a cursor are not known.
pub(super) fn page(resident: &Resident, start: &PageStart, buckets: &mut Vec<Bucket>) -> Option<ChangePage> {
    let link = resident.site.as_deref()?;
    let all = PageCursor { is_walking: true, index: link.changed + 1, after: None };
    let mut filling = PageFilling { resident, buckets, removed: Vec::new(), budget: PageBudget::default() };
    let mut cursor = match start {
        PageStart::All => all,
        PageStart::Since { version, also } => match known_until(resident, link, *version) {
            Some(index) => {
                also.iter().for_each(|name| filling.add(name));
                PageCursor { is_walking: false, index: index + 1, after: None }
            }
            None => all,
        },
        PageStart::Next(cursor) if cursor.index > resident.site_changes.floor => cursor.clone(),
        PageStart::Next(_) => return None,
    };

    let is_walking = cursor.is_walking;
    let is_last = filling.walk(&mut cursor) && filling.follow_changes(&mut cursor);
    Some(ChangePage { is_walking, removed: filling.removed, next: (!is_last).then_some(cursor) })
}

struct PageFilling<'a> {
    resident: &'a Resident,
    buckets: &'a mut Vec<Bucket>,
    removed: Vec<BucketName>,
    budget: PageBudget,
}

impl PageFilling<'_> {
    /// Returns whether the walk has ended.
    fn walk(&mut self, cursor: &mut PageCursor) -> bool {
        if !cursor.is_walking {
            return true;
        }

        let resident = self.resident;
        for (name, id) in resident.names.range(after(cursor.after.clone())) {
            if self.budget.is_spent() {
                return false;
            }
            if !resident.members.others.contains(id) {
                self.add(name);
            }
            cursor.after = Some(name.clone());
        }
        cursor.is_walking = false;
        cursor.after = None;
        true
    }

    /// Returns whether no change is left.
    fn follow_changes(&mut self, cursor: &mut PageCursor) -> bool {
        let resident = self.resident;
        for (index, names) in resident.site_changes.by_index.range(cursor.index..) {
            let sent = cursor.after.clone().filter(|_| *index == cursor.index);
            for name in names.range(after(sent)) {
                if self.budget.is_spent() {
                    return false;
                }
                self.add(name);
                cursor.index = *index;
                cursor.after = Some(name.clone());
            }
        }
        true
    }

    fn add(&mut self, name: &BucketName) {
        if self.removed.contains(name) || self.buckets.iter().any(|bucket| bucket.name == *name) {
            return;
        }

        match self.resident.bucket_named(name).filter(|bucket| SiteMember::of(bucket).is_some()) {
            Some(bucket) => {
                self.budget.spend(&*bucket);
                self.buckets.push((*bucket).clone());
            }
            None if PlantedBug::RemovalLost.is_planted() => {}
            None => {
                self.budget.spend(name);
                self.removed.push(name.clone());
            }
        }
    }
}

fn after(name: Option<BucketName>) -> (Bound<BucketName>, Bound<BucketName>) {
    (name.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_names_are_forgotten_and_raise_the_floor() {
        let mut log = ChangeLog::beginning_at(1);
        let name = |number: u64| format!("bucket-{number}").parse::<BucketName>().unwrap();
        (2..2 + NAMES_MAX as u64).for_each(|index| log.record(index, name(index)));
        log.record(1 << 20, name(2));
        assert_eq!((log.floor, log.by_name.len(), log.by_index.len()), (1, NAMES_MAX, NAMES_MAX));

        log.record(2 << 20, name(0));
        assert_eq!((log.floor, log.by_name.len()), (3, NAMES_MAX));
        assert_eq!(log.names_after(2), None);
        assert_eq!(log.names_after(3).map(|names| names.len()), Some(NAMES_MAX));
    }
}
