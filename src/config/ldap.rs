//! Settings of the LDAP directory. The CA bundles are read later, by the process that uses them.

use std::ops::RangeInclusive;
use std::time::Duration;

use holdfast_gateway::ldap::{GroupFilter, LdapConfig, LdapSecurity, LdapServer, ServiceAccount, UserFilter};
use holdfast_gateway_iam::ldap::Dn;
use holdfast_gateway_protocol::secret::SigningSecret;

use super::ldap_table::LDAP_KEYS;
use super::{ConfigError, ConfigReader, peers, required};

const DAY: Duration = Duration::from_secs(86_400);

/// The directory, or `None` if no `ldap-*` setting is set.
pub(super) fn config(from: &ConfigReader<'_>) -> Result<Option<LdapConfig>, ConfigError> {
    if from.set("ldap-url").is_none() {
        return LDAP_KEYS.iter().try_for_each(|key| from.needs(key.name, &["ldap-url"])).map(|()| None);
    }
    from.needs("ldap-url", &["ldap-user-base"])?;
    from.needs("ldap-group-filter", &["ldap-group-base"])?;
    from.needs("ldap-bind-password", &["ldap-bind-dn"])?;
    let interval = Duration::from_secs(1)..=DAY;
    let sync_interval = duration(from, "ldap-sync-interval", interval, "a duration from 1s to 24h")?;
    let (stale, expected) = (3 * sync_interval..=365 * DAY, "a duration from three times ldap-sync-interval to 365d");
    Ok(Some(LdapConfig {
        servers: servers(from)?,
        account: account(from)?,
        user_bases: bases(from, "ldap-user-base")?,
        user_filter: parsed(from, "ldap-user-filter", "an LDAP filter with %s, like (uid=%s)", UserFilter::parse)?,
        group_bases: bases(from, "ldap-group-base")?,
        group_filter: parsed(from, "ldap-group-filter", "an LDAP filter with %d or %s", GroupFilter::parse)?,
        sync_interval,
        stale_max: duration(from, "ldap-stale-max", stale, expected)?,
        key_max: Some(from.duration("ldap-key-max")?).filter(|limit| !limit.is_zero()),
        attempts: from.number("ldap-attempts", 1, 1_000_000)? as u32,
        passwords_over_http: parsed(from, "ldap-passwords-over", "https or any", |text| {
            matches!(text, "https" | "any").then_some(text == "any")
        })?,
    }))
}

fn servers(from: &ConfigReader<'_>) -> Result<Vec<LdapServer>, ConfigError> {
    let server = |url: &String| {
        let mut server = LdapServer::parse(url)?;
        let may_be_plain = peers::is_loopback(&server.address) && from.set("ldap-ca").is_none();
        if server.security == LdapSecurity::StartTls && may_be_plain {
            server.security = LdapSecurity::Plain;
        }
        Some(server)
    };
    let servers: Option<Vec<_>> = from.list("ldap-url").iter().map(server).collect();
    servers.filter(|servers| !servers.is_empty()).ok_or_else(|| {
        let (name, found) = from.set("ldap-url").unwrap_or_default();
        // The text before `@` may be a password.
        let found = found.rsplit('@').next().unwrap_or(found).to_owned();
        ConfigError::Url { name, expected: "ldaps://HOST[:PORT] or ldap://HOST[:PORT], without a path", found }
    })
}

fn account(from: &ConfigReader<'_>) -> Result<Option<ServiceAccount>, ConfigError> {
    let Some((_, name)) = from.set("ldap-bind-dn") else { return Ok(None) };
    let password = from.secret_text("ldap-bind-password")?.map(|(_, text)| text).filter(|text| !text.is_empty());
    let missing = || required("ldap-bind-password", "without it the server may treat ldap-bind-dn as anonymous");
    Ok(Some(ServiceAccount {
        name: name.to_owned(),
        password: SigningSecret::new(password.ok_or_else(missing)?),
        password_file: from.file_of("ldap-bind-password"),
    }))
}

