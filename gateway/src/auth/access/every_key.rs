//! Checks an action for all objects of a bucket at once, before any of them is requested.

use std::collections::BTreeSet;

use holdfast_gateway_iam::policy::Policy;
use holdfast_gateway_iam::policy::condition::NoFacts;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use s3s::S3Result;

use super::AccessChecker;
use crate::auth::facts::CallerContext;
use crate::auth::required::{RequiredAction, ResourceRef};
use crate::call::{Call, ObjectName, Params};

impl AccessChecker {
    /// A key of `bucket` on which the caller may not perform `action`, according to the newest identities. It tries one
    /// key for each resource that the policies name, so it can miss what depends on variables or on tags.
    pub async fn denied_key(&self, call: &Call, action: &'static str, bucket: &Bucket) -> S3Result<Option<String>> {
        let access_key = self.context(call)?.who.access_key().unwrap_or_default();
        self.keyring.refresh().await;
        let who = self.keyring.identify(access_key, None).await?;
        if who.is_root() {
            return Ok(None);
        }
        let own = bucket.document(Document::Policy).and_then(|text| Policy::bucket(text, bucket.name.as_str()).ok());
        let (identity, limits) = who.policies();
        let keys = example_keys(identity.iter().chain(limits).map(|(_, policy)| &**policy).chain(&own));
        let context = CallerContext::of(call, &who, self.keyring.now_ms(), &self.region);
        for key in keys {
            let object = ObjectName::new(bucket.name.as_str(), key.as_str());
            let required = RequiredAction::new(action, ResourceRef::from(&object));
            if !self.decide(&context, &required, &Params::default(), Some(bucket)).await?.0.is_allowed() {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

/// A key for each resource of the policies, and one that only a wildcard matches.
fn example_keys<'a>(policies: impl Iterator<Item = &'a Policy>) -> BTreeSet<String> {
    let scopes = policies.flat_map(|policy| &policy.statements).filter_map(|statement| statement.resources.as_ref());
    let examples = scopes.flat_map(|scope| scope.items()).filter_map(|pattern| pattern.example(&NoFacts));
    // In a resource without a slash, a wildcard may span the bucket and the start of the key.
    let keys = examples.filter_map(|arn| Some(arn.split_once('/').or_else(|| arn.rsplit_once(':'))?.1.to_owned()));
    keys.filter(|key| !key.is_empty()).chain(["*".to_owned()]).collect()
}
