//! Compares one page of all versions with a standby's.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::ObjectKey;
use holdfast_wire::replication::{DatedRecords, ListedRecord};

use super::findings::{self, PassFinding, PassPage};
use super::pass::{PassError, PassStep};
use crate::replication::ReplicationError;
use crate::replication::compare::{Compared, merge};
use crate::replication::gate::proof::Loss;
use crate::replication::gate::repair::Repair;
use crate::replication::partner::Partner;

/// The most versions that are listed at a time on each side.
const PAGE: u32 = 1000;

impl PassStep {
    pub async fn compare_with_standby(&self) -> Result<PassPage, PassError> {
        let partner = self.replicator.partner(&self.bucket, &self.link.other).await?;
        let mut compared = self.list_both(&partner).await?;
        let mut found: Vec<_> = compared.pairs.iter().filter_map(PassFinding::of_pair).collect();
        if !self.pass.cause.is_repair() && !found.is_empty() {
            let sending = self.settle(&found).await?;
            let again = self.list_both(&partner).await?;
            (compared, found) = findings::confirm(&compared, again);
            found.retain(|finding| !sending.contains(&finding.key));
        }
        self.pass_gate(&partner, &compared, &found).await?;
        let Compared { pairs, after, done } = compared;
        let mut page = PassPage { after, done, versions: pairs.len() as u64, bytes_read: 0, findings: found };
        let sample: Vec<ListedRecord> = pairs
            .into_iter()
            .filter_map(|(ours, theirs)| ours.filter(|ours| theirs.is_some_and(|theirs| theirs.digest == ours.digest)))
            .filter(|record| findings::is_sampled(&self.pass, record))
            .collect();
        self.compare_data(&partner, &sample, &mut page).await?;
        Ok(page)
    }

    /// Demands a proof for whatever repairing the findings would destroy.
    async fn pass_gate(&self, partner: &Partner, compared: &Compared, found: &[PassFinding]) -> Result<(), PassError> {
        let keys: BTreeSet<&ObjectKey> = found.iter().map(|finding| &finding.key).collect();
        let mut losses = BTreeMap::<&ObjectKey, Vec<Loss>>::new();
        for (ours, theirs) in &compared.pairs {
            let Some(theirs) = theirs.as_ref().filter(|theirs| keys.contains(&theirs.key)) else { continue };
            let ours = ours.as_ref().map(|ours| (&ours.summary, &ours.lock));
            let loss = Loss::between(ours, (&theirs.summary, &theirs.lock), self.replicator.lock_time_ms());
            if let Some(loss) = loss {
                losses.entry(&theirs.key).or_default().push(loss);
            }
        }
        if self.pass.cause.is_repair() && !losses.is_empty() {
            let progress = self.replicator.progress_now(&self.bucket).await.map_err(ReplicationError::from)?;
            let mut repair = Repair::new(&self.replicator, &self.bucket, self.pass.began_ms, &progress);
            for (key, losses) in &mut losses {
                repair.prove(key, losses).await.map_err(ReplicationError::from)?;
            }
        }
        for (key, losses) in losses {
            // A loss that has vanished since the listing is no obstacle, but the key's other losses may be.
            let clear = |losses| Box::pin(self.replicator.clear_at_standby(&self.bucket, partner, key, losses));
            if !clear(losses.clone()).await? {
                for loss in losses {
                    clear(vec![loss]).await?;
                }
            }
        }
        Ok(())
    }

    /// Lists the standby first. Whatever it shows that is then gone here has its change in the backlog by now, and
    /// whatever it lacks cannot be explained by a removal that came after our listing.
    async fn list_both(&self, partner: &Partner) -> Result<Compared, ReplicationError> {
        let limit = findings::page_limit(&self.pass, PAGE);
        let theirs = partner.dated_records(self.pass.after.clone(), limit).await?;
        let ours = self.replicator.router().dated_records(&self.bucket, self.pass.after.clone(), limit).await?;
        let [ours, theirs] = DatedRecords::comparable([ours, theirs]);
        Ok(merge(ours, theirs))
    }

    /// Compares the data of versions whose records are equal.
    async fn compare_data(
        &self,
        partner: &Partner,
        sample: &[ListedRecord],
        page: &mut PassPage,
    ) -> Result<(), ReplicationError> {
        let here = |at: usize| self.replicator.data_checksum(&self.bucket, &sample[at].key, sample[at].summary.seq);
        let ours = self.read_each(sample.len(), here).await?;
        let mut readable = Vec::new();
        for (record, checksum) in sample.iter().zip(ours) {
            match checksum {
                Ok(checksum) => readable.extend(checksum.map(|checksum| (record, checksum))),
                Err(error) => {
                    // The standby may have the last good copy, so nothing is sent.
                    let finding = PassFinding::new(record, &format!("cannot be read at this site: {error}"));
                    page.findings.push(PassFinding { difference: None, ..finding });
                }
            }
        }
        let readable = &readable[..];
        let there = |at: usize| partner.data_checksum(&readable[at].0.key, readable[at].0.summary.seq);
        let theirs = self.read_each(readable.len(), there).await?;
        for (&(record, ours), theirs) in readable.iter().zip(theirs) {
            match theirs {
                // It has been removed since the listing.
                Ok(None) => {}
                Ok(Some(theirs)) => {
                    page.bytes_read += record.summary.size;
                    if theirs != ours {
                        page.findings.push(PassFinding::damaged(record, "has different data at the standby"));
                    }
                }
                Err(error) => {
                    page.findings.push(PassFinding::damaged(record, &format!("cannot be read at the standby: {error}")))
                }
            }
        }
        Ok(())
    }
}
