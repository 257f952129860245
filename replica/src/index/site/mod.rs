//! The root group's reads for a pair of sites with format 5, and the indexes in memory that make them cheap.

mod changes;
mod members;
mod progress;
mod term;

use std::collections::BTreeMap;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteId;
use holdfast_wire::site::{
    AccessSettings, KEY_EXAMPLES, OVERVIEW_BUCKETS, SiteBucket, SiteLink, SiteMember, SiteQuery, SiteReading,
    SiteSettings, StageMark,
};
use serde::{Deserialize, Serialize};

pub use self::changes::ChangeLog;
pub use self::members::{EARLY_ERA, MemberIndex};
pub use self::progress::{ProgressIndex, ProgressKeys};
pub use self::term::{TermRecord, bucket_in, bucket_with_feed};
use super::key::{self, Table};
use super::resident::Resident;
use super::rows::{GroupRows, read};
use super::{Index, IndexError, record};

/// The buckets of a transfer by name; `None` stands for a removal.
pub type TransferredBuckets = BTreeMap<BucketName, Option<SiteBucket>>;

/// The first row of [`Table::SiteStage`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct StageRecord {
    pub mark: StageMark,
    /// When its last page was stored, in Unix milliseconds.
    pub time_ms: u64,
}

impl Index {
    /// `None` before genesis and in shards.
    pub fn read_site(&self, query: &SiteQuery) -> Result<Option<SiteReading>, IndexError> {
        // The stage is checked again when it is adopted, so it need not be of the same log index as the rest.
        let reader = self.reader();
        let staged = match query {
            SiteQuery::Affected { stage, .. } => staged(reader.rows(), *stage)?,
            _ => None,
        };

        let state = self.0.state.read();
        let resident = &state.resident;
        let Some(cluster) = resident.root.as_ref().and_then(|root| root.cluster) else { return Ok(None) };
        let mut reading = SiteReading {
            settings: SiteSettings {
                cluster,
                link: resident.site.as_ref().map(|link| link.with_holds(query.select_holds(&link.held))),
                identities: (*resident.identities).clone(),
                buckets: Vec::new(),
            },
            progress: (*resident.site_progress).clone(),
            index: state.progress.position.map_or(0, |position| position.index),
            members: resident.members.count() as u64,
            digest: resident.members.digest,
            page: None,
            staged: None,
            replications: Vec::new(),
            next: None,
        };
        match query {
            SiteQuery::Link | SiteQuery::Hold(_) | SiteQuery::HoldsFrom(_) => {}
            SiteQuery::Page(start) => reading.page = changes::page(resident, start, &mut reading.settings.buckets),
            SiteQuery::Affected { has_all, origins, .. } => {
                if let Some(staged) = staged {
                    select_affected(resident, staged, origins, *has_all, &mut reading);
                }
            }
            SiteQuery::Named(names) => {
                let ids = names.iter().filter_map(|name| resident.names.get(name));
                reading.settings.buckets = ids.filter_map(|id| resident.outline(*id, &[])).collect();
            }
            SiteQuery::Overview { first, also, after_index, samples } => {
                let ids = progress::overview(resident, also, *after_index, *samples);
                reading.next = ids.range(*first..).nth(OVERVIEW_BUCKETS).copied();

                let page = ids.range(*first..).take(OVERVIEW_BUCKETS);
                // No client can see a bucket that is still being created.
                let buckets = page.filter_map(|id| resident.outline(*id, &[Document::Replication]));
                for bucket in buckets.filter(|bucket| bucket.state != BucketState::Creating) {
                    reading.replications.extend(progress::progress_of(resident, reader.rows(), &bucket)?);
                    reading.settings.buckets.push(bucket);
                }
            }
            SiteQuery::Encrypted => {
                let ids = resident.members.encrypted.values().flat_map(|ids| ids.iter().take(KEY_EXAMPLES));
                reading.settings.buckets =
                    ids.filter_map(|id| resident.outline(*id, &[Document::Encryption])).collect();
            }
        }
        Ok(Some(reading))
    }

    /// Root: the link as gateways poll it. One of release 0.2.0 would take an [abridged](SiteLink::abridged) list of
    /// holds for a complete one, but a site that is paged has been finalized and has no such gateway.
    pub fn site_for_gateways(&self) -> Option<SiteLink> {
        holdfast_wire::needed_for_protocol!(5);
        let link = self.site()?;
        Some(if self.is_site_paged() { link.abridged() } else { (*link).clone() })
    }

    /// Root: a number that changes whenever the stored record of any bucket does.
    pub fn bucket_revisions(&self) -> u64 {
        self.0.state.read().resident.members.revisions
    }
}

/// The staged buckets; `None` unless the stage has this mark. A transfer without a mark has none.
pub fn staged(rows: GroupRows<'_>, mark: Option<StageMark>) -> Result<Option<TransferredBuckets>, IndexError> {
    let mut buckets = TransferredBuckets::new();
    let table = key::table(Table::SiteStage);
    if mark.is_none() {
        return Ok(Some(buckets));
    }
    if rows.record::<StageRecord>(&table)?.map(|stage| stage.mark) != mark {
        return Ok(None);
    }

    for row in rows.under(&table).skip(1) {
        let (suffix, value) = row?;
        let (name, bucket): (BucketName, Option<SiteBucket>) = read(&suffix, record::decode(&value))?;
        buckets.insert(name, bucket);
    }
    Ok(Some(buckets))
}

/// See [`SiteQuery::Affected`].
fn select_affected(
    resident: &Resident,
    mut staged: TransferredBuckets,
    last: &BTreeMap<BucketName, Option<SiteId>>,
    has_all: bool,
    reading: &mut SiteReading,
) {
    staged.retain(|name, _| !last.contains_key(name));
    let mut origins = last.clone();
    origins.extend(staged.iter().map(|(name, bucket)| (name.clone(), bucket.as_ref().map(|it| it.member.origin))));

    let is_leaving = |bucket: &Bucket| {
        SiteMember::of(bucket).is_some_and(|own| origins.get(&bucket.name).copied().flatten() != Some(own.origin))
    };
    let candidates: Vec<&BucketName> = if has_all { resident.names.keys().collect() } else { origins.keys().collect() };
    let leaving = candidates.into_iter().filter_map(|name| resident.bucket_named(name)).filter(|it| is_leaving(it));
    let others = resident.members.others.iter().filter_map(|id| resident.bucket(*id));
    let with_access =
        |bucket: &Bucket| Bucket { tags: bucket.tags.clone(), ..bucket.outline(&AccessSettings::DOCUMENTS) };
    let buckets: Vec<Bucket> = others.chain(leaving).map(|bucket| with_access(&bucket)).collect();

    reading.staged = Some(buckets.iter().filter_map(|bucket| staged.remove(&bucket.name).flatten()).collect());
    reading.settings.buckets = buckets;
}
