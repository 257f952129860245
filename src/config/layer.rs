//! Layers of settings: defaults < file < environment < flags. Unknown keys are rejected in every layer.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use super::ConfigError;
use super::error::like;
use super::key::{ConfigKey, KEYS};
use crate::text::{self, TextProblem};

/// Where a setting was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    Default,
    File,
    Environment,
    Flag,
    /// This variable or flag of MinIO.
    Minio(&'static str),
}

#[derive(Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    /// Path of a file that contains the value (secrets only).
    InFile(PathBuf),
}

#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub value: Value,
    pub source: SettingSource,
}

/// Settings by the names of their keys.
pub type Layer = BTreeMap<&'static str, Setting>;

/// Values may be secrets.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(set by {:?})", self.source)
    }
}

impl Setting {
    /// The name of the key as the user wrote it in this setting's source.
    pub fn name(&self, key: &ConfigKey) -> String {
        let file = matches!(self.value, Value::InFile(_));
        match self.source {
            SettingSource::Default => key.name.to_owned(),
            SettingSource::File => key.field() + if file { "_file" } else { "" },
            SettingSource::Environment => key.variable() + if file { "_FILE" } else { "" },
            SettingSource::Flag => format!("--{}{}", key.name, if file { "-file" } else { "" }),
            SettingSource::Minio(name) => name.to_owned(),
        }
    }
}

pub fn defaults() -> Layer {
    let with_default = KEYS.iter().filter(|key| !key.default.is_empty());
    with_default
        .map(|key| (key.name, Setting { value: Value::Text(key.default.to_owned()), source: SettingSource::Default }))
        .collect()
}

/// Variables that only `docker-compose.yml` uses. They are ignored, because sourcing its `.env` file in a shell exports
/// them.
const OF_COMPOSE: [&str; 7] = [
    "HOLDFAST_CONSOLE_PORT",
    "HOLDFAST_GATEWAYS",
    "HOLDFAST_IMAGE",
    "HOLDFAST_REDIS",
    "HOLDFAST_S3_PORT",
    "HOLDFAST_SINGLE_CONSOLE_PORT",
    "HOLDFAST_SINGLE_PORT",
];

/// The environment's layer. Empty values count as not set.
///
/// # Errors
/// An unknown variable that begins with `HOLDFAST_`, unless it belongs to the Compose file or Kubernetes injected it
/// for a Service named `holdfast…`.
pub fn environment(variables: impl IntoIterator<Item = (String, String)>) -> Result<Layer, ConfigError> {
    let mut layer = Layer::new();
    let mut variables: Vec<_> = variables.into_iter().collect();
    variables.sort();
    for (variable, value) in variables {
        let Some(name) = variable.strip_prefix("HOLDFAST_") else { continue };
        match key_and_form(&name.to_lowercase().replace('_', "-")) {
            Some((key, in_file)) if variable == key.variable() + if in_file { "_FILE" } else { "" } => {
                if !value.is_empty() {
                    insert(&mut layer, key, in_file, value, SettingSource::Environment)?;
                }
            }
            _ if OF_COMPOSE.contains(&&*variable) || is_service_link(&variable, &value) => {}
            _ => {
                let meant = ConfigKey::nearest(&name.to_lowercase().replace('_', "-")).map(ConfigKey::variable);
                return Err(ConfigError::UnknownVariable { variable, meant });
            }
        }
    }
    Ok(layer)
}

/// Parses the text of the configuration file at `path` into a layer.
///
/// # Errors
/// Invalid TOML, an unknown key, or a value that is not a string, number, boolean or list of strings (`peers` may also
/// be a table of names to addresses). A list of several values for a key that takes one.
pub fn file(path: &Path, text: &str) -> Result<Layer, ConfigError> {
    let table: toml::Table = text.parse().map_err(|error| ConfigError::Settings(text::toml(path, text, &error)))?;
    let wrong = |field: &str, what: String| {
        ConfigError::Settings(text::error_at_offset(path, text, text::toml_key(text, field), TextProblem::Syntax(what)))
    };
    let mut layer = Layer::new();
    for (field, value) in table {
        let known = key_and_form(&field.replace('_', "-")).filter(|(key, in_file)| {
            field == key.field() + if *in_file { "_file" } else { "" } && key.name != "config"
        });
        let Some((key, in_file)) = known else {
            let meant = ConfigKey::nearest(&field.replace('_', "-")).map(|key| format!("`{}`", key.field()));
            let what = format!("unknown key `{field}`{} (`holdfast config keys` lists them)", like(&meant));
            return Err(wrong(&field, what));
        };
        let unfit = || {
            wrong(&field, format!("`{field}` must be a string, a number or a list of strings, like {}", key.example()))
        };
        if value.as_array().is_some_and(|values| values.len() > 1 && (in_file || !takes_list(key, values))) {
            return Err(wrong(&field, format!("`{field}` takes one value, not a list, like {}", key.example())));
        }
        let value = plain(key, &value).ok_or_else(unfit)?;
        insert(&mut layer, key, in_file, value, SettingSource::File)?;
    }
    Ok(layer)
}

