//! The LDAP directory as an operator sees it: one person's entry, and the state of the synchronization.

pub mod command;
mod model;
pub mod routes;

use std::sync::Arc;

use holdfast_gateway::ldap::LdapService;
use holdfast_gateway_iam::ldap::Dn;

use crate::admin::{Admin, AdminError};

/// Lists show it in place of the DN of a user or group whose record cannot be read.
pub const UNREADABLE_DN: &str = "(unreadable)";

/// Parses a distinguished name that an operator has given.
pub fn parse_dn(text: &str) -> Result<Dn, AdminError> {
    text.parse::<Dn>().map_err(AdminError::invalid)
}

fn service(admin: &Admin) -> Result<Arc<LdapService>, AdminError> {
    admin.ldap.clone().ok_or_else(|| {
        AdminError::conflict("this process has no LDAP directory: set ldap-url, or select a gateway with --admin")
    })
}
