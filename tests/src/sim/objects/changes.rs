//! Compares the bucket's change feed with the model.

use std::collections::{BTreeMap, BTreeSet};

use http::{Method, StatusCode};

use super::Client;
use super::bucket::{BUCKET, body_of};
use super::model::is_brief;
use crate::client::raw::Call;
use crate::sim::feed::parse_changes;
use crate::webhook::Record;

impl Client {
    /// Pulls all changes after `cursor`, and advances it. An empty cursor stands for the present.
    pub(super) async fn pull(&mut self, cursor: &mut String) -> Result<Vec<Record>, String> {
        let mut records = Vec::new();
        loop {
            let pull = Call::bucket(Method::POST, BUCKET).query("changes", "").query("wait", 0).body(cursor.clone());
            let Some(reply) = self.owner.send(pull).await else { continue };
            if reply.status != StatusCode::OK {
                return Err(format!("availability: a pull of {BUCKET} got {}: {}", reply.status, reply.text()));
            }

            let (page, next) = parse_changes(&reply);
            *cursor = next;
            if page.is_empty() {
                return Ok(records);
            }
            records.extend(page);
        }
    }

    /// Every acknowledged PUT must have a change. Without versions, the last change of a key must describe its object.
    pub(super) fn check_changes(&self, records: &[Record]) -> Result<(), String> {
        let told: BTreeSet<_> = records.iter().map(|it| (it.key(), it.text("/s3/object/eTag").to_owned())).collect();
        if let Some((key, etag)) = self.puts.difference(&told).next() {
            return Err(format!("pulled once: the PUT of {key} with the ETag {etag} has no change"));
        }

        let last: BTreeMap<String, &Record> = records.iter().map(|record| (record.key(), record)).collect();
        for (key, record) in last.into_iter().filter(|_| !self.is_versioned) {
            let model = self.keys.get(&key).ok_or_else(|| format!("told: no write happened for {record:?}"))?;
            let size = record.0["s3"]["object"]["size"].as_u64().filter(|_| record.name().starts_with("ObjectCreated"));
            let expected = model.current().map(|content| body_of(&self.plan, content.number).len() as u64);
            if size != expected && model.abandoned_ms.is_none() && !is_brief(model.current()) {
                return Err(format!("changes fit: {key} has the size {expected:?}, but its last change is {record:?}"));
            }
        }
        Ok(())
    }
}
