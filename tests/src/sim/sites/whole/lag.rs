//! Checks the recovery point that a site's status reports against the objects of the standby.

use std::sync::Arc;

use holdfast_gateway_sync::site;
use holdfast_wire::replication::SiteRole;

use super::{BUCKET, WholeSiteOperator};
use crate::sim::handle::text;
use crate::sim::sites::model::LAG_IS_TRUE;
use crate::sim::sites::plan::SimSide;

impl WholeSiteOperator {
    /// Checks what a site says about the lag, for ever. A round that a fault prevents is skipped.
    pub(super) async fn keep_watching(self: Arc<Self>, side: SimSide) {
        loop {
            self.context.think(if side == self.context.primary() { 600 } else { 150 }).await;
            let _ = self.check_lag(side).await;
        }
    }

    /// Asks a site up to when the standby is complete, and at once looks whether that is true. An error says why there
    /// is no verdict.
    async fn check_lag(&self, side: SimSide) -> Result<(), String> {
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
}
