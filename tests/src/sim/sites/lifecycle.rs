//! Lifecycle rules in a paired bucket: they wait for replication, and both sites count from the same times.

use holdfast_wire::configuration::BucketChange;
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule, RuleFilter};
use holdfast_wire::replication::DatedRecords;
use http::Method;

use super::context::{RECORDS_MAX, SitesContext};
use super::observer::differences;
use crate::client::raw::Call;
use crate::sim::handle::text;

/// The length of a lifecycle day, in milliseconds.
const DAY_MS: u64 = 200;
/// The prefix of the keys that expire. The model knows none of them.
const BRIEF: &str = "brief/";

impl SitesContext {
    /// Cuts the sites apart for longer than new objects live, and checks that they expire only afterwards.
    pub(super) async fn outlive_rules(&self) -> Result<(), String> {
        let side = self.primary();
        let filter = RuleFilter { prefix: Some(BRIEF.to_owned()), ..RuleFilter::default() };
        let (expiration, noncurrent) = (Some(Expiration::Days(1)), Some(Noncurrent { days: 1, newer: 0 }));
        let rules =
            vec![Rule { id: "brief".to_owned(), enabled: true, filter, expiration, noncurrent, ..Rule::default() }];
        self.set_rules(Some(Lifecycle { rules, day_ms: DAY_MS, size_varies: false })).await;

        self.with_log(|log| log.severed = true);
        let unsent = self.write_new(BRIEF).await;
        // The standby cannot derive from a renamed object when the one under it became noncurrent.
        let source = self.write_new("renamed/").await;
        let target = self.write_new("renamed/").await;
        self.rest(2000, 3000).await;
        let listed = self.until("list the primary", || self.inspect(side)).await;
        if !listed.iter().find(|record| record.key.as_str() == unsent).is_some_and(|newest| !newest.summary.marker) {
            return Err(format!("expiry waits: {unsent} has expired at {side:?}, although it cannot have been sent"));
        }
        self.with_log(|log| log.severed = false);

        let expired = || async {
            let left = self.inspect(side).await?.into_iter().find(|record| record.key.as_str().starts_with(BRIEF));
            left.map_or(Ok(()), |record| Err(format!("{} is still there", record.key)))
        };
        self.until("wait until the sent objects have expired", expired).await;
        let rename = Call::object(Method::PUT, side.bucket(), &target).query("renameObject", "");
        let rename = rename.header("x-amz-rename-source", format!("/{}/{source}", side.bucket()));
        let renamed = self.client(side, 0).call(rename).await.ok().map(|reply| reply.status);
        self.journal.note(format!("operator: rename {source} to {target}: {renamed:?}"));
        self.set_rules(None).await;
        Ok(())
    }

    async fn set_rules(&self, rules: Option<Lifecycle>) {
        let side = self.primary();
        let site = self.site(side);
        self.until("set the lifecycle rules", || site.configure(side.bucket(), BucketChange::Lifecycle(rules.clone())))
            .await;
    }

    /// Writes new keys with this prefix at the primary, and returns the first that it acknowledges.
    async fn write_new(&self, prefix: &str) -> String {
        loop {
            if let Some((key, _)) = self.try_write(self.primary(), prefix).await {
                return key;
            }
        }
    }

    /// Checks that every version became noncurrent at the same time at both sites. The outer error says why there is no
    /// verdict yet.
    pub(super) async fn compare_times(&self) -> Result<Result<(), String>, String> {
        let list = |side| async move {
            let bucket = self.bucket(side).await?.0;
            self.site(side).router.dated_records(&bucket, None, RECORDS_MAX).await.map_err(text)
        };
        let primary = self.primary();
        let [ours, theirs] = DatedRecords::comparable([list(primary).await?, list(primary.other()).await?]);
        let differs =
            || format!("same times: at a lag of 0, the standby {}", differences(&ours.records, &theirs.records));
        Ok((ours == theirs).then_some(()).ok_or_else(differs))
    }
}
