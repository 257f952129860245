//! Names what starting or resuming replication would do at the other side, and changes nothing.
//!
//! ```text
//! an ordinary bucket   this bucket's keys ─▶ the backlog ─▶ the parked changes
//! a standby            the versions of both sides
//! ```

use std::fmt;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_store::RemoteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::Change;
use holdfast_wire::id::{GroupId, ObjectKey, Seq};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{ReplicationLink, ReplicationRefusal, SiteRole};
use tokio::time::Instant;

use super::{ControlError, contact};
use crate::replication::Replicator;
use crate::replication::compare::merge;
use crate::replication::gate::proof::Loss;
use crate::replication::rules::ReplicationRules;

/// The number of versions that are listed for one page.
const PAGE_RECORDS: u32 = 1000;
/// The number of unsent changes that are examined for one page.
const PAGE_CHANGES: u32 = 100;
/// A page ends early after this long, so that a slow destination does not make the request time out.
const PAGE_DURATION: Duration = Duration::from_secs(3);
/// The number of keys that are compared concurrently.
const CONCURRENCY: usize = 16;
/// It begins every position that is not a key.
const TAG: char = '\u{1}';

/// What sending does to one key at the other side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeseenEffect {
    pub key: ObjectKey,
    pub kind: EffectKind,
    /// A description for the operator.
    pub what: String,
    /// When the object there was written, in Unix milliseconds by the other side's clock; 0 if there is none.
    pub modified_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EffectKind {
    /// It overwrites or deletes something that may be the only copy.
    Destroys,
    /// It overwrites or deletes this bucket's own copy of an older version.
    Supersedes,
    /// It creates an object that the other side lacks, and may have deleted.
    Creates,
}

/// One page of a preview. A key may appear more than once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OverwritePage {
    /// The number of keys, versions or changes that were examined.
    pub compared: u64,
    pub effects: Vec<ForeseenEffect>,
    /// Where the next page starts; `None` on the last page.
    pub next: Option<String>,
}

/// The position after which a page starts.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PreviewPosition {
    Keys(Option<String>),
    /// A point of the hash space, and a log index of its shard.
    Backlog(u64, u64),
    Parked(GroupId, Option<ObjectKey>),
    Versions(String, Seq),
}

impl PreviewPosition {
    fn parse(text: &str) -> Option<Self> {
        let (kind, rest) = text.strip_prefix(TAG)?.split_once('/')?;
        let (first, second) = rest.split_once('/')?;
        match kind {
            "backlog" => Some(Self::Backlog(first.parse().ok()?, second.parse().ok()?)),
            "parked" => Some(Self::Parked(first.parse().ok()?, second.parse().ok())),
            "versions" => Some(Self::Versions(second.to_owned(), first.parse().ok()?)),
            _ => None,
        }
    }
}

impl fmt::Display for PreviewPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys(key) => f.write_str(key.as_deref().unwrap_or_default()),
            Self::Backlog(point, index) => write!(f, "{TAG}backlog/{point}/{index}"),
            Self::Parked(group, key) => write!(f, "{TAG}parked/{group}/{}", key.as_ref().map_or("", ObjectKey::as_str)),
            Self::Versions(key, seq) => write!(f, "{TAG}versions/{seq}/{key}"),
        }
    }
}

