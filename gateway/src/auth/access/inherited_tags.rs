//! A copy or a rename gives its target the tags of its source. That needs no grant of the tagging actions, but it must
//! not be a way around a denial of them.

use holdfast_gateway_iam::policy::evaluate::EXISTING_TAGS;
use holdfast_gateway_protocol::error::slow_down;
use s3s::S3Result;

use super::{AccessChecker, reject};
use crate::auth::RecordUnavailable;
use crate::auth::facts::RequestFacts;
use crate::auth::required::{RequiredAction, RequirementReason, ResourceRef};
use crate::call::{Call, DecisionSubject, ObjectName, Params, Tags};

/// The start of the condition keys for the tags that a request sets, in lower case.
const REQUEST_TAGS: &str = "s3:requestobjecttag";

impl AccessChecker {
    /// Fails if the source has tags, and a policy denies reading them or setting them on the target. Returns the source
    /// if it had to be looked up, which happens only if a denial may apply.
    pub(super) async fn check_inherited_tags(
        &self,
        call: &Call,
        source: &ObjectName,
        target: &ObjectName,
    ) -> S3Result<Option<DecisionSubject>> {
        let context = self.context(call)?;
        let (from, to) =
            (self.bucket(context.who, &source.bucket).await?, self.bucket(context.who, &target.bucket).await?);
        let (Some(buckets), Some(from), Some(to)) = (&self.buckets, from, to) else { return Ok(None) };
        let implied = |action, name| RequiredAction {
            action,
            place: ResourceRef::from(name),
            reason: RequirementReason::Implied,
        };
        let read = if source.version.is_some() { "s3:GetObjectVersionTagging" } else { "s3:GetObjectTagging" };
        let (read, write) = (implied(read, source), implied("s3:PutObjectTagging", target));
        let denial = |tags: Tags| {
            let mut params = Params::default();
            params.tags = tags;
            [(&read, &from, Some(&params.tags)), (&write, &to, None)].into_iter().find_map(
                |(required, bucket, old_tags)| {
                    let facts = RequestFacts {
                        context: &context,
                        required,
                        params: &params,
                        old_tags,
                        bucket: Some(&**bucket),
                    };
                    Some((*required, self.authorizer.denial(&facts)?))
                },
            )
        };
        let depends_on_tags = self.authorizer.asks_for(context.who, Some(&from), EXISTING_TAGS)
            || self.authorizer.asks_for(context.who, Some(&to), REQUEST_TAGS);
        if !depends_on_tags && denial(Tags::new()).is_none() {
            return Ok(None);
        }
        let record = buckets.record(&from, &source.key, source.version.as_deref()).await;
        let (basis, tags) = record.map_err(|RecordUnavailable| slow_down())?.map(|it| (it.basis, it.tags)).unzip();
        match tags.clone().filter(|tags| !tags.is_empty()).and_then(denial) {
            Some((required, decision)) => {
                Err(reject(call, context.who, required.action, required.place.arn(), decision))
            }
            None => Ok(Some(DecisionSubject(basis, Some(tags.unwrap_or_default())))),
        }
    }
}
