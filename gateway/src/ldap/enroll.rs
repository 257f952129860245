//! Creates or updates a person's user, at a sign-in or for an operator who gives them a policy or a key.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::ldap::{Dn, LdapEdit};

use super::LdapService;
use super::admission::{Admission, AdmissionError, IdentityView};
use super::directory::LdapError;
use crate::audit::AuditRecord;

/// How an operator names a person.
#[derive(Clone, Copy, Debug)]
pub enum LdapSubject<'a> {
    /// The name that they sign in with.
    Name(&'a str),
    Dn(&'a Dn),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnrollError {
    #[error("no entry under ldap-user-base that matches ldap-user-filter has this name")]
    NotFound,
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unavailable(String),
}

impl From<LdapError> for EnrollError {
    fn from(error: LdapError) -> Self {
        if error.is_outage() { Self::Unavailable(error.to_string()) } else { Self::Refused(error.to_string()) }
    }
}

impl LdapService {
    /// Returns the name of the user, who need not have a policy yet.
    pub async fn enroll(&self, who: LdapSubject<'_>, request_id: &str) -> Result<String, EnrollError> {
        let lookup = self.lookup().await?;
        let person = match who {
            LdapSubject::Name(name) => lookup.named(name).await?,
            LdapSubject::Dn(dn) => lookup.admitted(&lookup.at(dn).await?.ok_or(EnrollError::NotFound)?.id).await?,
        };
        let person = person.ok_or(EnrollError::NotFound)?;
        let view = self.view().await.map_err(|error| EnrollError::Unavailable(error.to_string()))?;
        let memberships = lookup.memberships(&view, &person).await?;
        let identify = |view: &IdentityView| view.identify(&person, &memberships, |name| self.is_new_name(name));
        let stored =
            self.store(identify, request_id).await.map_err(|error| EnrollError::Unavailable(error.to_string()));
        Ok(stored?.map_err(|error| EnrollError::Refused(error.to_string()))?.name)
    }

    /// Stores the user that `admit` returns, if anything differs.
    pub(super) async fn store(
        &self,
        admit: impl Fn(&IdentityView) -> Result<Admission, AdmissionError> + Send + Sync,
        request_id: &str,
    ) -> Result<Result<Admission, AdmissionError>, RouteError> {
        let decide = |view: &IdentityView| {
            let mut edit = LdapEdit::new(&view.now);
            let outcome = admit(view).and_then(|admission| {
                let Admission { name, link, groups, found, inherited } = &admission;
                let what = if view.now.users.contains_key(name) { "UpdateUser" } else { "CreateUser" };
                let phrases = match view.manages(name) {
                    true => {
                        // A group may be renamed before a round has seen it.
                        found.iter().for_each(|(group, entry)| edit.bind(group, entry));
                        edit.suspend(inherited);
                        edit.set(name, link, Some(groups))
                    }
                    false if view.admits_unchanged(&admission) => Vec::new(),
                    false => return Err(AdmissionError::Standby),
                };
                Ok((admission, what, phrases))
            });
            (edit.finish(), outcome)
        };
        // Most sign-ins change nothing, and need not queue behind those that do.
        let (changes, outcome) = decide(&self.cached_view());
        let outcome = if changes.is_empty() { outcome } else { self.change(decide).await? };
        Ok(outcome.map(|(admission, what, phrases)| {
            if !phrases.is_empty() {
                let record = self.audit_record(what, &admission.name, Some(phrases.join("; ")));
                self.audit(&AuditRecord { request_id, ..record });
            }
            admission
        }))
    }
}
