//! The clients that change objects at whichever site is the primary, and now and then try the other one.

use std::sync::Arc;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::VersionId;
use http::{Method, StatusCode};

use super::context::SitesContext;
use super::model::{BucketModel, ModelVersion, ModelWrite, key_name};
use super::plan::SimSide;
use crate::body;
use crate::client::raw::{Call, NoReply, Raw, Reply};
use crate::client::xml;
use crate::rng::Rng;
use crate::sim::coding::BLOCK;
use crate::sim::journal::OPERATIONS;
use crate::sim::plan::{Kind, Setting};
use crate::sim::retry::SimOutcome;

/// A writer's key whose every new version replaces the previous one, so that it is never empty.
const ROLLING: usize = 0;
/// A writer's key for the time after a failure, so that an outage does not cost it all of its other keys.
const SPARE: usize = 3;
/// A writer's key for the site that must refuse it.
const STRAY: usize = 4;

/// A site that takes no writes responds with 403.
pub fn outcome_of(reply: Result<Reply, NoReply>) -> Result<SimOutcome, String> {
    SimOutcome::of(reply, Some(StatusCode::FORBIDDEN))
}

pub fn version_of(reply: &Reply) -> Option<VersionId> {
    reply.header("x-amz-version-id")?.parse().ok()
}

/// A PUT whose body is determined by its size.
pub fn put(side: SimSide, key: &str, size: u64) -> Call {
    Call::object(Method::PUT, side.bucket(), key).body(body::make(size, size as usize))
}

pub struct SitesWriter {
    context: Arc<SitesContext>,
    clients: [Raw; 2],
    rng: Rng,
    keys: [Option<usize>; STRAY + 1],
    /// Some bodies are larger than this, so that they become blobs and, with erasure coding, have two stripes.
    large: u64,
}

impl SitesWriter {
    pub fn new(context: Arc<SitesContext>, number: usize) -> Self {
        let clients = SimSide::BOTH.map(|side| context.client(side, number));
        let rng = context.rng(&format!("writer {number}"));
        let erasure = SimSide::BOTH.into_iter().any(|side| context.site(side).plan.has(Kind::Erasure));
        let large = if erasure { 2 * BLOCK as u64 } else { context.site(SimSide::East).plan[Setting::InlineMax] };
        Self { context, clients, rng, keys: Default::default(), large }
    }

    /// Writes objects that exist before replication starts. Only a pass can find those that never change again.
    pub async fn fill(&mut self) {
        for slot in (0..SPARE).chain([SPARE; 3]) {
            self.keys[SPARE] = None;
            self.change(slot, None).await;
        }
    }

    pub async fn run(mut self) {
        let mut works = true;
        loop {
            let pause_ms = if works { self.rng.below(600) } else { 400 };
            self.context.think(pause_ms).await;
            if self.rng.percent(8) {
                let other = self.context.primary().other();
                self.change(STRAY, Some(other)).await;
            }
            let slot = if works { self.rng.below(SPARE as u64) as usize } else { SPARE };
            // In a burst, a key changes again before its previous change is sent.
            for _ in 0..if slot == ROLLING { *self.rng.pick(&[1, 2, 4]) } else { 1 } {
                works = self.change(slot, None).await;
                if !works {
                    break;
                }
            }
        }
    }

