//! A process's one copy of the identities, which its gateway and its admin API share.
//!
//! The copy is never used unchecked. Every read names it to the root group, and applies the changes in the response.

use holdfast_wire::identity::{Identities, IdentityUpdate};
use holdfast_wire::request::{Response, RootRequest, TrailingField};
use holdfast_wire::site::{SiteLink, SiteQuery, SiteReading, SiteSettings};
use parking_lot::Mutex;

#[derive(Default)]
pub struct IdentityCopy {
    newest: Mutex<Identities>,
    /// Orders this process's changes. Of concurrent ones, the root group would accept only one.
    pub(crate) changing: tokio::sync::Mutex<()>,
}

/// The result of a linearizable read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRead {
    pub identities: Identities,
    /// The link to another site, [for access](SiteLink::for_access). The identities are not older than it.
    pub site: Option<SiteLink>,
}

impl IdentityCopy {
    /// Reads the identities through `ask`, which sends a request to the root group. Returns `None` for an unexpected
    /// response.
    pub async fn read<E, F: Future<Output = Result<Response, E>>>(
        &self,
        ask: impl Fn(RootRequest) -> F,
    ) -> Result<Option<IdentityRead>, E> {
        for base in self.bases() {
            let copy = TrailingField(Some(base.stamp()));
            let response = ask(RootRequest::Identities { known: 0, copy }).await?;
            let Response::IdentityUpdate(update, site) = response else { break };
            if let Some(identities) = self.update(&base, *update) {
                return Ok(Some(IdentityRead { identities, site: site.map(|link| *link) }));
            }
        }
        Ok(None)
    }

    /// Like [`read`](Self::read), with everything else that concerns a pair of sites.
    pub async fn read_settings<E, F: Future<Output = Result<Response, E>>>(
        &self,
        ask: impl Fn(RootRequest) -> F,
    ) -> Result<Option<SiteSettings>, E> {
        for base in self.bases() {
            let response = ask(RootRequest::SiteSettings { copy: base.stamp() }).await?;
            let Response::SiteSettings(settings, update) = response else { break };
            if let Some(identities) = self.update(&base, *update) {
                return Ok(Some(SiteSettings { identities, ..*settings }));
            }
        }
        Ok(None)
    }

    /// Like [`read_settings`](Self::read_settings), with only the buckets that `query` selects.
    pub async fn read_site<E, F: Future<Output = Result<Response, E>>>(
        &self,
        query: &SiteQuery,
        ask: impl Fn(RootRequest) -> F,
    ) -> Result<Option<SiteReading>, E> {
        for base in self.bases() {
            let response = ask(RootRequest::ReadSite { copy: base.stamp(), query: query.clone() }).await?;
            let Response::SiteReading(mut reading, update) = response else { break };
            if let Some(identities) = self.update(&base, *update) {
                reading.settings.identities = identities;
                return Ok(Some(*reading));
            }
        }
        Ok(None)
    }

    /// The copy, and nothing in case the update does not fit it. The root group then sends everything.
    fn bases(&self) -> [Identities; 2] {
        [self.newest.lock().clone(), Identities::default()]
    }

    fn update(&self, base: &Identities, update: IdentityUpdate) -> Option<Identities> {
        let updated = base.updated(update)?;
        let mut newest = self.newest.lock();
        let held = newest.stamp();
        // A concurrent read may have stored a later version. Otherwise the root group is right, even if it went back.
        if held.version < updated.version || held == base.stamp() || base.version == 0 {
            newest.clone_from(&updated);
        }
        Some(updated)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn identities(version: u64, policies: &[&str]) -> Identities {
        let policies = policies.iter().map(|name| (name.to_string(), String::new())).collect();
        Identities { version, policies, ..Identities::default() }
    }

    /// Reads from a root group that takes every copy but the empty one for `assumed`. Returns the number of requests.
    async fn read(copy: &IdentityCopy, current: &Identities, assumed: &Identities) -> u32 {
        let requests = Cell::new(0);
        let ask = |request: RootRequest| {
            let RootRequest::Identities { copy: TrailingField(Some(stamp)), .. } = request else { unreachable!() };
            requests.set(requests.get() + 1);
            let update = current.update_from((stamp.version > 0).then_some(assumed));
            std::future::ready(Ok::<_, ()>(Response::IdentityUpdate(Box::new(update), None)))
        };
        assert_eq!(copy.read(ask).await.unwrap().unwrap().identities, *current);
        requests.get()
    }

    #[tokio::test]
    async fn the_copy_follows_the_root_group_even_if_it_goes_back_or_its_update_does_not_fit() {
        let (copy, first, second) = (IdentityCopy::default(), identities(5, &["a"]), identities(9, &["a", "b"]));
        assert_eq!(read(&copy, &first, &first).await, 1);
        assert_eq!(read(&copy, &second, &first).await, 1);
        for other in [identities(9, &["a"]), identities(3, &["c"])] {
            assert_eq!(read(&copy, &other, &other).await, 2);
            assert_eq!(read(&copy, &other, &other).await, 1);
        }
    }
}
