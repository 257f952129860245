//! The calls that are offered.

use http::Method;

use super::call::{Call, Reply};
use super::error::McError;
use super::policies::{self, Attachment};
use super::{accounts, advice, ldap, replication, usage, users};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    ServerInfo,
    DataUsage,
    SetTarget,
    ListTargets,
    RemoveTarget,
    AddUser,
    UserInfo,
    ListUsers,
    SetUserStatus,
    RemoveUser,
    CreatePolicy,
    PolicyInfo,
    ListPolicies,
    RemovePolicy,
    ChangePolicies(Attachment),
    SetPolicies,
    AddAccount,
    AccountInfo,
    ListAccounts,
    UpdateAccount,
    RemoveAccount,
    ChangeLdapPolicies(Attachment),
    LdapEntities,
    AddLdapKey,
    ListLdapKeys,
}

impl Operation {
    /// The operation of a request, and the `mc admin` command that sends it.
    pub fn of(method: &Method, path: &str) -> Result<(Self, &'static str), McError> {
        if path.starts_with("/minio/admin/v4/") {
            return Err(McError::Version);
        }
        Ok(match (method.as_str(), path.strip_prefix("/minio/admin/v3/").unwrap_or_default()) {
            ("GET", "info") => (Self::ServerInfo, "info"),
            ("GET", "datausageinfo") => (Self::DataUsage, "info"),
            ("PUT", "set-remote-target") => (Self::SetTarget, "bucket remote add"),
            ("GET", "list-remote-targets") => (Self::ListTargets, "bucket remote ls"),
            ("DELETE", "remove-remote-target") => (Self::RemoveTarget, "bucket remote rm"),
            ("PUT", "add-user") => (Self::AddUser, "user add"),
            ("GET", "user-info") => (Self::UserInfo, "user info"),
            ("GET", "list-users") => (Self::ListUsers, "user list"),
            ("PUT", "set-user-status") => (Self::SetUserStatus, "user enable or disable"),
            ("DELETE", "remove-user") => (Self::RemoveUser, "user remove"),
            ("PUT", "add-canned-policy") => (Self::CreatePolicy, "policy create"),
            ("GET", "info-canned-policy") => (Self::PolicyInfo, "policy info"),
            ("GET", "list-canned-policies") => (Self::ListPolicies, "policy list"),
            ("DELETE", "remove-canned-policy") => (Self::RemovePolicy, "policy remove"),
            ("POST", "idp/builtin/policy/attach") => (Self::ChangePolicies(Attachment::Attach), "policy attach"),
            ("POST", "idp/builtin/policy/detach") => (Self::ChangePolicies(Attachment::Detach), "policy detach"),
            ("PUT", "set-user-or-group-policy") => (Self::SetPolicies, "policy set"),
            ("PUT", "add-service-account") => (Self::AddAccount, "user svcacct add"),
            ("GET", "info-service-account") => (Self::AccountInfo, "user svcacct info"),
            ("GET", "list-service-accounts") => (Self::ListAccounts, "user svcacct list"),
            ("POST", "update-service-account") => (Self::UpdateAccount, "user svcacct edit"),
            ("DELETE", "delete-service-account") => (Self::RemoveAccount, "user svcacct remove"),
            ("POST", "idp/ldap/policy/attach") => {
                (Self::ChangeLdapPolicies(Attachment::Attach), "idp ldap policy attach")
            }
            ("POST", "idp/ldap/policy/detach") => {
                (Self::ChangeLdapPolicies(Attachment::Detach), "idp ldap policy detach")
            }
            ("GET", "idp/ldap/policy-entities") => (Self::LdapEntities, "idp ldap policy entities"),
            ("PUT", "idp/ldap/add-service-account") => (Self::AddLdapKey, "idp ldap accesskey create"),
            ("GET", "idp/ldap/list-access-keys-bulk") => (Self::ListLdapKeys, "idp ldap accesskey list"),
            _ => return Err(McError::NotOffered(advice::of(path))),
        })
    }

    pub async fn run(self, call: &mut Call<'_>) -> Reply {
        match self {
            Self::ServerInfo => usage::server_info(call).await,
            Self::DataUsage => usage::data_usage(call).await,
            Self::SetTarget => replication::set_target(call).await,
            Self::ListTargets => replication::list_targets(call).await,
            Self::RemoveTarget => replication::remove_target(call).await,
            Self::AddUser => users::add(call).await,
            Self::UserInfo => users::info(call).await,
            Self::ListUsers => users::list(call).await,
            Self::SetUserStatus => users::set_status(call).await,
            Self::RemoveUser => users::remove(call).await,
            Self::CreatePolicy => policies::create(call).await,
            Self::PolicyInfo => policies::info(call).await,
            Self::ListPolicies => policies::list(call).await,
            Self::RemovePolicy => policies::remove(call).await,
            Self::ChangePolicies(attachment) => policies::change(call, attachment).await,
            Self::SetPolicies => policies::set(call).await,
            Self::AddAccount => accounts::add(call).await,
            Self::AccountInfo => accounts::info(call).await,
            Self::ListAccounts => accounts::list(call).await,
            Self::UpdateAccount => accounts::update(call).await,
            Self::RemoveAccount => accounts::remove(call).await,
            Self::ChangeLdapPolicies(attachment) => ldap::change_policies(call, attachment).await,
            Self::LdapEntities => ldap::entities(call).await,
            Self::AddLdapKey => accounts::add_for_ldap(call).await,
            Self::ListLdapKeys => ldap::list_keys(call).await,
        }
    }
}
