//! Compares what applications depend on at both sites, although it is not replicated.

use holdfast_gateway_iam::records::owner_id;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;

use super::{ControlError, contact, link_of};
use crate::replication::Replicator;
use crate::replication::partner::unexpected_response;
use crate::replication::protocol::{PartnerCall, PartnerResponse, SiteProfile};

/// The settings that each site has for itself. Sites send these names to each other.
const SETTINGS: [(Document, &str); 4] = [
    (Document::Policy, "a bucket policy"),
    (Document::Cors, "CORS rules"),
    (Document::Website, "a website configuration"),
    (Document::Notification, "notification rules"),
];

/// A difference that applications may notice after a failover.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SiteMismatch {
    #[error(
        "the bucket is named {here} at this site and {there} at the other, so applications must change the bucket \
         name as well as the endpoint in a failover"
    )]
    Name { here: String, there: String },
    #[error(
        "the bucket's owner is {} at this site and {} at the other, so applications may get 403 after a failover; \
         create the same user at both sites, and run `holdfast bucket owner`", owner_text(.here), owner_text(.there)
    )]
    Owner { here: Option<String>, there: Option<String> },
    #[error("only {} site has {what}, which replication does not copy", site_text(*.is_here))]
    Setting { what: String, is_here: bool },
    #[error(
        "only {} site calls its partner over https, so SSE-S3 and SSE-KMS objects can be sent in one direction only",
        site_text(*.is_here)
    )]
    Confidential { is_here: bool },
}

fn owner_text(owner: &Option<String>) -> &str {
    owner.as_deref().unwrap_or("the root user (or a user who does not exist)")
}

fn site_text(is_here: bool) -> &'static str {
    if is_here { "this" } else { "the other" }
}

impl SiteMismatch {
    /// Compares the names of a bucket and of its partner.
    pub fn of_names(here: &str, there: &str) -> Option<Self> {
        (here != there).then(|| Self::Name { here: here.to_owned(), there: there.to_owned() })
    }

    fn of_profiles(here: &SiteProfile, there: &SiteProfile) -> Vec<Self> {
        let mut found = Vec::new();
        if here.owner != there.owner {
            found.push(Self::Owner { here: here.owner.clone(), there: there.owner.clone() });
        }
        for (has, lacks, is_here) in [(here, there, true), (there, here, false)] {
            let only = has.settings.iter().filter(|what| !lacks.settings.contains(what));
            found.extend(only.map(|what| Self::Setting { what: what.clone(), is_here }));
        }
        if here.is_confidential != there.is_confidential {
            found.push(Self::Confidential { is_here: here.is_confidential });
        }
        found
    }
}

impl Replicator {
    /// Compares the profile of a paired bucket with its partner's.
    pub async fn compare_sites(&self, bucket: &Bucket) -> Result<Vec<SiteMismatch>, ControlError> {
        let link = link_of(bucket)?;
        match contact(async { self.partner(bucket, &link.other).await?.call(PartnerCall::Profile).await }).await? {
            PartnerResponse::Profile(there) => Ok(SiteMismatch::of_profiles(&self.profile(bucket).await?, &there)),
            _ => Err(unexpected_response().into()),
        }
    }

    pub(in crate::replication) async fn profile(&self, bucket: &Bucket) -> Result<SiteProfile, ControlError> {
        let identities = self.router().current_identities().await?;
        let name = bucket.owner.split(';').next().unwrap_or_default();
        let is_role = name.strip_prefix("role/").is_some_and(|role| identities.roles.contains_key(role));
        let exists = is_role || identities.users.contains_key(name);
        let owner = (exists && owner_id(&identities, name).is_ok_and(|id| id == bucket.owner)).then(|| name.to_owned());
        let documents = SETTINGS.into_iter().filter(|(kind, _)| bucket.document(*kind).is_some()).map(|(_, name)| name);
        let settings = documents.chain((!bucket.tags.is_empty()).then_some("bucket tags")).map(str::to_owned).collect();
        let is_confidential = self.partner(bucket, &link_of(bucket)?.other).await?.is_confidential();
        Ok(SiteProfile { owner, settings, is_confidential })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_difference_names_the_site_that_has_it() {
        let (owner, settings) = (Some("ann".to_owned()), vec!["CORS rules".to_owned()]);
        let (full, bare) = (SiteProfile { owner, settings, is_confidential: true }, SiteProfile::default());
        assert_eq!(SiteMismatch::of_profiles(&full, &full), []);
        let texts: Vec<_> = SiteMismatch::of_profiles(&bare, &full).iter().map(ToString::to_string).collect();
        let parts = ["and ann at the other", "only the other site has CORS rules", "only the other site calls"];
        assert!(texts.len() == 3 && texts.iter().zip(parts).all(|(text, part)| text.contains(part)), "{texts:?}");
    }
}
