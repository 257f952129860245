//! Reads and changes the root group's record of a pair of sites. Reads are always strong.

use std::collections::BTreeSet;

use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::request::{Response, RootRequest, TrailingField};
use holdfast_wire::site::{OVERVIEW_BUCKETS, SiteChange, SiteLink, SiteProgress, SiteQuery, SiteReading, SiteSettings};

use super::identities::unexpected_response;
use super::{RouteError, Router};

impl Router {
    /// The link to the other site, if there is one. It may be [abridged](SiteLink::abridged).
    pub async fn site(&self) -> Result<Option<SiteLink>, RouteError> {
        let request = RootRequest::Identities { known: u64::MAX, copy: TrailingField(None) };
        match self.core.ask_root(request, self.core.deadline()).await? {
            Response::Identities(_, site) => Ok(site.0.map(|it| *it)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// The link, all identities and all buckets at one log index.
    pub async fn site_settings(&self) -> Result<SiteSettings, RouteError> {
        let deadline = self.core.deadline();
        let read = self.identity_copy().read_settings(|request| self.core.ask_root(request, deadline)).await?;
        read.ok_or_else(unexpected_response)
    }

    /// The cluster's data format as the nodes have reported it; 0 if none has.
    pub fn site_format(&self) -> u8 {
        let view = self.core.view();
        view.nodes().filter_map(|node| node.heard.as_ref()?.heartbeat.cluster_format).max().unwrap_or(0)
    }

    /// Fails while [`site_format`](Self::site_format) may be 0 only because no voter of the root group has been heard.
    pub fn check_format_is_known(&self) -> Result<(), RouteError> {
        let view = self.core.view();
        let mut heard = view.nodes().filter_map(|node| node.heard.as_ref());
        if self.site_format() > 0
            || heard.any(|heard| heard.heartbeat.groups.iter().any(|it| it.group == GroupId::ROOT))
        {
            return Ok(());
        }
        Err(RouteError::SlowDown("the cluster's data format is not known yet".to_owned()))
    }

    /// Whether the root group understands [`read_site`](Self::read_site).
    pub fn has_site_changes(&self) -> bool {
        // An unfinalized 0.3.0 has only the site protocol without pages.
        holdfast_wire::needed_for_protocol!(5);

        self.site_format() >= SITE_CHANGES_FORMAT
    }

    /// The link, all identities and the selected buckets at one log index.
    pub async fn read_site(&self, query: SiteQuery) -> Result<SiteReading, RouteError> {
        let deadline = self.core.deadline();
        let read = self.identity_copy().read_site(&query, |request| self.core.ask_root(request, deadline));
        Box::pin(read).await?.ok_or_else(unexpected_response)
    }

    /// All pages of [`SiteQuery::Overview`], with the buckets by name. The log index is that of the first page, which no
    /// bucket precedes, and the rest is that of the last, which no bucket follows.
    pub async fn site_overview(
        &self,
        also: &BTreeSet<BucketId>,
        after_index: u64,
        samples: u32,
    ) -> Result<SiteReading, RouteError> {
        let query = |first: BucketId| {
            let also = also.range(first..).take(OVERVIEW_BUCKETS + 1).copied().collect();
            SiteQuery::Overview { first, also, after_index, samples }
        };

        let mut merged = self.read_site(query(BucketId(0))).await?;
        while let Some(first) = merged.next {
            let page = self.read_site(query(first)).await?;
            let mut earlier = std::mem::replace(&mut merged, page);
            earlier.settings.buckets.append(&mut merged.settings.buckets);
            earlier.replications.append(&mut merged.replications);
            merged.settings.buckets = earlier.settings.buckets;
            merged.replications = earlier.replications;
            merged.index = earlier.index;
        }
        merged.settings.buckets.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(merged)
    }

    /// `None` until the cluster has format 5.
    pub async fn site_progress(&self) -> Result<Option<SiteProgress>, RouteError> {
        if !self.has_site_changes() {
            return Ok(None);
        }
        Ok(Some(self.read_site(SiteQuery::Link).await?.progress))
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