impl Replicator {
    /// Returns the page of the preview that follows `after`, which is the `next` of the previous one.
    pub async fn overwrites(
        &self,
        bucket: &Bucket,
        to: &RemoteBucket,
        after: Option<String>,
    ) -> Result<OverwritePage, ControlError> {
        let present = ReplicationLink::of(bucket);
        if let Some(link) = present.as_ref().filter(|link| link.role.is_paired()) {
            return Err(ReplicationRefusal::Role(link.role).into());
        }
        if after.is_none() {
            match self.probe(bucket, to).await? {
                Some(report) if report.partner == Some(self.site_id(bucket)?) && report.role == SiteRole::Standby => {
                    return self.preview_standby(bucket, to, None).await;
                }
                // It is a new standby, or refuses this bucket.
                Some(_) => return Ok(OverwritePage::default()),
                None if present.is_none() && contact(self.is_store_empty(to)).await? => {
                    return Ok(OverwritePage::default());
                }
                None => {}
            }
        }
        let rules = match ReplicationRules::of(bucket).map_err(ControlError::rules)? {
            Some(rules) => rules,
            None => ReplicationRules::parse(&ReplicationRules::everything(&to.bucket)).map_err(ControlError::rules)?,
        };
        let has_backlog = present.is_some() && !PlantedBug::BacklogUnpreviewed.is_planted();
        let link = present.unwrap_or_else(|| ReplicationLink::new(SiteRole::Source, to.clone(), self.now_ms()));
        let (changes, next) =
            match after.as_deref().and_then(PreviewPosition::parse).unwrap_or(PreviewPosition::Keys(after)) {
                PreviewPosition::Versions(key, seq) => return self.preview_standby(bucket, to, Some((key, seq))).await,
                PreviewPosition::Keys(after) => {
                    let mut page = self.preview_keys(bucket, &link, &rules, after).await?;
                    page.next = page.next.or_else(|| has_backlog.then(|| PreviewPosition::Backlog(0, 0).to_string()));
                    return Ok(page);
                }
                PreviewPosition::Backlog(point, index) => self.backlog_page(bucket, point, index).await?,
                PreviewPosition::Parked(group, after) => self.parked_page(bucket, group, after).await?,
            };
        let foreseen: Vec<_> =
            changes.iter().map(|change| self.foresee_change(bucket, &link, &rules, change)).collect();
        let effects: Vec<_> = stream::iter(foreseen).buffered(CONCURRENCY).try_collect().await?;
        let (compared, next) = (changes.len() as u64, next.map(|next| next.to_string()));
        Ok(OverwritePage { compared, effects: effects.into_iter().flatten().collect(), next })
    }

    /// Whether a standby that this bucket has had before is known to lose nothing. It looks only for a short time.
    pub(super) async fn standby_loses_nothing(&self, bucket: &Bucket, to: &RemoteBucket) -> Result<bool, ControlError> {
        let (deadline, mut after) = (Instant::now() + PAGE_DURATION, None);
        while Instant::now() < deadline {
            let page = self.preview_standby(bucket, to, after).await?;
            match page.next.as_deref().and_then(PreviewPosition::parse) {
                Some(PreviewPosition::Versions(key, seq)) if page.effects.is_empty() => after = Some((key, seq)),
                _ => return Ok(page.effects.is_empty()),
            }
        }
        Ok(false)
    }

    async fn preview_standby(
        &self,
        bucket: &Bucket,
        to: &RemoteBucket,
        after: Option<(String, Seq)>,
    ) -> Result<OverwritePage, ControlError> {
        let theirs = self.partner(bucket, to).await?.records(after.clone(), PAGE_RECORDS, false).await?;
        let compared = merge(self.router().records(bucket, after, PAGE_RECORDS).await?, theirs);
        if !compared.done && compared.after.is_none() {
            let endless = RemoteError::invalid_response("an empty page of records promises more");
            return Err(ControlError::OtherSide(Box::new(endless.into())));
        }
        let mut page = OverwritePage { compared: compared.pairs.len() as u64, ..OverwritePage::default() };
        for (ours, theirs) in &compared.pairs {
            let Some(theirs) = theirs.as_ref().filter(|it| ours.as_ref().is_none_or(|ours| ours.digest != it.digest))
            else {
                continue;
            };
            let ours = ours.as_ref().map(|it| (&it.summary, &it.lock));
            let outcome = match Loss::between(ours, (&theirs.summary, &theirs.lock), self.lock_time_ms()) {
                Some(Loss::Version(_)) => "exists only at the standby, and is removed",
                _ => "gets this bucket's tags, locks and ACL",
            };
            let (key, what) = (theirs.key.clone(), format!("version {} {outcome}", theirs.summary.version()));
            page.effects.push(ForeseenEffect {
                key,
                kind: EffectKind::Destroys,
                what,
                modified_ms: theirs.summary.modified_ms,
            });
        }
        page.next =
            compared.after.filter(|_| !compared.done).map(|(key, seq)| PreviewPosition::Versions(key, seq).to_string());
        Ok(page)
    }