    /// Makes one write at the primary, or at `closed` if that site must refuse it. Returns whether it was acknowledged.
    async fn change(&mut self, slot: usize, closed: Option<SimSide>) -> bool {
        let context = self.context.clone();
        let _writing = context.writing.read().await;
        let begun = context.with_log(|log| {
            let side = closed.unwrap_or(log.primary);
            if closed.is_some() && log.closed_since[side as usize].is_none() {
                return None;
            }
            let settled = self.keys[slot].filter(|key| log.model.settled(*key).is_some());
            let key = *self.keys[slot].insert(settled.unwrap_or_else(|| log.model.add_key()));
            let write = self.choose(&mut log.model, key, slot);
            let call = request(side, key, write, log.model.settled(key).unwrap_or_default());
            log.model.begin(key, write);
            log.recent = key;
            context.journal.count(OPERATIONS, 1);
            Some((side, key, write, call, log.closed_since[side as usize]))
        });
        let Some((side, key, write, call, closed_since)) = begun else { return false };
        let multipart = matches!(write, ModelWrite::Put { tags: 0, .. }) && self.rng.percent(15);
        let client = &mut self.clients[side as usize];
        let reply = if multipart { upload(client, call).await } else { client.call(call).await };
        let outcome = outcome_of(reply).unwrap_or_else(|violation| {
            context.journal.report(Err(format!("{violation}: {write:?} of {} at {side:?}", key_name(key))));
            SimOutcome::Unknown
        });
        let (event, now_ms) = (format!("{side:?}: {write:?} of {}", key_name(key)), context.now_ms());
        let made = match outcome {
            SimOutcome::Acknowledged(reply) => {
                version_of(&reply).filter(|_| matches!(write, ModelWrite::Put { .. } | ModelWrite::Delete))
            }
            SimOutcome::Refused | SimOutcome::NotSent => {
                context.with_log(|log| log.model.withdraw(key));
                return false;
            }
            SimOutcome::Unknown => {
                context.journal.note(format!("{event} may have failed"));
                return false;
            }
        };
        let was_closed = context.with_log(|log| {
            log.model.acknowledge(side, key, made, now_ms);
            context.count_acknowledged();
            closed_since.is_some() && log.closed_since[side as usize] == closed_since
        });
        if was_closed {
            context.journal.report(Err(format!("one writer: a site that is not the primary has acknowledged {event}")));
        }
        context.journal.note(event);
        true
    }

    fn choose(&mut self, model: &mut BucketModel, key: usize, slot: usize) -> ModelWrite {
        let (versions, has_versions) = (model.settled(key).unwrap_or_default(), model.versioning != Versioning::Off);
        let position = self.rng.below(versions.len().max(1) as u64) as usize;
        let drawn = versions.get(position).filter(|_| slot < SPARE);
        let write = match (drawn, self.rng.below(10)) {
            (None, _) => None,
            (Some(_), _) if slot == ROLLING && versions.len() > 1 => versions[1].id.map(ModelWrite::DeleteVersion),
            (Some(version), 0 | 1) if !version.is_marker() && version.id.is_some() => {
                Some(ModelWrite::Tag { position, tags: version.tags.unwrap_or(0) % 3 + 1 })
            }
            _ if slot == ROLLING => None,
            (Some(_), 2 | 3) => Some(ModelWrite::Delete),
            (Some(version), 4..=6) if has_versions => version.id.map(ModelWrite::DeleteVersion),
            _ => None,
        };
        write.unwrap_or_else(|| {
            let size = model.new_size(if self.rng.percent(20) { self.large | 1 } else { 0 });
            ModelWrite::Put { size, tags: usize::from(self.rng.percent(20)) }
        })
    }
}

/// `versions` are those of the key before the write.
fn request(side: SimSide, key: usize, write: ModelWrite, versions: &[ModelVersion]) -> Call {
    let name = key_name(key);
    let object = |method| Call::object(method, side.bucket(), &name);
    match write {
        ModelWrite::Put { size, tags: 0 } => put(side, &name, size),
        ModelWrite::Put { size, tags } => {
            let tags: Vec<String> = (0..tags).map(|number| format!("t{number}=v")).collect();
            put(side, &name, size).header("x-amz-tagging", tags.join("&"))
        }
        ModelWrite::Delete => object(Method::DELETE),
        ModelWrite::DeleteVersion(id) => object(Method::DELETE).query("versionId", id),
        ModelWrite::Tag { position, tags } => {
            let tags: Vec<String> =
                (0..tags).map(|at| format!("<Tag><Key>t{at}</Key><Value>v</Value></Tag>")).collect();
            let document = format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.concat());
            let call = object(Method::PUT).query("tagging", "").body(document);
            match versions[position].id.filter(|_| position > 0) {
                Some(id) => call.query("versionId", id),
                None => call,
            }
        }
    }
}

/// Sends a PUT as a multipart upload. It has one part, because any other would need 5 MiB.
async fn upload(client: &mut Raw, put: Call) -> Result<Reply, NoReply> {
    let post = Call { method: Method::POST, ..put.clone().body("") };
    let unfinished = || NoReply::NotSent("the upload has failed before its completion".to_owned());
    let created = client.call(post.clone().query("uploads", "")).await.ok();
    let id = created.and_then(|reply| xml::text(&reply.text(), "UploadId")).ok_or_else(unfinished)?;
    let stored = client.call(put.query("partNumber", 1).query("uploadId", &id)).await.ok();
    let etag = stored.and_then(|reply| reply.header("etag").map(xml::escape)).ok_or_else(unfinished)?;
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    client.call(post.query("uploadId", id).body(parts)).await
}
