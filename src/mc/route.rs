//! The calls that are offered, and the advice for those that are not.

use holdfast_gateway::guard::head;
use http::{Method, StatusCode};
use serde_json::json;

use super::call::{self, Call, Reply};
use super::error::McError;
use super::policies::{self, Attachment};
use super::{accounts, users};

/// Advice for a call that is not offered, by words in its path. The first match applies.
const ADVICE: [(&[&str], &str); 17] = [
    (&["quota"], "Use `holdfast bucket quota`."),
    (
        &["site-replication", "remote-target", "replication"],
        "Holdfast does not replicate to other sites. Use `holdfast backup` or `holdfast migrate`.",
    ),
    (&["tier"], "Holdfast has no tiering. Use `holdfast remote` for buckets in other stores."),
    (&["ldap", "openid", "idp-config"], "Set oidc-issuer, and use `holdfast role`."),
    (&["group"], "Use `holdfast group`."),
    (&["policy-entities"], "Use `holdfast user list` and `holdfast group list`."),
    (&["access-key", "service-account", "revoke-tokens"], "Use `holdfast key`."),
    (&["accountinfo", "temporary-account"], "Use `holdfast user list` and `holdfast explain`."),
    (&["-iam"], "Use `holdfast provision`."),
    (&["bucket-metadata"], "Use `holdfast backup`."),
    (&["config", "kms"], "Use `holdfast config`."),
    (&["trace", "/log"], "Use `holdfast trace`."),
    (&["healthinfo", "obdinfo", "inspect", "profil", "speedtest"], "Use `holdfast doctor`."),
    (&["heal", "scanner"], "Use `holdfast scrub`."),
    (&["rebalance", "pools"], "Use `holdfast cluster rebalance` and `holdfast cluster drain`."),
    (&["metrics"], "Scrape /metrics on the ops listener (ops-listen), or use `holdfast cluster status`."),
    (&["info", "top/", "service", "update"], "Use `holdfast cluster status`."),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    ServerInfo,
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
}

impl Operation {
    /// The operation of a request, and the `mc admin` command that sends it.
    pub fn of(method: &Method, path: &str) -> Result<(Self, &'static str), McError> {
        if path.starts_with("/minio/admin/v4/") {
            return Err(McError::Version);
        }
        Ok(match (method.as_str(), path.strip_prefix("/minio/admin/v3/").unwrap_or_default()) {
            ("GET", "info") => (Self::ServerInfo, "info"),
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
            _ => {
                let advice = ADVICE.iter().find(|(words, _)| words.iter().any(|word| path.contains(word)));
                return Err(McError::NotOffered(advice.map_or("See `holdfast --help`.", |(_, advice)| advice)));
            }
        })
    }

    pub async fn run(self, call: &mut Call<'_>) -> Reply {
        match self {
            Self::ServerInfo => server_info(call).await,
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
        }
    }
}

/// Describes this process alone. Scripts wait for this call to succeed, so it fails until the root group answers.
async fn server_info(call: &Call<'_>) -> Reply {
    call.admin().identities().await?;
    let server = json!({
        "state": "online",
        "endpoint": head::host(call.parts),
        "uptime": call.server.started.elapsed().as_secs(),
        "version": format!("Holdfast {}", call.server.version),
    });
    let info = json!({ "mode": "online", "region": &*call.admin().region, "servers": [server] });
    Ok(call::json(StatusCode::OK, &info))
}
