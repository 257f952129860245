//! Compares the settings of both sites' gateways, which are not replicated although applications depend on them.
//!
//! Whatever some gateway of the primary offers, one of the standby must offer too. A gateway or site of an older
//! release reports nothing, so its settings are unknown, and are never taken to be equal.

mod feature;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use async_trait::async_trait;
use holdfast_wire::site::{GatewayProfile, SiteLink};
use serde::{Deserialize, Serialize};

use self::feature::Feature;
use super::protocol::{SiteAnswer, SiteCall};
use super::{SiteError, SiteReplicator};

const COMPARED: &str = "regions, domains, signature versions, identity providers and background work";

/// Lists the running gateways of this cluster.
#[async_trait]
pub trait GatewayRoster: Send + Sync {
    async fn gateways(&self) -> SiteGateways;
}

/// What a site knows about its gateways.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteGateways {
    /// Gateways with equal settings share an entry.
    profiles: BTreeSet<GatewayProfile>,
    /// Whether there is a gateway whose settings are unknown.
    has_unknown: bool,
    /// Whether every gateway is listed. After a start, the root group's voters need a few seconds to hear from all.
    is_complete: bool,
}

impl SiteGateways {
    /// `reported` has one entry for each listed gateway; `None` for one of an older release.
    pub fn new(reported: Vec<Option<GatewayProfile>>, is_complete: bool) -> Self {
        let has_unknown = reported.contains(&None);
        Self { profiles: reported.into_iter().flatten().collect(), has_unknown, is_complete }
    }

    /// Those of a site that cannot report them.
    fn unknown() -> Self {
        Self::new(vec![None], true)
    }

    fn runs_background_work(&self) -> bool {
        self.profiles.iter().any(|profile| profile.background)
    }
}

/// Texts for the primary's operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GatewayComparison {
    /// What works now, and would not after a failover.
    pub problems: Vec<String>,
    pub warnings: Vec<String>,
    /// Whether the settings of all gateways of both sites were known.
    pub is_complete: bool,
}

impl SiteReplicator {
    pub(super) async fn gateways(&self) -> SiteGateways {
        match &self.roster {
            Some(roster) => roster.gateways().await,
            None => SiteGateways::unknown(),
        }
    }

    pub(super) async fn compare_gateways(&self, link: &SiteLink) -> Result<GatewayComparison, SiteError> {
        let partner = self.partner(&link.remote).await?;
        let (_, SiteAnswer::Described(standby)) = partner.call(SiteCall::Describe).await? else {
            return Err(SiteError::unexpected_response());
        };
        Ok(compare(&self.gateways().await, &standby))
    }
}

fn compare(primary: &SiteGateways, standby: &SiteGateways) -> GatewayComparison {
    let is_complete = [primary, standby].iter().all(|site| site.is_complete && !site.has_unknown);
    let mut found = GatewayComparison { is_complete, ..GatewayComparison::default() };
    for (site, gateways) in [("this site", primary), ("the standby", standby)] {
        if gateways.has_unknown {
            found.warnings.push(format!("the {COMPARED} of {site} are unknown, because it runs an older release"));
        } else if gateways.profiles.is_empty() {
            // A site has at least the gateway that its partner calls.
            found
                .problems
                .push(format!("the {COMPARED} were not compared, because {site} could not list its gateways"));
        } else if !gateways.is_complete {
            found.warnings.push(format!("not every gateway of {site} may have reported yet; repeat the check"));
        }
    }
    if standby.profiles.is_empty() {
        return found;
    }

    let features: BTreeSet<Feature<'_>> = primary.profiles.iter().flat_map(Feature::all_of).collect();
    for feature in features {
        compare_feature(feature, primary, standby, &mut found);
    }
    compare_own_regions(primary, standby, &mut found);
    compare_background_work(primary, standby, &mut found);
    found
}

fn compare_feature(
    feature: Feature<'_>,
    primary: &SiteGateways,
    standby: &SiteGateways,
    found: &mut GatewayComparison,
) {
    let is_offered = |profile: &GatewayProfile| feature.is_offered_by(profile);
    if standby.profiles.iter().any(is_offered) {
        if primary.profiles.iter().all(is_offered) && !standby.profiles.iter().all(is_offered) {
            found.warnings.push(format!("only some gateways of the standby accept {feature}"));
        }
        return;
    }

    let text = format!("the standby does not accept {feature}; set `{}` there", feature.setting());
    if standby.has_unknown {
        found.warnings.push(format!("as far as it is known, {text}"));
    } else if standby.profiles.iter().any(|profile| feature.has_substitute_in(profile)) {
        found.warnings.push(format!("{text}, unless clients change to the standby's own domain"));
    } else {
        found.problems.push(text);
    }
}

/// Requests for the primary's region may be accepted although the standby is in another.
fn compare_own_regions(primary: &SiteGateways, standby: &SiteGateways, found: &mut GatewayComparison) {
    let is_shared = |region: &str| primary.profiles.iter().any(|profile| profile.region == region);
    let other = standby.profiles.iter().find(|profile| !is_shared(&profile.region));
    if let Some(profile) = other.filter(|_| !primary.has_unknown) {
        let region = &profile.region;
        found.warnings.push(format!("the standby's own region is {region:?}, which policies and events see there"));
    }
}

fn compare_background_work(primary: &SiteGateways, standby: &SiteGateways, found: &mut GatewayComparison) {
    if standby.runs_background_work() || standby.has_unknown {
        return;
    }

    let consequence = "no objects, revocations or events would be sent after a failover";
    if primary.runs_background_work() || primary.has_unknown {
        let text = format!("no gateway of the standby runs background work, so {consequence}; set `background` on one");
        found.problems.push(text);
    } else {
        found.warnings.push(format!("no gateway of either site runs background work, so {consequence}"));
    }
}
