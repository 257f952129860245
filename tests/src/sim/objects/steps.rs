//! The client's S3 requests, and what must follow from each.

use holdfast_cluster::router::RequestModes;
use holdfast_text::timestamp;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::lock::DAY_MS;
use holdfast_wire::request::GetObject;
use http::{Method, StatusCode};

use super::Client;
use super::bucket::{self, BRIEF_BYTES, BUCKET, ENCRYPTION, LENGTH_CLASSES, LIFE_MS, error_code, request};
use super::model::{Content, Start, Version, is_brief};
use crate::client::raw::{Call, Reply};
use crate::sim::handle::get_request;
use crate::sim::journal::ACKNOWLEDGED;
use crate::sim::plan::Kind;

/// Clocks within 30 seconds count as agreeing, so a retention may begin that much early and end that much early.
const DATE_SLACK_MS: u64 = 60_000;

impl Client {
    pub(super) async fn step(&mut self) -> Result<(), String> {
        let key = self.draw_key();
        if self.rng.percent(5) {
            self.owner.turn();
        }

        match self.rng.below(100) {
            0..8 if self.plan.has(Kind::Rewind) => self.rewind().await,
            8..23 if self.plan.has(Kind::Undelete) => self.undelete(&key).await,
            23..26 if self.plan.has(Kind::Versions) && !self.plan.has(Kind::Locks) => {
                let versioning = *self.rng.pick(&[Versioning::Enabled, Versioning::Enabled, Versioning::Suspended]);
                self.is_versioned = true;
                // The model does not depend on the outcome.
                let _ = self.handle.configure(BUCKET, BucketChange::Versioning(versioning)).await;
                Ok(())
            }
            26..30 if self.plan.has(Kind::Tenants) => self.intrude(&key).await,
            0..35 => self.expect_unchanged("durable", &key).await,
            35..45 => self.delete(&key).await,
            45..56 => self.delete_version(&key).await,
            56..63 => self.rename(&key).await,
            _ => self.put(&key).await,
        }
    }

    pub(super) async fn note_quota_refusal(&mut self, key: &str) -> Result<(), String> {
        self.expect_unchanged("quota", key).await?;
        self.journal.record(Kind::Quota);

        self.quota_refusals += 1;
        // The model does not depend on the outcome.
        let _ = self.handle.configure(BUCKET, bucket::quota(self.quota_refusals)).await;
        Ok(())
    }

    /// Checks that the bodies which are certainly stored fit the highest quota that may have been set.
    fn check_quota(&self) -> Result<(), String> {
        let stored = self.admitted.iter().filter(|(number, _)| self.keys.values().any(|key| key.stores(**number)));
        let bytes: u64 = stored.map(|(_, len)| len).sum();
        let limit = bucket::quota_bytes(self.quota_refusals);
        if bytes > limit {
            return Err(format!("quotas hold: a quota of {limit} bytes has admitted {bytes}"));
        }
        Ok(())
    }

    /// Sends a write of `keys`. Returns its reply if it has succeeded, or has one of the error codes in `refusals`.
    async fn write(&mut self, call: Call, keys: &[&str], refusals: &[&str]) -> Result<Option<Reply>, String> {
        let start = self.start();
        let description = format!("{} {} {:?}", call.method, call.path, call.query);
        let Some(reply) = self.owner.send(call).await else {
            keys.iter().for_each(|key| self.abandon(key, start));
            return Ok(None);
        };

        let code = error_code(&reply);
        if code == "QuotaExceeded" && self.plan.has(Kind::Quota) {
            return self.note_quota_refusal(keys[0]).await.map(|()| None);
        }
        if !reply.status.is_success() && !refusals.contains(&code.as_str()) {
            return Err(format!("availability: {description} got {}: {}", reply.status, reply.text()));
        }

        self.journal.count(ACKNOWLEDGED, reply.status.is_success().into());
        Ok(Some(reply))
    }

    async fn put(&mut self, key: &str) -> Result<(), String> {
        let mut start = self.start();
        let number = self.rng.below(1 << 40) * LENGTH_CLASSES + self.rng.below(LENGTH_CLASSES);
        let body = bucket::body_of(&self.plan, number);
        let is_covered = self.plan.has(Kind::Lifecycle) && body.len() < BRIEF_BYTES;
        if self.plan.has(Kind::Quota) && !is_covered {
            self.admitted.insert(number, body.len() as u64);
        }

        let mut put = request(Method::PUT, key).body(body);
        if bucket::is_encrypted(&self.plan, number) {
            put = put.header(ENCRYPTION, "AES256");
        }

        let has_default = bucket::has_default_retention(&self.plan);
        let is_locked = self.plan.has(Kind::Locks) && (has_default || self.rng.percent(50));
        if is_locked && !has_default {
            put = put.header("x-amz-object-lock-mode", "COMPLIANCE");
            put = put.header("x-amz-object-lock-retain-until-date", timestamp::format_exact(start.true_ms + DAY_MS));
        }

        let refusals: &[&str] = if is_locked && !has_default { &["InvalidArgument"] } else { &[] };
        let Some(reply) = self.write(put, &[key], refusals).await? else { return Ok(()) };
        if !reply.status.is_success() {
            // Time can leap past the end of the retention while the request is under way.
            if self.handle.now_ms() < start.true_ms + DAY_MS - DATE_SLACK_MS {
                return Err(format!("availability: the retention of {key} was refused: {}", reply.text()));
            }
            return self.expect_unchanged("durable", key).await;
        }

        self.puts.insert((key.to_owned(), reply.header("etag").unwrap_or_default().replace('"', "")));
        let stamp = self.stamp(key).await;
        start.date_ms = stamp.map_or(start.date_ms, |(_, modified_ms)| modified_ms);
        let true_dates = start.true_ms - DATE_SLACK_MS..self.handle.now_ms() + DATE_SLACK_MS;
        if self.plan.has_any(&[Kind::Rewind, Kind::Lifecycle]) && !true_dates.contains(&start.date_ms) {
            return Err(format!("dates are true: {key} is dated {}, and not within {true_dates:?}", start.date_ms));
        }

        let content = Content { number, expiry_ms: is_covered.then_some(start.date_ms + LIFE_MS) };
        self.model(key).retire(start, true);
        self.model(key).seq = stamp.map(|(seq, _)| seq);

        let id = reply.header("x-amz-version-id").and_then(|id| id.parse::<VersionId>().ok());
        if let Some(id @ VersionId::Of(_)) = id {
            let locked_until_ms = is_locked.then_some(start.true_ms + DAY_MS - DATE_SLACK_MS);
            self.model(key).versions.push(Version { id, content, locked_until_ms });
            if self.plan.has(Kind::Versions) {
                self.journal.record(Kind::Versions);
            }
        } else if self.plan.has(Kind::Locks) {
            return Err(format!("locks hold: a PUT of {key} has made no version"));
        }
        self.expect("durable", key, &[Some(content)], start).await?;
        self.check_quota()
    }

