//! Promotes a site, and says beforehand what a forced promotion may lose.

use holdfast_gateway_sync::site::{SiteError, SitePromotionFacts};
use holdfast_wire::site::SiteRefusal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{failure, replicator, required_link};
use crate::admin::{Admin, AdminError};
use crate::resource::cluster::workers::duration;
use crate::resource::replication::promotion::{PromoteRequest, PromotionKind};
use crate::text::{abridged, timestamp};

/// What a site has of the other site's writes. Times are in RFC 3339.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SiteFacts {
    /// The role of this site.
    pub role: String,
    /// Whether the other site was demoted and this one has everything, so that a promotion loses nothing.
    pub handed_over: bool,
    /// `null` if the age of the settings is unknown.
    pub settings: Option<RecoveryPoint>,
    /// The oldest point among the buckets that have one.
    pub objects: Option<RecoveryPoint>,
    /// The bucket to which `objects` applies.
    pub oldest_bucket: Option<String>,
    /// The buckets that may lack writes of any age.
    pub incomplete_buckets: Vec<String>,
    /// The buckets whose access rules are newer than their objects, so that they may have deleted ones.
    #[serde(default)]
    pub held_buckets: Vec<String>,
    /// Whether they stay private after a forced promotion, until `site release`. That needs data format 6.
    #[serde(default)]
    pub keeps_holds: bool,
    pub last_contact: Option<String>,
    /// The role of the other site, if it has responded.
    pub partner_role: Option<String>,
    /// Why the role of the other site is unknown.
    pub partner_error: Option<String>,
}

/// Every change before this time has arrived.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryPoint {
    pub complete_until: String,
    pub age_seconds: f64,
}

/// The result of promoting a site.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SitePromotionView {
    pub outcome: PromotionKind,
    /// The era in which the site takes writes.
    pub era: u16,
    pub before: SiteFacts,
    /// Why the site does not replicate to the other one yet.
    pub warning: Option<String>,
}

impl SiteFacts {
    fn of(facts: &SitePromotionFacts) -> Self {
        let point = |ms: u64| RecoveryPoint {
            complete_until: timestamp::format(ms),
            age_seconds: facts.now_ms.saturating_sub(ms) as f64 / 1000.0,
        };
        Self {
            role: facts.role.to_string(),
            handed_over: facts.is_handed_over,
            settings: facts.settings_ms.map(point),
            objects: facts.objects_ms.map(point),
            oldest_bucket: facts.oldest_bucket.as_ref().map(ToString::to_string),
            incomplete_buckets: facts.incomplete.iter().map(ToString::to_string).collect(),
            held_buckets: facts.held.iter().map(ToString::to_string).collect(),
            keeps_holds: facts.keeps_holds,
            last_contact: facts.contact_ms.map(timestamp::format),
            partner_role: facts.partner.as_ref().ok().map(ToString::to_string),
            partner_error: facts.partner.clone().err(),
        }
    }

    /// What an operator must know in order to decide about `--force`.
    pub fn sentences(&self) -> Vec<String> {
        let until = |point: &RecoveryPoint| {
            format!("complete up to {}, {} ago", point.complete_until, duration((point.age_seconds * 1000.0) as u64))
        };
        let settings = self.settings.as_ref().map_or_else(|| "of unknown age".to_owned(), until);
        let mut all = vec![format!("Users, keys and settings are {settings}. Later revocations are missing.")];
        all.extend(self.objects.iter().zip(&self.oldest_bucket).map(|(point, bucket)| {
            format!("Objects are {}, in the bucket that is furthest behind ({bucket}).", until(point))
        }));
        if !self.incomplete_buckets.is_empty() {
            all.push(format!("These buckets may lack writes of any age: {}.", abridged(&self.incomplete_buckets)));
        }
        all.extend(self.holds_sentence());
        all.push(match (&self.partner_role, &self.partner_error) {
            (Some(role), _) => format!("The other site responds, and its role is {role}."),
            (None, why) => format!("The other site's role is unknown: {}.", why.as_deref().unwrap_or("no response")),
        });
        all
    }

    /// What a forced promotion means for the held buckets, if there are any.
    pub fn holds_sentence(&self) -> Option<String> {
        if self.held_buckets.is_empty() {
            return None;
        }

        let effect = if self.keeps_holds {
            "only the root key can read them until you run `holdfast site release BUCKET`"
        } else {
            "a promotion makes those readable under the new rules"
        };
        Some(format!(
            "These buckets may still have objects that were deleted before their access rules changed, and {effect}: {}.",
            abridged(&self.held_buckets)
        ))
    }
}

pub async fn facts(admin: &Admin) -> Result<SiteFacts, AdminError> {
    if required_link(admin).await?.is_waiting() {
        return Err(AdminError::conflict(SiteRefusal::Waiting));
    }
    Ok(SiteFacts::of(&replicator(admin)?.promotion_facts().await.map_err(failure)?))
}

pub async fn promote(admin: &Admin, request: &PromoteRequest) -> Result<SitePromotionView, AdminError> {
    let promotion = replicator(admin)?.promote(request.force).await.map_err(|error| match &error {
        SiteError::NeedsForce(facts) => {
            AdminError::conflict(format!("{error}. {}", SiteFacts::of(facts).sentences().join(" ")))
        }
        _ => failure(error),
    })?;
    let (outcome, before) = (promotion.outcome.into(), SiteFacts::of(&promotion.facts));
    Ok(SitePromotionView { outcome, era: promotion.era.0, before, warning: promotion.warning })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ages_of_settings_and_objects_are_stated_separately_and_never_guessed() {
        let point = |age_seconds| Some(RecoveryPoint { complete_until: "T".to_owned(), age_seconds });
        let oldest_bucket = Some("photos".to_owned());
        let facts = SiteFacts { settings: point(3.0), objects: point(600.0), oldest_bucket, ..SiteFacts::default() };
        let sentences = facts.sentences();
        assert!(sentences[0].contains("settings are complete up to T, 3 s ago"), "{sentences:?}");
        assert!(sentences[1].contains("10 min ago") && sentences[1].contains("photos"), "{sentences:?}");
        let text =
            SiteFacts { incomplete_buckets: vec!["logs".to_owned()], ..SiteFacts::default() }.sentences().concat();
        assert!(text.contains("unknown age") && text.contains("any age: logs") && !text.contains("ago"), "{text}");
        let held = SiteFacts { held_buckets: vec!["reports".to_owned()], ..SiteFacts::default() };
        assert!(held.sentences().concat().contains("readable under the new rules: reports"));
    }
}
