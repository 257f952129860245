//! Reads and changes the root group's record of a pair of sites. Reads are always strong.

use holdfast_wire::identity::Identities;
use holdfast_wire::request::{Response, RootRequest};
use holdfast_wire::site::{SiteChange, SiteLink, SiteSettings};

use super::{RouteError, Router};

impl Router {
    /// The link to the other site, if there is one.
    pub async fn site(&self) -> Result<Option<SiteLink>, RouteError> {
        Ok(self.identities_and_site(u64::MAX).await?.1)
    }

    /// The identities if they are newer than revision `known`, and the link. The identities are not older than the link.
    pub async fn identities_and_site(&self, known: u64) -> Result<(Option<Identities>, Option<SiteLink>), RouteError> {
        match self.core.ask_root(RootRequest::Identities { known }, self.core.deadline()).await? {
            Response::Identities(identities, site) => Ok((identities.map(|it| *it), site.0.map(|it| *it))),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// The link, all identities and all buckets at one log index.
    pub async fn site_settings(&self) -> Result<SiteSettings, RouteError> {
        match self.core.ask_root(RootRequest::SiteSettings, self.core.deadline()).await? {
            Response::SiteSettings(settings) => Ok(*settings),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Changes the link, and returns it once every shard has the site's buckets; `None` if there is no link any more.
    pub async fn change_site(&self, change: SiteChange) -> Result<Option<SiteLink>, RouteError> {
        let (request, is_routine) = (self.core.request_id(), change.is_routine());
        let response = self.core.lead_root(RootRequest::ChangeSite { request, change }).await;
        if !is_routine {
            self.forget_buckets();
        }
        match response? {
            Response::Site(link) => Ok(link.map(|link| *link)),
            Response::RootRefused(refusal) => Err(RouteError::Root(refusal)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }
}
