//! Sends changes to a notification target as events.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, ReaderRef};
use holdfast_wire::id::ClusterId;

use super::{Outlet, OutletLimits};
use crate::feed::delivery::outcome::{SendReceipt, SendResult};
use crate::feed::delivery::policy::SendPolicy;
use crate::feed::delivery::window::Load;
use crate::feed::event::{Event, EventSource};
use crate::feed::rules::NotificationRules;
use crate::feed::targets::TargetRegistry;

pub struct EventOutlet<'a> {
    pub targets: &'a TargetRegistry,
    pub region: &'a str,
    pub reader: &'a ReaderRef,
}

#[async_trait::async_trait]
impl Outlet for EventOutlet<'_> {
    type Rules = NotificationRules;

    const POLICY: SendPolicy = SendPolicy::Events;

    fn rules(&self, bucket: &Bucket) -> Result<NotificationRules, String> {
        NotificationRules::of(bucket).map_err(|error| format!("the notification rules cannot be read: {error}"))
    }

    fn wants(&self, rules: &NotificationRules, change: &Change) -> bool {
        rules.matching(&self.reader.name, change).is_some()
    }

    async fn limits(&self, _: Option<&NotificationRules>) -> Option<OutletLimits> {
        let limits = self.targets.get(&self.reader.name).await.ok()?.limits();
        Some(OutletLimits { remote: self.reader.name.clone(), limits })
    }

    async fn send(&self, load: &Load, bucket: &Bucket, cluster: ClusterId, rules: &NotificationRules) -> SendResult {
        let target = self.targets.get(&self.reader.name).await?;
        let source = EventSource { bucket, region: self.region, cluster };
        let event_of = |change: &Change| {
            Event::of_change(&source, change, rules.matching(&self.reader.name, change)?, target.format())
        };
        let events: Vec<Event> = match load {
            Load::Changes(_) | Load::Scouted(_) => load.changes().iter().filter_map(event_of).collect(),
            Load::Gap(gap) => vec![Event::of_gap(&source, self.reader.group, gap, target.format())],
        };
        // An operator may have lowered the limit since the job was taken.
        for batch in events.chunks(target.limits().batch.max(1)) {
            target.send(batch).await?;
        }
        Ok(SendReceipt::Confirmed)
    }
}
