//! Reads both sites, and checks what they show and what they claim against the model.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{Era, ListedRecord, ProgressSelection, SiteRole};
use http::{Method, StatusCode};

use super::context::SitesContext;
use super::model::{FOLLOWS, LAG_IS_TRUE, ModelVersion, key_name};
use super::plan::SimSide;
use crate::body;
use crate::client::raw::{Call, Raw};
use crate::sim::handle::text;
use crate::sim::journal::OPERATIONS;

impl SitesContext {
    /// Reads keys at the primary and then at the standby, for ever.
    pub async fn keep_reading(&self) {
        let mut clients = SimSide::BOTH.map(|side| self.client(side, 1));
        let mut rng = self.rng("reader");
        loop {
            self.think(rng.below(500)).await;
            let (recent, count) = self.with_log(|log| (log.recent, log.model.key_count()));
            let key = if rng.percent(70) { recent } else { rng.below(count as u64) as usize };
            self.read_both(&mut clients, key).await;
        }
    }

    pub async fn read_both(&self, clients: &mut [Raw; 2], key: usize) {
        let primary = self.primary();
        for side in [primary, primary.other()] {
            self.journal.report(self.read(&mut clients[side as usize], side, key).await);
        }
    }

    async fn read(&self, client: &mut Raw, side: SimSide, key: usize) -> Result<(), String> {
        let (name, began) = (key_name(key), self.with_log(|log| log.model.now()));
        let Ok(reply) = client.call(Call::object(Method::GET, side.bucket(), &name)).await else { return Ok(()) };
        let seen = match reply.status {
            StatusCode::OK => {
                let size = reply.body.len() as u64;
                body::verify(size, &reply.body).map_err(|fault| format!("integrity: {name} at {side:?}: {fault}"))?;
                let tags = reply.header("x-amz-tagging-count").and_then(|count| count.parse().ok()).unwrap_or(0);
                Some(ModelVersion { id: None, size, tags: Some(tags) })
            }
            StatusCode::NOT_FOUND if reply.text().contains("NoSuchKey") => None,
            StatusCode::SERVICE_UNAVAILABLE => return Ok(()),
            status => return Err(format!("availability: a read of {name} at {side:?} got {status}: {}", reply.text())),
        };
        let completed = seen.filter(|_| reply.header("x-amz-replication-status") == Some("COMPLETED"));
        self.journal.count(OPERATIONS, 1);
        self.with_log(|log| {
            if let Some(version) = &completed {
                log.model.completed(side.other(), began, key, version);
            }
            log.model.check_read(side, began, key, seen.as_ref())
        })
    }

    /// Asks a site up to when the standby is complete, and at once looks whether that is true.
    pub async fn check_lag(&self, side: SimSide) -> Result<(), String> {
        let (site, began) = (self.site(side), self.with_log(|log| log.model.now()));
        let (bucket, link) = self.bucket(side).await?;
        if link.role.takes_writes() {
            self.journal.report(self.with_log(|log| log.model.check_writer(side, Era::of(&bucket))));
        }
        let progress = site.router.replications(ProgressSelection::Of(bucket.id)).await.map_err(text)?.pop();
        let asked_ms = self.now_ms();
        let (standby, backlog) = match link.role {
            SiteRole::Standby => (side, None),
            role if role.sends() => (side.other(), site.router.replication_backlog(&bucket).await),
            _ => return Ok(()),
        };
        if let Some(until_ms) = progress.and_then(|progress| progress.complete_until(&link, backlog.as_ref(), asked_ms))
        {
            self.with_log(|log| log.model.arrived(standby, began, until_ms, LAG_IS_TRUE));
        }
        self.inspect(standby).await.map(drop)
    }

    /// Lists and checks all versions of a site. An error says why the site could not be listed.
    pub async fn inspect(&self, side: SimSide) -> Result<Vec<ListedRecord>, String> {
        let (site, began) = (self.site(side), self.with_log(|log| log.model.now()));
        let records = site.records(side.bucket()).await?;
        self.journal.report(self.with_log(|log| log.model.check_listing(side, began, &records)));
        Ok(records)
    }

    /// Waits for a lag of 0, checks that both sites are equal then, and returns their versions. Writers must be paused.
    pub async fn converge(&self, read_data: bool) -> Result<Vec<ListedRecord>, String> {
        let records = self.until("wait for a lag of 0", || self.compare(read_data)).await?;
        let standby = self.primary().other();
        self.with_log(|log| log.caught_up(standby, LAG_IS_TRUE));
        self.until("list the standby", || self.inspect(standby)).await;
        Ok(records)
    }

    /// The outer error says why there is no verdict yet.
    async fn compare(&self, read_data: bool) -> Result<Result<Vec<ListedRecord>, String>, String> {
        let (primary, standby) = (self.primary(), self.primary().other());
        let ours = self.inspect(primary).await?;
        let (bucket, _) = self.bucket(primary).await?;
        self.site(primary).has_sent(&bucket).await?;
        let theirs = self.inspect(standby).await?;
        if read_data && theirs == ours {
            let copy = self.bucket(standby).await?.0;
            for record in ours.iter().filter(|record| !record.summary.marker) {
                self.check_data(primary, &bucket, record).await?;
                self.check_data(standby, &copy, record).await?;
            }
        }
        let times = self.compare_times().await?;
        if self.inspect(primary).await? != ours {
            return Err("a write without a response has just taken effect".to_owned());
        }
        let differs = || format!("{FOLLOWS}: at a lag of 0, the standby {}", differences(&ours, &theirs));
        Ok((theirs == ours).then(|| ours.clone()).ok_or_else(differs).and_then(|records| times.map(|()| records)))
    }

    /// Reads and checks the bytes of a version. An error says why they could not be read.
    async fn check_data(&self, side: SimSide, bucket: &Bucket, record: &ListedRecord) -> Result<(), String> {
        let ListedRecord { key, summary, .. } = record;
        let bytes = self.site(side).read(bucket, key.as_str(), Some(summary.version())).await.map_err(text)?;
        if bytes != body::make(summary.size, summary.size as usize) {
            self.journal.report(Err(format!("{FOLLOWS}: {side:?} has wrong bytes for {record:?}")));
        }
        Ok(())
    }
}

/// Describes how the listing `found` differs from `expected`.
pub fn differences(expected: &[ListedRecord], found: &[ListedRecord]) -> String {
    let only = |these: &[ListedRecord], those: &[ListedRecord]| {
        let records = these.iter().filter(|record| !those.contains(record));
        let describe = |ListedRecord { key, summary, digest, .. }: &ListedRecord| {
            format!("{key} {} of {} bytes, digest {digest:x}", summary.seq, summary.size)
        };
        records.map(describe).collect::<Vec<_>>()
    };
    format!("lacks {:?}, and has {:?}", only(expected, found), only(found, expected))
}
