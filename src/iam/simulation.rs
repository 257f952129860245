//! Runs actions on identities in memory, for tests and fuzz targets.

use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::iam::{IamAnswer, IamError};
use holdfast_gateway::query_api::QueryForm;
use holdfast_wire::identity::Identities;

use super::actions::{self, ACTIONS, Handler};
use super::entities;
use super::error::ActionError;
use super::request::Request;
use super::response::Changed;
use crate::resource::principal;

/// The names of all actions, with their parameters.
pub fn actions() -> impl Iterator<Item = (&'static str, &'static str)> {
    ACTIONS.iter().map(|(name, _, parameters, _)| (*name, *parameters))
}

/// Carries out a request of the root key `root`, and returns the elements of its result. Actions that need a cluster
/// secret are refused.
///
/// # Panics
/// If the root group would reject the changes of an action that has accepted the request.
pub fn run(now: &mut Identities, form: &QueryForm) -> Result<String, IamError> {
    let (action, who) = (form.value("Action").unwrap_or_default(), CallerIdentity::Root { access_key: "root".into() });
    let (kind, handler) = actions::find(action, form)?;
    let (now_ms, random) = (now.version * 1000, u128::from(now.version) << 60);
    let request =
        Request { form, kind, who: &who, is_self_service: false, root: Some("root"), providers: &[], now_ms, random };
    let Changed { changes, result, .. } = match handler {
        Handler::Read(read) => return Ok(IamAnswer::from(read(&request, now)?).result),
        Handler::Change(change) => change(&request, now)?,
        Handler::ChangeKey(_) => return Err(ActionError::Action(action.to_owned()).into()),
        Handler::RemovePrincipal => {
            entities::check_unused(&request, now)?;
            Changed::new(principal::changes(entities::principal(&request)?, now, None))
        }
    };
    *now = now.change(changes).unwrap_or_else(|refusal| panic!("{action}: {refusal}"));
    now.version += 1;
    Ok(IamAnswer::from(result).result)
}
