//! `MINIO_IDENTITY_LDAP_*`, as the `ldap-*` settings. Bases and filters have the same syntax in both.
//!
//! Variables that change no sign-in in MinIO either, such as `COMMENT`, stay unread, so that a warning names them.

use std::path::Path;

use super::error::MinioError;
use super::translation::Machine;
use super::variables::Variables;
use crate::config::layer::{Layer, Setting, SettingSource, Value, is_default};
use crate::config::peers;

const ENABLE: &str = "MINIO_IDENTITY_LDAP_ENABLE";
const SERVER_ADDR: &str = "MINIO_IDENTITY_LDAP_SERVER_ADDR";
const SRV_RECORD_NAME: &str = "MINIO_IDENTITY_LDAP_SRV_RECORD_NAME";
const INSECURE: &str = "MINIO_IDENTITY_LDAP_SERVER_INSECURE";
const STARTTLS: &str = "MINIO_IDENTITY_LDAP_SERVER_STARTTLS";
const SKIP_VERIFY: &str = "MINIO_IDENTITY_LDAP_TLS_SKIP_VERIFY";
const BIND_DN: &str = "MINIO_IDENTITY_LDAP_LOOKUP_BIND_DN";
const BIND_PASSWORD: &str = "MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD";
const USER_BASE: &str = "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_BASE_DN";
const USER_FILTER: &str = "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_FILTER";
const GROUP_BASE: &str = "MINIO_IDENTITY_LDAP_GROUP_SEARCH_BASE_DN";
const GROUP_FILTER: &str = "MINIO_IDENTITY_LDAP_GROUP_SEARCH_FILTER";

/// The settings that take a variable's value as it is.
const SAME: [(&str, &str); 6] = [
    ("ldap-bind-dn", BIND_DN),
    ("ldap-bind-password", BIND_PASSWORD),
    ("ldap-user-base", USER_BASE),
    ("ldap-user-filter", USER_FILTER),
    ("ldap-group-base", GROUP_BASE),
    ("ldap-group-filter", GROUP_FILTER),
];
/// As in MinIO, the first of each pair requires the second.
const REQUIRED: [(&str, &str); 5] = [
    (SERVER_ADDR, BIND_DN),
    (SERVER_ADDR, USER_BASE),
    (SERVER_ADDR, USER_FILTER),
    (GROUP_BASE, GROUP_FILTER),
    (GROUP_FILTER, GROUP_BASE),
];
/// MinIO's default, with or without TLS.
const PORT: u16 = 636;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Tls,
    StartTls,
    Plain,
}

/// The settings that the variables stand for. `given` are Holdfast's own, and `certs` is MinIO's `--certs-dir`.
pub fn settings(
    variables: &Variables,
    given: &Layer,
    certs: Option<&Path>,
    machine: &Machine<'_>,
) -> Result<Layer, MinioError> {
    let is_switched_on = variables.switch(ENABLE)?;
    if variables.is_off(ENABLE) {
        return Ok(Layer::new());
    }
    let Some(address) = variables.get(SERVER_ADDR) else {
        let missing = || MinioError::NoEndpoint { enable: ENABLE.to_owned(), endpoint: SERVER_ADDR.to_owned() };
        return if is_switched_on { Err(missing()) } else { Ok(Layer::new()) };
    };
    let address = with_port(address)?;
    let transport = transport(variables, &address)?;
    let lacks = |(set, needed): &(&str, &str)| variables.get(set).is_some() && variables.get(needed).is_none();
    if let Some((set, missing)) = REQUIRED.into_iter().find(lacks) {
        return Err(MinioError::HalfPair { set: set.to_owned(), missing });
    }

    let setting =
        |source, text: &str| Setting { value: Value::Text(text.to_owned()), source: SettingSource::Minio(source) };
    let same = SAME.into_iter().filter_map(|(key, name)| Some((key, setting(name, variables.get(name)?))));
    let mut settings: Layer = same.collect();
    // Without a password, MinIO's bind is anonymous.
    if variables.get(BIND_PASSWORD).is_none() && is_default(given, "ldap-bind-password") {
        settings.remove("ldap-bind-dn");
    }
    let scheme = if transport == Transport::Tls { "ldaps" } else { "ldap" };
    settings.insert("ldap-url", setting(SERVER_ADDR, &format!("{scheme}://{address}")));
    if transport != Transport::Plain
        && is_default(given, "ldap-ca")
        && let Some(files) = certs.and_then(|certs| ca_files(certs, machine))
    {
        settings.insert("ldap-ca", setting("--certs-dir", &files));
    }
    Ok(settings)
}

fn with_port(address: &str) -> Result<String, MinioError> {
    let mut forms = [address.to_owned(), format!("{address}:{PORT}")].into_iter();
    forms.find(|form| peers::is_address(form) && !form.contains(['/', ','])).ok_or_else(|| MinioError::Value {
        name: SERVER_ADDR.to_owned(),
        expected: "HOST or HOST:PORT",
        found: address.to_owned(),
    })
}

/// Refuses the ways of connecting with which another host could read the passwords.
fn transport(variables: &Variables, address: &str) -> Result<Transport, MinioError> {
    let refused = |variable: &str, advice| Err(MinioError::Variable { variable: variable.to_owned(), advice });
    if variables.get(SRV_RECORD_NAME).is_some() {
        let advice = "it reads no SRV records, so name one server, or several in HOLDFAST_LDAP_URL (docs/ldap.md)";
        return refused(SRV_RECORD_NAME, advice);
    }
    let transport = match (variables.switch(STARTTLS)?, variables.switch(INSECURE)?) {
        (true, _) => Transport::StartTls,
        (false, true) => Transport::Plain,
        (false, false) => Transport::Tls,
    };
    if transport == Transport::Plain && !peers::is_loopback(address) {
        let advice = "it sends passwords to another host only over TLS, so use LDAPS or \
                      MINIO_IDENTITY_LDAP_SERVER_STARTTLS=on, and put the server's CA into the folder CAs of --certs-dir";
        return refused(INSECURE, advice);
    }
    if variables.switch(SKIP_VERIFY)? && transport != Transport::Plain {
        let advice = "it always verifies the server, so put the server's CA into the folder CAs of --certs-dir";
        return refused(SKIP_VERIFY, advice);
    }
    Ok(transport)
}

/// The files with certificates in the folder `CAs`, as a list. Like MinIO, it skips everything else there.
fn ca_files(certs: &Path, machine: &Machine<'_>) -> Option<String> {
    let has_certificate = |path: &Path| {
        let bytes = (machine.read)(path).ok().flatten().unwrap_or_default();
        String::from_utf8_lossy(&bytes).contains("-----BEGIN CERTIFICATE-----")
    };
    let paths = (machine.list)(&certs.join("CAs")).into_iter().filter(|path| has_certificate(path));
    let mut files: Vec<_> = paths.map(|path| path.display().to_string()).collect();
    files.sort();
    (!files.is_empty()).then(|| files.join(","))
}
