//! The settings of the directory.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_gateway_iam::ldap::Dn;
use holdfast_gateway_protocol::secret::SigningSecret;

use super::filter::{GroupFilter, UserFilter};

/// Where the directory is, and how people are found in it.
#[derive(Clone, Debug)]
pub struct LdapConfig {
    /// They are tried in this order.
    pub servers: Vec<LdapServer>,
    /// The account that searches; `None` searches anonymously.
    pub account: Option<ServiceAccount>,
    pub user_bases: Vec<Dn>,
    pub user_filter: UserFilter,
    /// Empty if groups are not used.
    pub group_bases: Vec<Dn>,
    pub group_filter: GroupFilter,
    pub sync_interval: Duration,
    /// How long users keep their access while the directory does not confirm them.
    pub stale_max: Duration,
    /// The longest life of a key that users create themselves.
    pub key_max: Option<Duration>,
    /// The wrong passwords that one account may get in a quarter of an hour.
    pub attempts: u32,
    /// Whether clients on other machines may send passwords without TLS.
    pub passwords_over_http: bool,
}

#[derive(Clone, Debug)]
pub struct ServiceAccount {
    /// A DN, or another name that the server accepts.
    pub name: String,
    /// The password when the process started.
    pub password: SigningSecret,
    /// The file that has the password, which may be rotated.
    pub password_file: Option<PathBuf>,
}

/// One server of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapServer {
    /// `host:port`
    pub address: String,
    pub security: LdapSecurity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LdapSecurity {
    Tls,
    StartTls,
    /// Only for loopback.
    Plain,
}

impl LdapServer {
    /// Parses `ldaps://HOST[:PORT]`, or `ldap://HOST[:PORT]` for StartTLS.
    pub fn parse(text: &str) -> Option<Self> {
        let url = url::Url::parse(text).ok()?;
        let (security, port) = match url.scheme() {
            "ldaps" => (LdapSecurity::Tls, 636),
            "ldap" => (LdapSecurity::StartTls, 389),
            _ => return None,
        };
        let host = url.host_str().filter(|host| !host.is_empty())?;
        let is_bare = matches!(url.path(), "" | "/") && !text.contains(['@', '?', '#']);
        is_bare.then(|| Self { address: format!("{host}:{}", url.port().unwrap_or(port)), security })
    }
}

impl fmt::Display for LdapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.security == LdapSecurity::Tls { "ldaps" } else { "ldap" };
        write!(f, "{scheme}://{}", self.address)
    }
}
