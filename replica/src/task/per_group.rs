//! Work that is done for each group, side by side: a slow one holds up no other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use crate::group::RaftGroup;
use crate::node::Host;

/// Does `work` for every group of the node, again and again, with at least `every` between two beginnings for one group.
pub async fn each_group<W: Future<Output = ()>>(host: &Host, every: Duration, work: impl Fn(Arc<RaftGroup>) -> W) {
    let (mut busy, mut running) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        for group in host.groups().into_iter().filter(|group| busy.insert(group.id())) {
            let (id, work) = (group.id(), work(group));
            running.push(async move {
                work.await;
                id
            });
        }
        let again = Instant::now() + every;
        loop {
            tokio::select! {
                () = sleep_until(again) => break,
                Some(done) = running.next() => busy.remove(&done),
            };
        }
    }
}
