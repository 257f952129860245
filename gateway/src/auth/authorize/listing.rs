//! Which buckets a list shows to a caller. The gateway fetches a bucket's documents once after each change, and remembers
//! its [`Audience`]. It evaluates only the policies that may grant the caller something, from the cache if it has them.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_iam::policy::evaluate::{SHOW_BUCKET, SHOW_BY_PREFIX};
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::listing::{ACCESS_DOCUMENTS, Audience, Viewer, example_prefixes};
use holdfast_gateway_iam::policy::{AccessQuery, Decision};
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage, BucketQuery, BucketSummary, NAMES_MAX};
use holdfast_wire::configuration::Configuration;
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::Placement;
use tokio::task::coop;

use super::{Authorizer, CompiledBucketPolicy};
use crate::auth::facts::{CallerContext, RequestFacts};
use crate::auth::required::{RequiredAction, ResourceRef};
use crate::call::Params;

/// Each prefix that is tried evaluates the whole policy of the bucket, so a larger policy gets fewer tries. This is
/// their number times the length of its text.
const PREFIX_BUDGET: usize = 400_000;

impl Authorizer {
    /// The first `wanted` buckets of the query that ListBuckets shows to the caller.
    pub async fn shown_buckets(
        &self,
        router: &Router,
        context: &CallerContext<'_>,
        mut query: BucketQuery,
        wanted: usize,
    ) -> Result<Vec<BucketSummary>, RouteError> {
        let mut shown = Vec::new();
        loop {
            let page = self.candidates(router, context, &query).await?;
            for batch in page.buckets.chunks(NAMES_MAX) {
                let ids = self.shown_ids(router, context, batch).await?;
                shown.extend(batch.iter().filter(|summary| ids.contains(&summary.id)).cloned());
                if shown.len() >= wanted {
                    shown.truncate(wanted);
                    return Ok(shown);
                }
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(shown);
            }
        }
    }

    /// Holds at most one page of documents at a time.
    async fn shown_ids(
        &self,
        router: &Router,
        context: &CallerContext<'_>,
        candidates: &[BucketSummary],
    ) -> Result<BTreeSet<BucketId>, RouteError> {
        let mut shown = BTreeSet::new();
        let mut uncached = BTreeSet::new();
        for summary in candidates {
            if context.who.owns(&summary.owner) {
                shown.insert(summary.id);
            } else if let Some(compiled) = self.cached(summary.id, summary.revision) {
                let access = ListAccess { context, bucket: &bare_record(summary), compiled };
                shown.extend(access.shows().await.then_some(summary.id));
            } else {
                uncached.insert(summary.name.clone());
            }
            coop::consume_budget().await;
        }
        if uncached.is_empty() {
            return Ok(shown);
        }

        let mut query = BucketQuery::from(BucketFilter::Named(uncached));
        loop {
            let page = router.bucket_page(&query, &access_detail()).await?;
            for bucket in &page.buckets {
                let access = ListAccess { context, bucket, compiled: self.compiled(bucket) };
                shown.extend(access.shows().await.then_some(bucket.id));
                coop::consume_budget().await;
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(shown);
            }
        }
    }

    /// One page of the buckets in which the caller might list something. Their records have only the documents about
    /// access.
    pub async fn candidate_buckets(
        &self,
        router: &Router,
        context: &CallerContext<'_>,
        query: &BucketQuery,
    ) -> Result<BucketPage<Bucket>, RouteError> {
        let page = self.candidates(router, context, query).await?;
        let mut buckets = Vec::new();
        for batch in page.buckets.chunks(NAMES_MAX) {
            let names = batch.iter().map(|summary| summary.name.clone()).collect();
            buckets.extend(router.select_buckets(BucketFilter::Named(names), access_detail()).await?);
        }
        Ok(page.with(buckets))
    }

    /// One page of buckets, without those that are certainly not shown to the caller.
    async fn candidates(
        &self,
        router: &Router,
        context: &CallerContext<'_>,
        query: &BucketQuery,
    ) -> Result<BucketPage<BucketSummary>, RouteError> {
        if context.who.is_root() {
            return router.summary_page(query).await;
        }

        let page = Box::pin(self.audiences.page(router, query, &ACCESS_DOCUMENTS, Audience::of)).await?;
        Ok(BucketPage { buckets: possibly_shown(context, page.buckets), next: page.next })
    }

