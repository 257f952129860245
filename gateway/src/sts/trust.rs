//! Whether a caller may assume a role. STS, the console and `explain` share this decision. Pure.

use std::borrow::Cow;

use holdfast_gateway_iam::policy::action::ASSUME_ROLE;
use holdfast_gateway_iam::policy::condition::fold;
use holdfast_gateway_iam::policy::keys::{ActionKey, ConditionKey, GlobalKey, TokenClaim};
use holdfast_gateway_iam::policy::principal::entity_arn;
use holdfast_gateway_iam::policy::{
    AccessQuery, Caller, ConditionFacts, Decision, Effect, PolicySet, Statement, evaluate,
};
use holdfast_wire::identity::EntityKind;

use super::federated_user::{ASSUME_WITH_TOKEN, FederatedUser};
use crate::auth::directory::DirectoryRole;
use crate::auth::facts::{CallerContext, claim_of};
use crate::call::named;

/// A request to assume a role.
pub struct RoleAssumption<'a> {
    /// The caller and the connection. The caller is anonymous if there is a `person`.
    pub context: &'a CallerContext<'a>,
    /// The web identity that makes the request.
    pub person: Option<&'a FederatedUser>,
    /// The name of the new session.
    pub session_name: &'a str,
    /// The parameter `ExternalId`.
    pub external_id: Option<&'a str>,
}

impl RoleAssumption<'_> {
    /// The action that is authorized.
    pub fn action(&self) -> &'static str {
        if self.person.is_some() { ASSUME_WITH_TOKEN } else { ASSUME_ROLE }
    }

    /// The policy query for the role with this ARN.
    pub fn question<'a>(&'a self, resource: &'a str) -> AccessQuery<'a> {
        let caller = self.person.map_or(self.context.who.caller(), FederatedUser::caller);
        AccessQuery { action: self.action(), resource, caller, facts: self }
    }

    /// The trust policy has to allow the caller. If it only names the account, the caller's own policies have to allow
    /// it as well. So does the policy of a key or session, which the new session would otherwise shed.
    pub fn decide(&self, name: &str, role: &DirectoryRole) -> Decision {
        let trust = &role.trust;
        // Policies are matched against the role's own ARN, however the request spelled it.
        let resource = entity_arn(EntityKind::Role, &role.path, name);
        let question = self.question(&resource);
        let (identity, limits) = self.context.who.policies();
        let (identity, limits) = (named(identity), named(limits));
        let own = evaluate(&question, &PolicySet { identity: &identity, session: &limits, ..PolicySet::default() });
        let trusted = evaluate(&question, &PolicySet { bucket: Some(trust), session: &limits, ..PolicySet::default() });
        let delegated = || trust.statements.iter().any(|statement| statement.delegates(&question));
        match (own, trusted) {
            (denied @ Decision::Denied(_), _) => denied,
            (own, Decision::NotAllowed) if delegated() => own,
            (_, trusted) => trusted,
        }
    }
}

impl FederatedUser {
    /// Whether they may sign in to the console with this role.
    pub fn fits(&self, name: &str, role: &DirectoryRole, context: &CallerContext<'_>) -> bool {
        let session_name = self.session_name();
        let resource = entity_arn(EntityKind::Role, &role.path, name);
        let assumption = RoleAssumption { context, person: Some(self), session_name: &session_name, external_id: None };
        let question = assumption.question(&resource);
        let meant = |statement: &Statement| statement.effect == Effect::Allow && self.is_meant_by(statement);
        assumption.decide(name, role).is_allowed()
            && role.trust.statements.iter().any(|statement| meant(statement) && statement.applies(&question))
    }
}

impl ConditionFacts for RoleAssumption<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        use GlobalKey as G;
        let value = match (ConditionKey::parse(key)?, self.person) {
            (ConditionKey::Action(known, _), _) if !known.applies_to(self.action()) => None,
            (ConditionKey::Action(..), _) if self.context.given(key).is_some() => return self.context.given(key),
            (ConditionKey::Action(ActionKey::ExternalId, _), _) => self.external_id.map(str::to_owned),
            (ConditionKey::Action(ActionKey::RoleSessionName, _), _) => Some(self.session_name.to_owned()),
            (ConditionKey::Claim(provider, TokenClaim::Groups), Some(person))
                if fold(&person.identity.provider) == provider =>
            {
                return Some(person.groups.iter().flatten().map(Cow::from).collect());
            }
            (ConditionKey::Claim(provider, claim), Some(person)) => claim_of(&person.identity, provider, claim),
            (ConditionKey::Global(G::FederatedProvider), Some(person)) => {
                Caller::Federated(&person.identity.provider).arn()
            }
            // A web identity is not anonymous, and not a principal of the account yet.
            (ConditionKey::Global(G::PrincipalAccount | G::PrincipalType | G::UserId), Some(_)) => None,
            _ => return self.context.values(key),
        };
        value.map(|value| vec![value.into()])
    }

    fn is_unknown(&self, key: &str) -> bool {
        let lacks_groups = |person: &FederatedUser| {
            person.groups.is_none()
                && ConditionKey::parse(key)
                    == Some(ConditionKey::Claim(&fold(&person.identity.provider), TokenClaim::Groups))
        };
        self.person.is_some_and(lacks_groups) || self.context.is_unknown(key)
    }
}