fn bases(from: &ConfigReader<'_>, key: &str) -> Result<Vec<Dn>, ConfigError> {
    if from.set(key).is_none() {
        return Ok(Vec::new());
    }
    parsed(from, key, "DNs separated by semicolons, like ou=people,dc=example,dc=org", |text| {
        let names = text.split(';').map(str::trim).filter(|name| !name.is_empty());
        names.map(|name| name.parse().ok()).collect::<Option<Vec<Dn>>>().filter(|names| !names.is_empty())
    })
}

fn duration(
    from: &ConfigReader<'_>,
    key: &str,
    range: RangeInclusive<Duration>,
    expected: &'static str,
) -> Result<Duration, ConfigError> {
    parsed(from, key, expected, |_| from.duration(key).ok().filter(|found| range.contains(found)))
}

fn parsed<T>(
    from: &ConfigReader<'_>,
    key: &str,
    expected: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, ConfigError> {
    let (name, found) = from.set(key).unwrap_or_else(|| (key.to_owned(), ""));
    parse(found).ok_or_else(|| ConfigError::Choice { name, expected, found: found.to_owned() })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::settings;

    const URL: (&str, &str) = ("URL", "ldaps://dc1.example, ldap://dc2.example:3268, ldap://127.0.0.1, ldap://[::1]");
    const BASE: (&str, &str) = ("USER_BASE", "OU=People,DC=example; ou=guests,dc=example");

    /// Reads variables whose names lack the prefix `HOLDFAST_LDAP_`.
    fn configured(variables: &[(&str, &str)]) -> Result<Option<LdapConfig>, ConfigError> {
        let read = |_: &Path| Ok(None);
        let variables = variables.iter().map(|(name, value)| (format!("HOLDFAST_LDAP_{name}"), (*value).to_owned()));
        config(&ConfigReader { layer: &settings([], variables, &read)?, read: &read })
    }

    #[test]
    fn only_loopback_without_a_ca_is_used_without_tls() {
        use LdapSecurity::{Plain, StartTls, Tls};
        assert!(configured(&[]).unwrap().is_none());
        let security = |ldap: &LdapConfig| Vec::from_iter(ldap.servers.iter().map(|server| server.security));
        let ldap = configured(&[URL, BASE, ("BIND_DN", "cn=s3"), ("BIND_PASSWORD", "hunter2 ü")]).unwrap().unwrap();
        assert_eq!(security(&ldap), [Tls, StartTls, Plain, Plain]);
        assert_eq!((&*ldap.servers[0].address, ldap.user_bases.len(), ldap.stale_max), ("dc1.example:636", 2, DAY));
        assert!(!format!("{ldap:?}").contains("hunter2"));
        assert_eq!(security(&configured(&[URL, BASE, ("CA", "/ca.pem")]).unwrap().unwrap())[2..], [StartTls; 2]);
    }

    #[test]
    fn incomplete_and_invalid_settings_are_named() {
        let refused = |variables: &[(&str, &str)], expected: &str| {
            let error = configured(variables).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        };
        refused(&[BASE], "HOLDFAST_LDAP_USER_BASE requires ldap-url");
        refused(&[URL], "HOLDFAST_LDAP_URL requires ldap-user-base");
        refused(&[URL, BASE, ("BIND_DN", "cn=s3")], "ldap_bind_password is required");
        refused(&[URL, BASE, ("BIND_PASSWORD", "hunter2")], "requires ldap-bind-dn");
        refused(&[URL, BASE, ("GROUP_FILTER", "(memberUid=%s)")], "requires ldap-group-base");
        for url in ["dc1.example:636", "https://dc1.example", "ldap://a:hunter2@dc1.example", "ldap://dc1/dc=org", ","]
        {
            refused(&[("URL", url), BASE], "HOLDFAST_LDAP_URL: expected ldaps://");
        }
        for (name, value) in [("GROUP_BASE", "groups"), ("USER_FILTER", "(uid=a)"), ("STALE_MAX", "10m")] {
            refused(&[URL, BASE, (name, value)], &format!("HOLDFAST_LDAP_{name}: expected"));
        }
    }
}
