//! The configuration keys of the LDAP directory.

use super::key::ConfigKey;
use super::table::{GATEWAY, key};

pub(super) const LDAP_KEYS: &[ConfigKey] = &[
    key!(
        "ldap-url",
        "URL,…",
        "",
        GATEWAY,
        "LDAP or Active Directory servers for signing in with a password, tried in order (docs/ldap.md): \
         `ldaps://HOST`, or `ldap://HOST` for StartTLS. Only a loopback host without `ldap-ca` is used without TLS."
    ),
    key!(
        "ldap-ca",
        "FILE,…",
        "",
        GATEWAY,
        "CA bundles (PEM) for verifying the LDAP servers. Default: the system's trust store."
    ),
    key!(
        "ldap-bind-dn",
        "DN",
        "",
        GATEWAY,
        "Service account that searches the directory. Default: search anonymously."
    ),
    key!(secret "ldap-bind-password", GATEWAY, "Password of `ldap-bind-dn`."),
    key!("ldap-user-base", "DN;…", "", GATEWAY, "Base DNs under which users are searched, separated by semicolons."),
    key!(
        "ldap-user-filter",
        "FILTER",
        "(uid=%s)",
        GATEWAY,
        "Filter that finds a user; `%s` is the name entered at sign-in. The first attribute that is compared with `%s` \
         gives the user's name. For Active Directory: `(&(objectCategory=person)(sAMAccountName=%s))`."
    ),
    key!(
        "ldap-group-base",
        "DN;…",
        "",
        GATEWAY,
        "Base DNs under which groups are searched, separated by semicolons. Default: groups are not used."
    ),
    key!(
        "ldap-group-filter",
        "FILTER",
        "(member=%d)",
        GATEWAY,
        "Filter that finds a user's groups; `%d` is the user's DN and `%s` the user's name. For nested groups in Active \
         Directory: `(member:1.2.840.113556.1.4.1941:=%d)`."
    ),
    key!(
        "ldap-sync-interval",
        "DURATION",
        "5m",
        GATEWAY,
        "How often one gateway checks all directory users and their groups, from `1s` to `24h`."
    ),
    key!(
        "ldap-stale-max",
        "DURATION",
        "24h",
        GATEWAY,
        "How long the keys and sessions of directory users keep working while the directory cannot be checked, from \
         three times `ldap-sync-interval` to `365d`."
    ),
    key!(
        "ldap-key-max",
        "DURATION",
        "90d",
        GATEWAY,
        "Longest lifetime of an access key that a directory user creates in the console; `0` for no limit."
    ),
    key!(
        "ldap-attempts",
        "N",
        "5",
        GATEWAY,
        "Wrong passwords for one account that each gateway passes to the directory in 15 minutes. A client address may \
         fail six times as often per minute."
    ),
    key!(
        "ldap-passwords-over",
        "WHAT",
        "https",
        GATEWAY,
        "Connections on which directory passwords are accepted from other machines: `https` or `any`."
    ),
];
