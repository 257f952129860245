//! Which buckets a list shows to a caller. The documents of a bucket that grants it nothing are neither fetched nor
//! evaluated: the gateway remembers only each bucket's [`Audience`].

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_iam::policy::evaluate::{SHOW_BUCKET, SHOW_BY_PREFIX};
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::listing::{ACCESS_DOCUMENTS, Audience, Viewer, example_prefixes};
use holdfast_gateway_iam::policy::{AccessQuery, Decision};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage, BucketQuery, BucketSummary, NAMES_MAX};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use tokio::task::coop;

use super::Authorizer;
use crate::auth::facts::CallerContext;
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
                let foreign =
                    batch.iter().filter(|it| !context.who.owns(&it.owner)).map(|it| it.name.clone()).collect();
                let records = access_records(router, foreign).await?;
                for summary in batch {
                    let is_shown = match records.binary_search_by(|record| record.name.cmp(&summary.name)) {
                        Ok(at) => records[at].id == summary.id && self.shows(context, &records[at]).await,
                        Err(_) => context.who.owns(&summary.owner),
                    };
                    if is_shown {
                        shown.push(summary.clone());
                    }
                    if shown.len() >= wanted {
                        return Ok(shown);
                    }
                    coop::consume_budget().await;
                }
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(shown);
            }
        }
    }

    /// The buckets in which the caller might list something. Their records have only the documents about access.
    pub async fn candidate_buckets(
        &self,
        router: &Router,
        context: &CallerContext<'_>,
    ) -> Result<Vec<Bucket>, RouteError> {
        let mut query = BucketQuery::default();
        let mut buckets = Vec::new();
        loop {
            let page = self.candidates(router, context, &query).await?;
            for batch in page.buckets.chunks(NAMES_MAX) {
                let names = batch.iter().map(|summary| summary.name.clone()).collect();
                buckets.extend(access_records(router, names).await?);
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(buckets);
            }
        }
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

    /// Whether a list of buckets shows `bucket` to the caller.
    async fn shows(&self, context: &CallerContext<'_>, bucket: &Bucket) -> bool {
        let none = Params::default();
        let top_level = Params::default().with(ActionKey::Prefix, Some("")).with(ActionKey::Delimiter, Some("/"));
        let is_hidden = async || {
            let required = RequiredAction::new(
                SHOW_BY_PREFIX,
                ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() },
            );
            matches!(self.decide(None, context, &required, &none, Some(bucket)).await, Ok((Decision::Denied(_), _)))
        };
        self.allows(context, "s3:ListBucket", &top_level, bucket).await
            || self.allows(context, "s3:GetBucketLocation", &none, bucket).await
            || self.allows(context, SHOW_BUCKET, &none, bucket).await
            || (self.may_list_something(context, bucket).await && !is_hidden().await)
    }

    /// Whether the caller may list the whole bucket, or one of the prefixes that the policies mention.
    pub async fn may_list_something(&self, context: &CallerContext<'_>, bucket: &Bucket) -> bool {
        if self.allows(context, "s3:ListBucket", &Params::default(), bucket).await {
            return true;
        }

        for prefix in self.prefixes_to_try(context, bucket) {
            let params = Params::default().with(ActionKey::Prefix, Some(&prefix)).with(ActionKey::Delimiter, Some("/"));
            if self.allows(context, "s3:ListBucket", &params, bucket).await {
                return true;
            }
        }
        false
    }

    fn prefixes_to_try(&self, context: &CallerContext<'_>, bucket: &Bucket) -> BTreeSet<String> {
        let query = AccessQuery { action: "s3:ListBucket", resource: "", caller: context.who.caller(), facts: context };
        let (identity, limits) = context.who.policies();
        let mut prefixes = BTreeSet::new();
        for (_, policy) in identity.iter().chain(limits) {
            prefixes.extend(example_prefixes(policy, &query, usize::MAX));
        }

        if let Ok(Some(policy)) = &self.compiled(bucket).policy {
            let text_len = bucket.document(Document::Policy).map_or(0, str::len);
            prefixes.extend(example_prefixes(policy, &query, PREFIX_BUDGET / text_len.max(1)));
        }
        prefixes
    }

    async fn allows(&self, context: &CallerContext<'_>, action: &str, params: &Params, bucket: &Bucket) -> bool {
        let required =
            RequiredAction::new(action, ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() });
        self.decide(None, context, &required, params, Some(bucket))
            .await
            .is_ok_and(|(decision, _)| decision.is_allowed())
    }
}

fn possibly_shown(context: &CallerContext<'_>, buckets: Vec<(BucketSummary, Arc<Audience>)>) -> Vec<BucketSummary> {
    let who = context.who;
    let viewer = Viewer::new(who.caller(), who.owner(), who.policies().0.iter().map(|(_, policy)| &**policy));
    let is_candidate = |(summary, audience): &(BucketSummary, Arc<Audience>)| {
        who.owns(&summary.owner) || viewer.may_see(summary.name.as_str(), audience, context)
    };
    buckets.into_iter().filter(is_candidate).map(|(summary, _)| summary).collect()
}

/// The records of these buckets, sorted by name, with the documents on which access depends.
async fn access_records(router: &Router, names: BTreeSet<BucketName>) -> Result<Vec<Bucket>, RouteError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    router.select_buckets(BucketFilter::Named(names), BucketDetail::Only(ACCESS_DOCUMENTS.to_vec())).await
}