    async fn preview_keys(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        after: Option<String>,
    ) -> Result<OverwritePage, ControlError> {
        let deadline = Instant::now() + PAGE_DURATION;
        // Versions are listed newest first, so the lowest sequence number is behind all versions of a key.
        let listed = self.router().records(bucket, after.map(|key| (key, Seq::default())), PAGE_RECORDS).await?;
        let mut keys: Vec<ObjectKey> = listed.records.into_iter().map(|record| record.key).collect();
        keys.dedup();
        let total = keys.len() as u64;
        let compare = |key: ObjectKey| async move {
            let effect = self.foresee_pass(bucket, link, rules, &key).await;
            (key, effect)
        };
        let mut comparisons = stream::iter(keys).map(compare).buffered(CONCURRENCY);
        let mut page = OverwritePage::default();
        while let Some((key, effect)) = comparisons.next().await {
            page.compared += 1;
            page.next = (listed.more || page.compared < total).then(|| key.to_string());
            page.effects.extend(effect?);
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(page)
    }

    async fn backlog_page(
        &self,
        bucket: &Bucket,
        point: u64,
        index: u64,
    ) -> Result<(Vec<Change>, Option<PreviewPosition>), ControlError> {
        let page =
            self.unsent_changes(bucket, (HashRange { first: point, last: u64::MAX }, ""), index, PAGE_CHANGES).await?;
        let next = match (page.more, page.range.last.checked_add(1)) {
            (true, _) => Some(PreviewPosition::Backlog(point, page.upto)),
            (false, Some(point)) => Some(PreviewPosition::Backlog(point, 0)),
            (false, None) => self.parked_after(GroupId::ROOT),
        };
        Ok((page.changes, next))
    }

    async fn parked_page(
        &self,
        bucket: &Bucket,
        group: GroupId,
        after: Option<ObjectKey>,
    ) -> Result<(Vec<Change>, Option<PreviewPosition>), ControlError> {
        let page = self.parked_changes(bucket, group, after).await?;
        let mut changes: Vec<Change> = page.changes.into_iter().map(|parked| parked.change).collect();
        // The next page starts after a key, so this one must not end within a key if it can avoid that.
        let cut = changes.get(PAGE_CHANGES as usize).map(|change| change.key.clone());
        let cut = cut.filter(|cut| changes[0].key != *cut);
        changes.retain(|change| cut.as_ref().is_none_or(|cut| change.key < *cut));
        let next = match changes.last().filter(|_| page.more || cut.is_some()) {
            Some(last) => Some(PreviewPosition::Parked(group, Some(last.key.clone()))),
            None => self.parked_after(group),
        };
        Ok((changes, next))
    }

    fn parked_after(&self, group: GroupId) -> Option<PreviewPosition> {
        self.shard_groups().into_iter().find(|next| *next > group).map(|next| PreviewPosition::Parked(next, None))
    }
}

#[cfg(test)]
mod tests {
    use super::PreviewPosition::{Backlog, Parked, Versions};
    use super::*;

    #[test]
    fn a_position_survives_as_text_and_is_not_confused_with_a_key() {
        let (group, key) = (GroupId(3), "a/b".parse().ok());
        for position in [
            Backlog(7, 9),
            Parked(group, None),
            Parked(group, key),
            Versions("a/b".to_owned(), Seq { group, index: 4 }),
        ] {
            assert_eq!(PreviewPosition::parse(&position.to_string()), Some(position));
        }
        assert_eq!(PreviewPosition::parse("backlog/7/9"), None);
    }
}
