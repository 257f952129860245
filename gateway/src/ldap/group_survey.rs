//! What a round finds out about one mapped group, and what follows from it.
//!
//! | the entry | grants | denials |
//! |---|---|---|
//! | is found, under any name | follow its members | follow its members |
//! | cannot be checked | stay until `ldap-stale-max` | stay |
//! | is lost | end | stay, and pass to the members of a successor at its DN |

use std::collections::BTreeSet;

use holdfast_gateway_iam::ldap::{self, DirectoryGroup, LdapMapping, MappedEntry};
use holdfast_wire::identity::IdentityChange;

use super::admission::IdentityView;
use super::directory::LdapError;
use super::lookup::Lookup;
use super::membership::LostGroup;
use super::survey::Survey;

/// What the lookups of users have shown about the mapped groups.
#[derive(Default)]
pub struct GroupUsage {
    /// The groups in which somebody was found.
    matched: BTreeSet<String>,
    /// The groups with a member who was not found in them, and has not evidently left.
    unconfirmed: BTreeSet<String>,
}

/// One mapping as it was stored when the round began, and what the directory has said since.
pub struct GroupSurvey {
    pub name: String,
    mapping: LdapMapping,
    entry: Option<DirectoryGroup>,
    verdict: Verdict,
}

/// The texts are the reasons.
enum Verdict {
    Confirmed,
    Unconfirmed(String),
    Lost(String),
}

impl GroupUsage {
    pub fn of(view: &IdentityView, surveys: &[Survey]) -> Self {
        let mut usage = Self::default();
        for survey in surveys {
            let Some(memberships) = survey.memberships() else { continue };
            usage.matched.extend(view.mapped(&survey.name, &memberships.found).into_keys());
            usage.unconfirmed.extend(memberships.unconfirmed.iter().chain(memberships.successors.keys()).cloned());
        }
        usage
    }
}

impl GroupSurvey {
    /// Looks a group up. Only an outage is an error.
    pub async fn of(
        lookup: &Lookup<'_>,
        usage: &GroupUsage,
        name: String,
        mapping: LdapMapping,
    ) -> Result<Self, LdapError> {
        let (entry, verdict) = match examine(lookup, usage, &name, &mapping).await {
            Ok(finding) => finding,
            Err(error) if error.is_outage() => return Err(error),
            Err(error) => (None, Verdict::Unconfirmed(error.to_string())),
        };
        Ok(Self { name, mapping, entry, verdict })
    }

    /// Why the group is not confirmed.
    pub fn doubt(&self) -> Option<&str> {
        match &self.verdict {
            Verdict::Confirmed => None,
            Verdict::Unconfirmed(why) | Verdict::Lost(why) => Some(why),
        }
    }

    pub fn is_lost(&self) -> bool {
        matches!(self.verdict, Verdict::Lost(_))
    }

    /// The finding, for the audit log.
    pub fn describe(&self) -> String {
        let dn = self.entry.as_ref().map_or(&self.mapping.dn, |entry| &entry.dn);
        self.doubt().map_or_else(|| format!("the entry is {dn}"), str::to_owned)
    }

    /// The consequences. A mapping that was changed since the round began is left to the next round. `surveyed` has the
    /// users about whom the round has no doubt.
    pub fn changes(&self, view: &IdentityView, surveyed: &BTreeSet<&str>) -> Vec<IdentityChange> {
        let is_unchanged = ldap::mapping(&view.now, &self.name).ok().flatten().as_ref() == Some(&self.mapping);
        if !is_unchanged || !view.manages(&self.name) {
            return Vec::new();
        }

        let mut next = self.mapping.clone();
        if let Some(entry) = &self.entry {
            next.follow(entry);
        }

        match self.verdict {
            // Any other member may have joined through a successor, for the denials alone.
            Verdict::Confirmed if next.entry.is_suspended && self.has_other_members(view, surveyed) => {}
            Verdict::Confirmed => {
                next.entry.deadline_ms = None;
                next.entry.is_suspended = false;
            }
            // The rounds go on renewing the users' deadline, so this group's is fixed where that stands.
            Verdict::Unconfirmed(_) => {
                let until_ms = ldap::valid_until_ms(&view.now).unwrap_or(view.now_ms + view.stale_max_ms);
                next.entry.deadline_ms = next.entry.deadline_ms.or(Some(until_ms));
            }
            Verdict::Lost(_) => next.entry.deadline_ms = Some(MappedEntry::LOST),
        }
        ldap::update_mapping(&view.now, &self.name, next, view.now_ms)
    }

    fn has_other_members(&self, view: &IdentityView, surveyed: &BTreeSet<&str>) -> bool {
        let mut members = view.now.groups.get(&self.name).into_iter().flat_map(|group| group.members.iter());
        members
            .any(|member| !surveyed.contains(member.as_str()) && matches!(ldap::user(&view.now, member), Ok(Some(_))))
    }
}

async fn examine(
    lookup: &Lookup<'_>,
    usage: &GroupUsage,
    name: &str,
    mapping: &LdapMapping,
) -> Result<(Option<DirectoryGroup>, Verdict), LdapError> {
    let entry = match lookup.locate(mapping).await? {
        Ok(entry) => entry,
        Err(lost) => return Ok((None, Verdict::Lost(lost.to_string()))),
    };

    let verdict = if !usage.matched.contains(name) && !lookup.can_match(&entry.dn).await? {
        Verdict::Lost(LostGroup::Unmatched(entry.dn.clone()).to_string())
    } else if usage.unconfirmed.contains(name) {
        Verdict::Unconfirmed(LdapError::Undefined { setting: "ldap-group-filter", dn: entry.dn.clone() }.to_string())
    } else {
        Verdict::Confirmed
    };
    Ok((Some(entry), verdict))
}
