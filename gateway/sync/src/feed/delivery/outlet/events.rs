//! Sends changes to a notification target as events.

use futures::future::BoxFuture;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, ReaderRef};
use holdfast_wire::id::{ClusterId, ObjectKey};

use super::{Outlet, OutletLimits};
use crate::feed::delivery::outcome::{SendError, SendReceipt, SendResult};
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

impl Outlet for EventOutlet<'_> {
    type Rules = NotificationRules;

    const POLICY: SendPolicy = SendPolicy::Events;

    fn rules(&self, bucket: &Bucket) -> Result<NotificationRules, String> {
        NotificationRules::of(bucket).map_err(|error| format!("the notification rules cannot be read: {error}"))
    }

    fn wants(&self, rules: &NotificationRules, change: &Change) -> bool {
        rules.matching(&self.reader.name, change).is_some()
    }

    fn limits<'a>(&'a self, _: Option<&'a NotificationRules>) -> BoxFuture<'a, Option<OutletLimits>> {
        Box::pin(async move {
            let limits = self.targets.get(&self.reader.name).await.ok()?.limits();
            Some(OutletLimits { remote: self.reader.name.clone(), limits })
        })
    }

    fn send<'a>(
        &'a self,
        load: &'a Load,
        bucket: &'a Bucket,
        cluster: ClusterId,
        rules: &'a NotificationRules,
    ) -> BoxFuture<'a, SendResult> {
        Box::pin(async move {
            let target = self.targets.get(&self.reader.name).await?;
            let source = EventSource { bucket, region: self.region, cluster, target: &self.reader.name };
            if let Load::Gap(gap) = load {
                target.send(&[Event::of_gap(&source, self.reader.group, gap, target.format())]).await?;
                return Ok(SendReceipt::Confirmed);
            }
            let event_of = |change: &Change| {
                let event =
                    Event::of_change(&source, change, rules.matching(&self.reader.name, change)?, target.format());
                Some((change.key.clone(), event?))
            };
            let (keys, events): (Vec<ObjectKey>, Vec<Event>) = load.changes().iter().filter_map(event_of).unzip();
            let mut sent = 0;
            // An operator may have lowered the limit since the job was taken.
            for batch in events.chunks(target.limits().batch.max(1)) {
                if let Err(error) = target.send(batch).await {
                    let positions = (0..sent).chain(error.confirmed().iter().map(|position| sent + position));
                    let confirmed = positions.map(|position| keys[position].clone()).collect();
                    return Err(SendError { confirmed, ..SendError::from(error) });
                }
                sent += batch.len();
            }
            Ok(SendReceipt::Confirmed)
        })
    }
}