    /// The current object's sequence number and date, if the plan needs them. S3 reports only whole seconds.
    async fn stamp(&mut self, key: &str) -> Option<(Seq, u64)> {
        if !self.plan.has_any(&[Kind::Rewind, Kind::Undelete, Kind::Lifecycle]) {
            return None;
        }

        let head = GetObject { head: true, ..get_request(&self.bucket, key) };
        let got = self.handle.router.get_excerpt(&self.bucket, RequestModes::default(), head).await.ok()?;
        Some((got.object.summary.seq, got.object.summary.modified_ms))
    }

    async fn delete(&mut self, key: &str) -> Result<(), String> {
        let start = self.start();
        let Some(_) = self.write(request(Method::DELETE, key), &[key], &[]).await? else { return Ok(()) };

        self.model(key).retire(start, true);
        self.expect("durable", key, &[None], start).await
    }

    /// Deletes a version that a PUT has made, or the `null` version.
    async fn delete_version(&mut self, key: &str) -> Result<(), String> {
        let start = self.start();
        let versions = self.model(key).versions.clone();
        let older = if self.rng.percent(50) { 0 } else { self.rng.below(versions.len() as u64 + 1) };
        let version = versions.iter().rev().nth(older as usize).copied();
        let id = version.map_or(VersionId::Null, |version| version.id);
        let has_retention = version.is_some_and(|version| version.locked_until_ms.is_some());
        let refusals: &[&str] = if has_retention { &["AccessDenied"] } else { &[] };

        let delete = request(Method::DELETE, key).query("versionId", id);
        let Some(reply) = self.write(delete, &[key], refusals).await? else { return Ok(()) };
        if let Some(version) = version.filter(|_| !reply.status.is_success()) {
            self.journal.record(Kind::Locks);
            return self.expect_locked(key, version).await;
        }
        if version.is_some_and(|version| self.is_locked(version)) {
            return Err(format!("locks hold: version {id} of {key} was deleted during its retention"));
        }

        let current = self.model(key).current();
        let expected = match version {
            Some(version) if Some(version.content) != current => vec![current],
            _ if self.is_versioned => [vec![None], self.model(key).past()].concat(),
            _ => vec![None],
        };
        self.model(key).versions.retain(|version| version.id != id);
        self.retire_unless_destroyed(key, start);
        self.expect("durable", key, &expected, start).await
    }

    /// Only a history retains a version that is deleted by its ID, or the source of a rename.
    fn retire_unless_destroyed(&mut self, key: &str, start: Start) {
        let has_history = self.plan.has(Kind::Rewind);
        self.model(key).retire(start, has_history);
    }

    async fn rename(&mut self, target: &str) -> Result<(), String> {
        let source = self.draw_key();
        if source == target {
            return Ok(());
        }

        let start = self.start();
        let content = self.model(&source).current();
        let may_be_absent = content.is_none() || is_brief(content);
        // A rename across shards is not implemented.
        let refusals: &[&str] = if may_be_absent { &["NotImplemented", "NoSuchKey"] } else { &["NotImplemented"] };
        let rename = request(Method::PUT, target).query("renameObject", "").header("x-amz-rename-source", &source);
        let Some(reply) = self.write(rename, &[target, source.as_str()], refusals).await? else { return Ok(()) };
        if !reply.status.is_success() {
            return self.expect_unchanged("durable", &source).await;
        }
        if content.is_none() {
            return Err(format!("durable: {source} was renamed, although it has no object"));
        }

        self.model(target).retire(start, true);
        self.retire_unless_destroyed(&source, start);
        self.expect("durable", target, &[content], start).await?;
        self.expect("durable", &source, &[None], start).await
    }

    /// Sends a request as the user who has no access.
    async fn intrude(&mut self, key: &str) -> Result<(), String> {
        let method = self.rng.pick(&[Method::GET, Method::PUT, Method::DELETE]).clone();
        if let Some(reply) = self.outsider.send(request(method.clone(), key)).await {
            if reply.status != StatusCode::FORBIDDEN {
                return Err(format!("tenants apart: another user's {method} of {key} got {}", reply.status));
            }
            self.journal.record(Kind::Tenants);
        }
        self.expect_unchanged("tenants apart", key).await
    }
}