pub fn flags(given: impl IntoIterator<Item = (String, String)>) -> Result<Layer, ConfigError> {
    let mut layer = Layer::new();
    for (flag, value) in given {
        let Some((key, in_file)) = key_and_form(&flag) else { continue };
        insert(&mut layer, key, in_file, value, SettingSource::Flag)?;
    }
    Ok(layer)
}

/// Whether the user left this key unset.
pub fn is_default(layer: &Layer, key: &str) -> bool {
    layer.get(key).is_none_or(|setting| setting.source == SettingSource::Default)
}

/// Later layers win.
pub fn merge(layers: impl IntoIterator<Item = Layer>) -> Layer {
    layers.into_iter().flatten().collect()
}

fn insert(
    layer: &mut Layer,
    key: &'static ConfigKey,
    in_file: bool,
    value: String,
    source: SettingSource,
) -> Result<(), ConfigError> {
    let value = if in_file { Value::InFile(value.into()) } else { Value::Text(value) };
    let setting = Setting { value, source };
    let name = setting.name(key);
    match layer.insert(key.name, setting) {
        None => Ok(()),
        Some(earlier) => Err(ConfigError::Twice { one: earlier.name(key), other: name }),
    }
}

/// Looks up a key by name, and reports whether the name is its `-file` variant.
fn key_and_form(name: &str) -> Option<(&'static ConfigKey, bool)> {
    ConfigKey::of(name)
        .map(|key| (key, false))
        .or_else(|| Some((name.strip_suffix("-file").and_then(ConfigKey::of).filter(|key| key.secret)?, true)))
}

/// A single location of signing keys may contain commas, so those in a list must each name their issuer.
fn takes_list(key: &ConfigKey, values: &[toml::Value]) -> bool {
    let names_issuer = |value: &toml::Value| value.as_str().is_some_and(|text| text.contains('='));
    key.separator().is_some() && (key.name != "oidc-jwks" || values.iter().all(names_issuer))
}

fn plain(key: &ConfigKey, value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Boolean(truth) => Some(truth.to_string()),
        toml::Value::Datetime(date) => Some(date.to_string()),
        toml::Value::Array(values) => {
            let values: Option<Vec<_>> = values.iter().map(|value| value.as_str().map(str::to_owned)).collect();
            Some(values?.join(key.separator().unwrap_or_default()))
        }
        toml::Value::Table(entries) if key.name == "peers" => {
            let entries: Option<Vec<_>> =
                entries.iter().map(|(name, address)| Some(format!("{name}={}", address.as_str()?))).collect();
            Some(entries?.join(","))
        }
        _ => None,
    }
}

