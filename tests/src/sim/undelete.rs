//! A client that deletes, overwrites and undeletes objects. It tracks which objects must still be recoverable, and
//! their contents.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_cluster::router::{RequestModes, RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::deleted::Undelete;
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::object::{Attributes, NewBody};
use holdfast_wire::request::{DeleteKey, PutObject, Refusal, Write, WriteOutcome};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::archive::{create_bucket, get};
use super::cluster::UNDELETE;
use crate::rng::Rng;

/// The state and results of this client, or of those that [rewind](super::rewind) and [test locks](super::retention).
#[derive(Debug, Default)]
pub struct UndeleteState {
    /// The number of undeletes or rewinds that were read back, or of deletes that locks have stopped.
    pub back: u64,
    /// The number of those whose window had expired.
    pub too_late: u64,
    /// The violation that was found, if any.
    pub violations: Vec<String>,
    /// Tells the client to stop.
    pub enough: bool,
    /// Whether the client has stopped.
    pub ended: bool,
}

/// An object that was put, by its number.
#[derive(Clone)]
struct WrittenObject {
    seq: Seq,
    text: String,
}

/// One key's current object, and its deleted objects with their earliest possible deletion times.
struct KeyModel {
    key: ObjectKey,
    holds: Option<WrittenObject>,
    gone: Vec<(WrittenObject, Instant)>,
}

/// Runs the client in its own bucket until it is told to stop.
pub async fn run_client(router: Router, mut rng: Rng, told: Arc<Mutex<UndeleteState>>) {
    let bucket = create_bucket(&router, "regret").await;
    for number in 0.. {
        let key: ObjectKey = format!("{number}").try_into().expect("a key");
        let mut model = KeyModel { key, holds: None, gone: Vec::new() };
        for step in 0..12 {
            if told.lock().enough {
                told.lock().ended = true;
                return;
            }
            sleep(Duration::from_millis(rng.below(400))).await;
            match one(&router, &bucket, &mut model, &mut rng, number * 100 + step, &told).await {
                Ok(()) => {}
                // The state of this key is now unknown, so continue with another.
                Err(_) => break,
            }
        }
    }
}

pub(super) async fn write(
    router: &Router,
    bucket: &Bucket,
    key: &ObjectKey,
    write: Write,
) -> Result<WriteOutcome, RouteError> {
    router.write(bucket, key, RequestModes::default(), write).await.map(|written| written.outcome)
}

async fn one(
    router: &Router,
    bucket: &Bucket,
    model: &mut KeyModel,
    rng: &mut Rng,
    number: u64,
    told: &Mutex<UndeleteState>,
) -> Result<(), RouteError> {
    let key = model.key.clone();
    let began = Instant::now();
    let choice = rng.below(10);
    if choice < 4 {
        let text = format!("body {number} {}", "x".repeat(rng.below(300) as usize));
        let put = PutObject {
            bucket: bucket.id,
            key: key.clone(),
            condition: WriteCondition::default(),
            owner: "regret".to_owned(),
            attributes: Attributes::default(),
            etag: format!("{number:032x}"),
            checksum: None,
            body: NewBody::Inline(Bytes::from(text.clone().into_bytes())),
        };
        if let WriteOutcome::Stored { seq, .. } = write(router, bucket, &key, Write::Put(put)).await? {
            let before = model.holds.replace(WrittenObject { seq, text });
            model.gone.extend(before.map(|thing| (thing, began)));
        }
        return Ok(());
    }
    if choice < 6 {
        let keys = vec![DeleteKey::current(key.clone(), WriteCondition::default())];
        let delete = Write::Delete { bucket: bucket.id, keys, bypass_governance: false };
        write(router, bucket, &key, delete).await?;
        model.gone.extend(model.holds.take().map(|thing| (thing, began)));
        return Ok(());
    }
    let seq = model.gone.last().filter(|_| choice == 9).map(|(thing, _)| thing.seq);
    let replace = rng.percent(50);
    let undelete = Undelete { bucket: bucket.id, key: key.clone(), seq, replace };
    let violation = |what: String| told.lock().violations.push(format!("{key}: {what}"));
    match write(router, bucket, &key, Write::Undelete(undelete)).await {
        Ok(WriteOutcome::Stored { seq, .. }) => {
            // The newest object is the default, so its number can be omitted.
            model.gone.sort_by_key(|(thing, _)| thing.seq);
            let Some((thing, _)) = model.gone.pop() else {
                violation("an object was restored although none was deleted".to_owned());
                return Ok(());
            };
            if model.holds.is_some() && !replace {
                violation("the current object was replaced without a request to replace it".to_owned());
            }
            let before = model.holds.replace(WrittenObject { seq, text: thing.text });
            model.gone.extend(before.map(|thing| (thing, began)));
            let found = get(router, bucket, &key).await?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            let wanted = model.holds.as_ref().map(|thing| thing.text.as_str());
            if found.as_deref() != wanted {
                violation(format!("{wanted:?} was restored, but {found:?} was read"));
            }
            told.lock().back += 1;
        }
        Ok(other) => violation(format!("unexpected undelete result: {other:?}")),
        Err(RouteError::Refused(Refusal::InTheWay)) => {
            if model.holds.is_none() || replace {
                violation("undelete was refused although no current object blocks it".to_owned());
            }
        }
        Err(RouteError::Refused(Refusal::NotKept)) => {
            model.gone.sort_by_key(|(thing, _)| thing.seq);
            if let Some((_, since)) = model.gone.pop() {
                // The decision was made no later than now, and the deletion took effect no earlier than it began.
                let at_most = since.elapsed();
                if at_most < UNDELETE {
                    let ms = at_most.as_millis();
                    violation(format!("evicted at most {ms} ms after its deletion"));
                }
                // All deleted objects are older than the window.
                model.gone.clear();
                told.lock().too_late += 1;
            }
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
