//! Reads the settings and the recovery points of both sites, and tries the keys at both.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_gateway_sync::site;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{SiteSettings, UnpairedReason};
use http::{Method, StatusCode};
use tokio::time::sleep;

use super::model::{ACCESS_FOLLOWS, GuardedObject, SharedState};
use super::{BUCKET, WholeSiteOperator};
use crate::client::raw::Call;
use crate::client::sign::Keys;
use crate::sim::handle::text;
use crate::sim::journal::OPERATIONS;
use crate::sim::sites::context::CLIENT_TIMEOUT;
use crate::sim::sites::model::LAG_IS_TRUE;
use crate::sim::sites::plan::SimSide;

/// A gateway of a primary uses its cached identities for up to half a second.
pub const CACHE_AGE: Duration = Duration::from_millis(1200);

impl WholeSiteOperator {
    /// Reads and checks a site's settings. An error says why they could not be read.
    pub(super) async fn observe(&self, side: SimSide) -> Result<SiteSettings, String> {
        let floor = self.model.lock().adopted[side as usize];
        let settings = self.context.site(side).router.site_settings().await.map_err(text)?;
        self.context.journal.report(self.model.lock().check(side, floor, &settings));
        Ok(settings)
    }

    /// Asks a site up to when the standby is complete, and at once looks whether that is true. An error says why there
    /// is no verdict.
    pub(super) async fn check_lag(&self, side: SimSide) -> Result<(), String> {
        let status = site::status(&self.context.site(side).router, self.context.now_ms()).await.map_err(text)?;
        let Some(status) = status else { return Ok(()) };
        let standby = match status.link.role {
            SiteRole::Standby => side,
            role if role.sends() => side.other(),
            _ => return Ok(()),
        };
        let member = status.members.iter().find(|member| member.name.as_str() == BUCKET);
        let Some(complete_ms) = member.and_then(|member| member.complete_ms) else { return Ok(()) };

        let present = self.objects_at(standby).await?;
        let mut missing = self.model.lock().missing(&present).into_iter();
        if let Some((missing, _)) = missing.find(|(_, (writer, ms))| *writer != standby && *ms < complete_ms) {
            let claim = format!("{side:?} reports that {standby:?} is complete until {complete_ms}");
            self.context.journal.report(Err(format!("{LAG_IS_TRUE}: {claim}, but it lacks {missing}")));
        }
        Ok(())
    }

    /// Tries to read the newest object at the standby with the key that was revoked before it, for ever.
    pub(super) async fn keep_prying(&self) {
        for turn in 0..usize::MAX {
            self.context.think(50).await;
            let recent = self.model.lock().guarded.clone();
            let Some(GuardedObject { name, revoked, standby }) = recent else { continue };
            if self.read(standby, &revoked, &name, turn / 4).await == Ok(StatusCode::OK) {
                let served = format!("{standby:?} has served {name} to the revoked {}", revoked.access);
                self.context.journal.report(Err(format!("{ACCESS_FOLLOWS}: {served}")));
            }
        }
    }

    /// An error says why there is no decision.
    pub(super) async fn read(
        &self,
        side: SimSide,
        key: &Keys,
        object: &str,
        gateway: usize,
    ) -> Result<StatusCode, String> {
        let mut client = self.context.site(side).client(gateway, key.clone(), CLIENT_TIMEOUT);
        let status = client.call(Call::object(Method::GET, BUCKET, object)).await.map_err(text)?.status;
        self.context.journal.count(OPERATIONS, 1);
        if status == StatusCode::SERVICE_UNAVAILABLE { Err(format!("{side:?} is unavailable")) } else { Ok(status) }
    }

    /// Checks that a site accepts exactly the keys that `works` selects.
    pub(super) async fn check_keys(&self, side: SimSide, works: impl Fn(&Keys) -> bool) -> Result<(), String> {
        let (keys, object) = {
            let model = self.model.lock();
            (model.keys.clone(), model.objects.keys().next().cloned().ok_or("liveness: no object is left")?)
        };
        for key in keys {
            let status = self.context.until("try a key", || self.read(side, &key, &object, 0)).await;
            let expected = if works(&key) { StatusCode::OK } else { StatusCode::FORBIDDEN };
            if status != expected {
                return Err(format!("{ACCESS_FOLLOWS}: {} gets {status} at {side:?}, and not {expected}", key.access));
            }
        }
        Ok(())
    }

    pub(super) async fn objects_at(&self, side: SimSide) -> Result<BTreeSet<String>, String> {
        Ok(self.context.site(side).records(BUCKET).await?.iter().map(|record| record.key.to_string()).collect())
    }

    /// Waits for a lag of 0, and checks that both sites have the same settings and objects, and decide alike.
    pub(super) async fn converge(&self) -> Result<(), String> {
        let settings = self.context.until("wait for a lag of 0", || self.compare()).await?;
        sleep(CACHE_AGE).await;
        for side in SimSide::BOTH {
            self.check_keys(side, |key| settings.identities.keys.contains_key(&key.access)).await?;
        }
        Ok(())
    }

    /// The outer error says why there is no verdict yet.
    async fn compare(&self) -> Result<Result<SiteSettings, String>, String> {
        let (primary, standby) = (self.context.primary(), self.context.primary().other());
        let (ours, objects) = (self.observe(primary).await?, self.objects_at(primary).await?);
        let Some(link) = ours.link.as_ref().filter(|link| link.is_in_sync()) else {
            return Err(format!("the link is {:?}", ours.link));
        };
        for bucket in &ours.buckets {
            if let Some(reason) = UnpairedReason::of(link, bucket) {
                return Err(format!("{} is unpaired: {reason:?}", bucket.name));
            }
            self.context.site(primary).has_sent(bucket).await?;
        }
        let (theirs, copies) = (self.observe(standby).await?, self.objects_at(standby).await?);
        if theirs.link.as_ref().is_some_and(|link| link.wants_snapshot) {
            return Err("the standby wants another snapshot".to_owned());
        }
        let state = SharedState::of(&ours);
        if SharedState::of(&self.observe(primary).await?) != state || self.objects_at(primary).await? != objects {
            return Err("a change without a response has just taken effect".to_owned());
        }
        let copy = SharedState::of(&theirs);
        Ok(if copy != state {
            Err(format!("{ACCESS_FOLLOWS}: at a lag of 0, the standby has {copy:?}, and not {state:?}"))
        } else if copies != objects || !self.model.lock().missing(&objects).is_empty() {
            Err(format!("standby follows: at a lag of 0, the standby has {copies:?}, and the primary {objects:?}"))
        } else {
            Ok(ours)
        })
    }
}