    /// Whether the caller may list the whole bucket, or one of the prefixes that the policies mention.
    pub async fn may_list_something(&self, context: &CallerContext<'_>, bucket: &Bucket) -> bool {
        ListAccess { context, bucket, compiled: self.compiled(bucket) }.may_list_something().await
    }
}

/// Decides what one caller may list in one bucket.
struct ListAccess<'a> {
    context: &'a CallerContext<'a>,
    /// It may lack its documents.
    bucket: &'a Bucket,
    compiled: Arc<CompiledBucketPolicy>,
}

impl ListAccess<'_> {
    /// Whether a list of buckets shows the bucket to the caller.
    async fn shows(&self) -> bool {
        let none = Params::default();
        self.allows("s3:ListBucket", &below("")).await
            || self.allows("s3:GetBucketLocation", &none).await
            || self.allows(SHOW_BUCKET, &none).await
            || (self.may_list_something().await && !self.decide(SHOW_BY_PREFIX, &none).await.is_denied())
    }

    async fn may_list_something(&self) -> bool {
        if self.allows("s3:ListBucket", &Params::default()).await {
            return true;
        }

        for prefix in self.prefixes_to_try() {
            if self.allows("s3:ListBucket", &below(&prefix)).await {
                return true;
            }
        }
        false
    }

    fn prefixes_to_try(&self) -> BTreeSet<String> {
        let context = self.context;
        let required = self.required("s3:ListBucket");
        let params = Params::default();
        let facts = RequestFacts { context, required: &required, params: &params, old_tags: None, bucket: None };
        let query = AccessQuery { action: required.action, resource: "", caller: context.who.caller(), facts: &facts };

        let (identity, limits) = context.who.policies();
        let mut prefixes = BTreeSet::new();
        for (_, policy) in identity.iter().chain(limits) {
            prefixes.extend(example_prefixes(policy, &query, usize::MAX));
        }
        if let Ok(Some(policy)) = &self.compiled.policy {
            prefixes.extend(example_prefixes(policy, &query, PREFIX_BUDGET / self.compiled.policy_len.max(1)));
        }
        prefixes
    }

    async fn allows(&self, action: &'static str, params: &Params) -> bool {
        self.decide(action, params).await.is_allowed()
    }

    async fn decide(&self, action: &'static str, params: &Params) -> Decision {
        let required = self.required(action);
        Authorizer::decide_by(Some(&*self.compiled), None, self.context, &required, params, Some(self.bucket))
            .await
            .map_or(Decision::NotAllowed, |(decision, _)| decision)
    }

    fn required(&self, action: &'static str) -> RequiredAction<'_> {
        RequiredAction::new(action, ResourceRef { bucket: self.bucket.name.as_str(), ..ResourceRef::default() })
    }
}

/// The parameters of a listing of one level.
fn below(prefix: &str) -> Params {
    Params::default().with(ActionKey::Prefix, Some(prefix)).with(ActionKey::Delimiter, Some("/"))
}

fn possibly_shown(context: &CallerContext<'_>, buckets: Vec<(BucketSummary, Arc<Audience>)>) -> Vec<BucketSummary> {
    let who = context.who;
    let viewer = Viewer::new(who.caller(), who.owner(), who.policies().0.iter().map(|(_, policy)| &**policy));
    let is_candidate = |(summary, audience): &(BucketSummary, Arc<Audience>)| {
        who.owns(&summary.owner) || viewer.may_see(summary.name.as_str(), audience, context)
    };
    buckets.into_iter().filter(is_candidate).map(|(summary, _)| summary).collect()
}

fn access_detail() -> BucketDetail {
    BucketDetail::Only(ACCESS_DOCUMENTS.to_vec())
}

/// A record without settings. It must never be compiled, or the cache would take the bucket for one without a policy.
fn bare_record(summary: &BucketSummary) -> Bucket {
    let BucketSummary { id, name, owner, created_ms, revision } = summary.clone();
    Bucket {
        id,
        name,
        owner,
        created_ms,
        revision,
        state: BucketState::Active,
        placement: Placement::RootDirectory,
        tags: Vec::new(),
        configuration: Configuration::default(),
    }
}
