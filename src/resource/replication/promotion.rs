//! Promotes a bucket, and says what a forced promotion may lose.

use holdfast_gateway_sync::replication::control::{Promotion, PromotionFacts, PromotionOutcome};
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::comparison::SiteWarnings;
use super::{bucket_name, failure, replicator};
use crate::admin::{Admin, AdminError};
use crate::text::timestamp;

/// A request to make a bucket or a site the primary.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PromoteRequest {
    /// Promote even if the other site was not demoted. The writes that it has not sent are then missing.
    pub force: bool,
}

/// How a bucket or a site has become the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PromotionKind {
    AlreadyPrimary,
    Planned,
    Forced,
}

impl From<PromotionOutcome> for PromotionKind {
    fn from(outcome: PromotionOutcome) -> Self {
        match outcome {
            PromotionOutcome::AlreadyPrimary => Self::AlreadyPrimary,
            PromotionOutcome::Planned => Self::Planned,
            PromotionOutcome::Forced => Self::Forced,
        }
    }
}

/// The result of a promotion.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PromotionView {
    pub outcome: PromotionKind,
    /// The era in which the bucket takes writes.
    pub era: u16,
    pub before: StandbyFacts,
    /// Why the bucket does not replicate to the other site yet.
    pub warning: Option<String>,
    /// The differences between the sites that applications may notice.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The state of both sites before a promotion.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StandbyFacts {
    /// The role of this bucket.
    pub role: String,
    /// Both sites had every write before this time (RFC 3339); `null` if that has never been the case.
    pub complete_until: Option<String>,
    /// The last contact between the sites, in RFC 3339.
    pub last_contact: Option<String>,
    /// The role of the other bucket, if it has responded.
    pub partner_role: Option<String>,
    /// Why the role of the other bucket is unknown.
    pub partner_error: Option<String>,
}

impl StandbyFacts {
    pub fn of(facts: &PromotionFacts) -> Self {
        Self {
            role: facts.role.to_string(),
            complete_until: facts.complete_ms.map(timestamp::format),
            last_contact: facts.contact_ms.map(timestamp::format),
            partner_role: facts.partner.as_ref().ok().map(ToString::to_string),
            partner_error: facts.partner.clone().err(),
        }
    }

    /// What an operator must know in order to decide about `--force`.
    pub fn sentences(&self) -> [String; 3] {
        let complete = match &self.complete_until {
            Some(time) => format!("is complete up to {time}, and may lack the other site's later writes"),
            // A restore or salvage fences the bucket and erases the time.
            None if self.role == SiteRole::Fenced.as_str() => {
                "was restored or salvaged, or fenced before its first pass ended, and may lack writes of any age"
                    .to_owned()
            }
            None => "has never been complete, and may lack writes of any age".to_owned(),
        };
        let contact = match &self.last_contact {
            Some(time) => format!("It last heard from the other site at {time}."),
            None => "It has not heard from the other site in this role.".to_owned(),
        };
        let partner = match (&self.partner_role, &self.partner_error) {
            (Some(role), _) => format!("The other site responds, and its role is {role}."),
            (None, why) => format!("The other site's role is unknown: {}.", why.as_deref().unwrap_or("no response")),
        };
        [format!("This site ({}) {complete}.", self.role), contact, partner]
    }
}

pub async fn promote(admin: &Admin, name: &str, request: &PromoteRequest) -> Result<PromotionView, AdminError> {
    let (parsed, bucket) = (bucket_name(name)?, admin.bucket(name).await?);
    let promoted = replicator(admin)?.promote(&parsed, request.force).await;
    let Promotion { outcome, era, facts, warning } = promoted.map_err(|error| failure(name, error))?;
    let (outcome, warning) = (outcome.into(), warning.map(|warning| warning.to_string()));
    // The operator must not wait for a site that is gone once more.
    let warnings = match ReplicationLink::of(&bucket).filter(|_| facts.partner.is_err()) {
        Some(link) => SiteWarnings::of_names(&bucket, &link),
        None => SiteWarnings::of(admin, &bucket).await,
    };
    Ok(PromotionView { outcome, era: era.0, before: StandbyFacts::of(&facts), warning, warnings: warnings.texts })
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_sync::replication::control::ControlError;

    use super::*;

    #[test]
    fn a_refused_promotion_says_what_forcing_it_would_lose() {
        let refusal = |facts| failure("photos", ControlError::NeedsForce(Box::new(facts))).to_string();
        let (role, partner) = (SiteRole::Standby, Ok(SiteRole::Primary));
        let facts = PromotionFacts { role, complete_ms: Some(60_999), contact_ms: Some(120_000), partner };
        let text = refusal(facts.clone());
        for part in ["--force", "complete up to 1970-01-01T00:01:00Z", "at 1970-01-01T00:02:00Z", "role is primary"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        let text = refusal(PromotionFacts { role: SiteRole::Fenced, complete_ms: None, ..facts.clone() });
        assert!(text.contains("restored or salvaged") && !text.contains("never been complete"), "{text}");
        let text = refusal(PromotionFacts { complete_ms: None, partner: Err("timed out".to_owned()), ..facts });
        assert!(text.contains("never been complete") && text.contains("unknown: timed out"), "{text}");
    }
}