/// Kubernetes injects variables for each Service in a namespace into its pods. Without this exception, a Service named
/// `holdfast` would prevent the Holdfast pods from starting. See "Service", "Environment variables" in the Kubernetes
/// documentation.
fn is_service_link(variable: &str, value: &str) -> bool {
    if variable.ends_with("_SERVICE_HOST") {
        return value.parse::<std::net::IpAddr>().is_ok();
    }
    if let Some((_, port)) = variable.rsplit_once("_SERVICE_PORT") {
        return (port.is_empty() || port.starts_with('_')) && value.parse::<u16>().is_ok();
    }
    let is_url = value.starts_with("tcp://") || value.starts_with("udp://") || value.starts_with("sctp://");
    variable.match_indices("_PORT").any(|(at, found)| {
        match variable[at + found.len()..].split('_').collect::<Vec<_>>()[..] {
            [""] => is_url,
            ["", number, "TCP" | "UDP" | "SCTP"] => number.parse::<u16>().is_ok() && is_url,
            ["", number, "TCP" | "UDP" | "SCTP", "PROTO" | "PORT" | "ADDR"] => number.parse::<u16>().is_ok(),
            _ => false,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn file(text: &str) -> Result<Layer, ConfigError> {
        super::file(Path::new("holdfast.toml"), text)
    }

    fn text(layer: &Layer, key: &str) -> Option<String> {
        match &layer.get(key)?.value {
            Value::Text(text) => Some(text.clone()),
            Value::InFile(path) => Some(format!("@{}", path.display())),
        }
    }

    #[test]
    fn every_layer_wins_over_those_before_it() {
        let file = file("shards = 2\nregion = \"file\"\nlog = \"warn\"").unwrap();
        let environment = environment(pairs(&[("HOLDFAST_REGION", "env"), ("HOLDFAST_LOG", "debug")])).unwrap();
        let flags = flags(pairs(&[("log", "trace")])).unwrap();
        let merged = merge([defaults(), file, environment, flags]);
        let of = |key| text(&merged, key).unwrap();
        assert_eq!(of("replicas"), "3", "default");
        assert_eq!(of("shards"), "2", "file over default");
        assert_eq!(of("region"), "env", "environment over file");
        assert_eq!(of("log"), "trace", "flag over environment");
        assert_eq!(merged["log"].name(ConfigKey::of("log").unwrap()), "--log");
    }

    #[test]
    fn every_key_can_be_set_in_every_layer() {
        for key in KEYS {
            let variable = environment(pairs(&[(&key.variable(), "7")])).unwrap();
            assert_eq!(text(&variable, key.name).as_deref(), Some("7"));
            if key.name != "config" {
                let field = file(&format!("{} = 7", key.field())).unwrap();
                assert_eq!(text(&field, key.name).as_deref(), Some("7"));
            }
            if key.secret {
                let variable = environment(pairs(&[(&(key.variable() + "_FILE"), "/s")])).unwrap();
                assert_eq!(text(&variable, key.name).as_deref(), Some("@/s"));
                let field = file(&format!("{}_file = '/s'", key.field())).unwrap();
                assert_eq!(text(&field, key.name).as_deref(), Some("@/s"));
            }
        }
    }

    #[test]
    fn unknown_keys_are_refused_by_name() {
        let unknown = |result: Result<Layer, ConfigError>| result.unwrap_err().to_string();
        let said = unknown(file("\n shard = 2"));
        assert!(
            said.contains("holdfast.toml, line 2, character 2: unknown key `shard`; did you mean `shards`?"),
            "{said}"
        );
        let said = unknown(environment(pairs(&[("HOLDFAST_ADMIN_TOKN", "x")])));
        assert!(said.contains("did you mean HOLDFAST_ADMIN_TOKEN?"), "{said}");
        let said = unknown(file("shards = 2.5"));
        assert!(
            said.contains("line 1, character 1: `shards` must be a string, a number")
                && said.ends_with("like shards = 4"),
            "{said}"
        );
        assert!(unknown(file("[s3]\nlisten = 'x'")).contains("`s3`"));
        assert!(unknown(file("SHARDS = 2")).contains("`SHARDS`"));
        assert!(unknown(file("peer-listen = 'x'")).contains("`peer-listen`"));
        assert!(unknown(file("config = 'x'")).contains("`config`"));
        assert!(unknown(file("shards_file = 'x'")).contains("`shards_file`"), "only secrets stand in files");
        assert!(unknown(file("a = \n")).contains("line 1"));
        for variable in
            ["HOLDFAST_SHARD", "HOLDFAST_shards", "HOLDFAST_SHARDS_FILE", "HOLDFAST_", "HOLDFAST_PEER-LISTEN"]
        {
            assert!(unknown(environment(pairs(&[(variable, "1")]))).contains(variable));
        }
        assert!(environment(pairs(&[("HOME", "/"), ("HOLDFASTER", "1")])).unwrap().is_empty());
    }

    #[test]
    fn variables_that_kubernetes_makes_for_a_service_are_no_keys() {
        let links = [
            ("HOLDFAST_SERVICE_HOST", "10.96.0.7"),
            ("HOLDFAST_SERVICE_PORT", "9000"),
            ("HOLDFAST_SERVICE_PORT_S3", "9000"),
            ("HOLDFAST_PORT", "tcp://10.96.0.7:9000"),
            ("HOLDFAST_PORT_9000_TCP", "tcp://10.96.0.7:9000"),
            ("HOLDFAST_PORT_9000_TCP_PROTO", "tcp"),
            ("HOLDFAST_PORT_9000_TCP_PORT", "9000"),
            ("HOLDFAST_PORT_9000_TCP_ADDR", "10.96.0.7"),
            ("HOLDFAST_S3_PORT_9000_TCP", "tcp://10.96.0.7:9000"),
        ];
        assert!(environment(pairs(&links)).unwrap().is_empty());
        for (variable, value) in
            [("HOLDFAST_PORT", "9000"), ("HOLDFAST_OPS_PORT", "9000"), ("HOLDFAST_PORT_X", "tcp://a:1")]
        {
            environment(pairs(&[(variable, value)])).unwrap_err();
        }
    }

    #[test]
    fn the_environment_of_the_compose_file_is_no_mistake() {
        let compose = include_str!("../../docker-compose.yml");
        let named: std::collections::BTreeSet<_> =
            compose.split("${").skip(1).map(|rest| rest.split(['}', ':']).next().unwrap()).collect();
        assert!(named.len() > 8 && named.contains("HOLDFAST_GATEWAYS"), "{named:?}");
        for variable in &named {
            environment(pairs(&[(variable, "2")])).unwrap_or_else(|error| panic!("{variable}: {error}"));
        }
        assert!(OF_COMPOSE.iter().all(|variable| named.contains(variable)), "one is left over: {named:?}");
    }

    #[test]
    fn a_layer_says_each_thing_once() {
        let both = [("HOLDFAST_ADMIN_TOKEN", "x"), ("HOLDFAST_ADMIN_TOKEN_FILE", "/x")];
        let error = environment(pairs(&both)).unwrap_err().to_string();
        assert!(error.contains("HOLDFAST_ADMIN_TOKEN_FILE"), "{error}");
    }

    #[test]
    fn empty_variables_are_not_set() {
        assert!(environment(pairs(&[("HOLDFAST_PEERS", "")])).unwrap().is_empty());
    }

    #[test]
    fn lists_and_tables_in_the_file_are_written_naturally() {
        let layer = file("default_buckets = ['a', 'b']\n[peers]\nn1 = 'h1:1'\nn2 = 'h2:2'").unwrap();
        assert_eq!(text(&layer, "default-buckets").as_deref(), Some("a,b"));
        assert_eq!(text(&layer, "peers").as_deref(), Some("n1=h1:1,n2=h2:2"));
    }

    #[test]
    fn a_list_is_never_joined_into_one_value() {
        const WITH_SEMICOLONS: &str = "ldap-user-base ldap-group-base";
        const WITH_COMMAS: &str = "cache default-buckets disks encryption-keys ldap-ca ldap-url log oidc-audience \
            oidc-issuer oidc-jwks oidc-scopes other-regions peers s3-domains tls-plain trusted-proxies website-domains";

        for key in KEYS.iter().filter(|key| key.name != "config") {
            let is_in = |names: &str| names.split(' ').any(|name| name == key.name);
            let field = key.field();
            let several = file(&format!("{field} = ['a=1', 'b=2']"));
            if is_in(WITH_SEMICOLONS) {
                assert_eq!(text(&several.unwrap(), key.name).as_deref(), Some("a=1;b=2"));
            } else if is_in(WITH_COMMAS) {
                assert_eq!(text(&several.unwrap(), key.name).as_deref(), Some("a=1,b=2"));
            } else {
                let error = several.expect_err(key.name).to_string();
                assert!(error.contains(&format!("`{field}` takes one value")), "{error}");
            }

            let single = file(&format!("{field} = ['a']")).unwrap();
            assert_eq!(text(&single, key.name).as_deref(), Some("a"));
        }

        file("cache_file = ['/a', '/b']").unwrap_err();
        file("oidc_jwks = ['https://a/keys', 'https://b/keys']").unwrap_err();
    }
}
