//! A client that writes versions under compliance retention, and keeps trying to delete them. No run lasts as long as
//! the retention, so only a wrong time lets that succeed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, Period};
use holdfast_wire::object::{Attributes, NewBody};
use holdfast_wire::request::{DeleteKey, PutObject, Write, WriteOutcome};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::archive::create_bucket;
use super::undelete::{UndeleteState, write};

const PAUSE: Duration = Duration::from_millis(300);

/// Runs the client in its own bucket until it is told to stop.
pub async fn run_client(router: Router, state: Arc<Mutex<UndeleteState>>) {
    let bucket = create_bucket(&router, "vault").await;
    let default = Some(DefaultRetention { mode: LockMode::Compliance, period: Period::Days(1) });
    for change in [BucketChange::Versioning(Versioning::Enabled), BucketChange::Lock(BucketLock { default })] {
        while router.change_bucket(bucket.name.clone(), change.clone()).await.is_err() {
            sleep(PAUSE).await;
        }
    }

    let key: ObjectKey = "locked".parse().expect("a key");
    let mut versions = Vec::new();
    while !state.lock().enough {
        sleep(PAUSE).await;
        let put = PutObject {
            bucket: bucket.id,
            key: key.clone(),
            condition: WriteCondition::default(),
            owner: "vault".to_owned(),
            attributes: Attributes::default(),
            etag: "0".repeat(32),
            checksum: None,
            body: NewBody::Inline("body".into()),
        };
        let Ok(WriteOutcome::Stored { version, .. }) = write(&router, &bucket, &key, Write::Put(put)).await else {
            continue;
        };
        versions.push(DeleteKey { version, ..DeleteKey::current(key.clone(), WriteCondition::default()) });

        let delete = Write::Delete { bucket: bucket.id, keys: versions.clone(), bypass_governance: false };
        if let Ok(WriteOutcome::Deleted { keys, .. }) = write(&router, &bucket, &key, delete).await {
            let mut state = state.lock();
            match keys.iter().flatten().count() {
                0 => state.back += 1,
                lost => state.violations.push(format!("{lost} of {} locked versions were deleted", keys.len())),
            }
        }
    }
    state.lock().ended = true;
}
