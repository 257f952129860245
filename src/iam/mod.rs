//! The actions of AWS's IAM API, for `aws iam`, the SDKs and Terraform. The [gateway](holdfast_gateway::iam) has
//! authenticated a request before it arrives, decides whether its subject is permitted, and audits it afterwards.
//!
//! ```text
//! actions: supported? ─▶ request: parameters ─▶ entities, groups, policies, keys… ─▶ crate::resource ─▶ root group
//! ```
//! An action is a pure function of the request and the identities. Those come from the root group and not from the
//! gateway's cache, because Terraform reads each resource directly after writing it.

mod absent;
mod actions;
mod attachments;
mod builtin;
mod entities;
mod entity;
mod error;
mod groups;
mod inline;
mod keys;
mod page;
mod policies;
mod request;
mod response;
mod roles;
#[cfg(any(test, feature = "fuzzing"))]
pub mod simulation;
mod subject;
mod tags;
#[cfg(test)]
mod tests;
mod versions;

use holdfast_gateway::iam::{IamAnswer, IamError, IamHandler, IamPermission};
use holdfast_gateway::query_api::QueryForm;
use holdfast_gateway::sts::oidc::OidcConfig;
use holdfast_wire::identity::Identities;
use parking_lot::Mutex;

use self::actions::Handler;
use self::error::ActionError;
use self::request::Request;
use self::response::{Changed, Xml};
use crate::admin::{Admin, AdminError};
use crate::resource::principal;

/// Serves the IAM API.
pub struct IamApi {
    admin: Admin,
    /// The names of the configured OpenID Connect providers.
    providers: Vec<String>,
}

impl IamApi {
    pub fn new(admin: Admin, providers: &[OidcConfig]) -> Self {
        Self { admin, providers: providers.iter().map(|provider| provider.name().to_owned()).collect() }
    }

    async fn run(
        &self,
        action: &str,
        form: &QueryForm,
        permission: &IamPermission<'_>,
    ) -> Result<IamAnswer, ActionError> {
        let ((kind, handler), admin) = (actions::find(action, form)?, &self.admin);
        let request = Request {
            form,
            kind,
            who: permission.who(),
            is_self_service: permission.is_self_service(),
            root: admin.root(),
            providers: &self.providers,
            now_ms: admin.seams.clock.unix_millis(),
            random: admin.seams.random.next_u128(),
        };
        let check = |now: &Identities| subject::check(action, &request, permission, now);

        match handler {
            Handler::Read(read) => {
                let now = admin.identities().await?;
                check(&now)?;
                Ok(read(&request, &now)?.into())
            }
            Handler::Change(change) => self.change(|now| check(now).and_then(|()| change(&request, now))).await,
            Handler::ChangeKey(change) => {
                self.change(|now| check(now).and_then(|()| change(&request, admin, now))).await
            }
            Handler::RemovePrincipal => {
                let is_unused = |now: &Identities| {
                    check(now).and_then(|()| entities::check_unused(&request, now)).map_err(AdminError::invalid)
                };
                principal::remove_if(admin, entities::principal(&request)?, is_unused).await?;
                Ok(Xml::default().into())
            }
        }
    }

    /// Commits the changes of an action, and returns the result of the attempt that succeeded.
    async fn change(
        &self,
        decide: impl Fn(&Identities) -> Result<Changed, ActionError>,
    ) -> Result<IamAnswer, ActionError> {
        let answer = Mutex::new(IamAnswer::default());
        let attempt = |now: &Identities| {
            let Changed { changes, result, created } = decide(now).map_err(AdminError::invalid)?;
            *answer.lock() = IamAnswer { created, ..result.into() };
            Ok(changes)
        };
        self.admin.change_identities(attempt).await?;
        Ok(answer.into_inner())
    }
}

#[async_trait::async_trait]
impl IamHandler for IamApi {
    async fn answer(
        &self,
        action: &str,
        form: &QueryForm,
        permission: &IamPermission<'_>,
    ) -> Result<IamAnswer, IamError> {
        Ok(self.run(action, form, permission).await?)
    }
}
