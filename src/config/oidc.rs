//! Settings of identity providers. `oidc-issuer` lists them; an entry of `oidc-jwks` or `oidc-audience` of the form
//! `ISSUER=VALUE` applies only to that issuer.

use std::path::{Path, PathBuf};

use holdfast_gateway::sts::jwt::KeySet;
use holdfast_gateway::sts::oidc::{Jwks, OidcConfig};

use super::{ConfigError, ConfigReader};
use crate::text::{self, Markup, ReadFile, TextFileError, TextProblem};

const DEFAULT_AUDIENCE: &str = "sts.amazonaws.com";

/// All providers, in the order of `oidc-issuer`. The console uses the first for sign-in.
pub(super) fn providers(from: &ConfigReader<'_>) -> Result<Vec<OidcConfig>, ConfigError> {
    let issuers = from.list("oidc-issuer");
    let audiences = OidcEntries::of(from, "oidc-audience", from.list("oidc-audience"), &issuers)?;
    // A single URL or path may contain commas.
    let whole = from.text("oidc-jwks");
    let single = issuers.len() == 1 && !whole.is_empty() && !whole.starts_with(&format!("{}=", issuers[0]));
    let locations =
        OidcEntries::of(from, "oidc-jwks", if single { vec![whole] } else { from.list("oidc-jwks") }, &issuers)?;
    if issuers.len() > 1 && !locations.general.is_empty() {
        return Err(invalid(from, "oidc-jwks", "with several issuers, write each entry as ISSUER=URL or ISSUER=FILE"));
    }
    let mut providers: Vec<OidcConfig> = Vec::new();
    for issuer in &issuers {
        if providers.iter().any(|known| known.issuer == *issuer) {
            return Err(invalid(from, "oidc-issuer", &format!("{issuer} is listed twice")));
        }
        let jwks = match locations.for_issuer(issuer).as_slice() {
            [] => Jwks::Discovered,
            [url] if is_url(url) => Jwks::Url(url.clone()),
            [path] => {
                let name = from.set("oidc-jwks").map(|(name, _)| name).unwrap_or_default();
                key_file(Path::new(path), from.read).map_err(|error| ConfigError::File { name, error })?;
                Jwks::File(PathBuf::from(path))
            }
            _ => return Err(invalid(from, "oidc-jwks", &format!("{issuer} has more than one entry"))),
        };
        let audiences = Some(audiences.for_issuer(issuer)).filter(|found| !found.is_empty());
        let audiences = audiences.unwrap_or_else(|| vec![DEFAULT_AUDIENCE.to_owned()]);
        providers.push(OidcConfig { issuer: issuer.clone(), audiences, jwks });
    }
    Ok(providers)
}

/// Reads a JSON Web Key Set.
pub fn key_file(path: &Path, read: ReadFile<'_>) -> Result<KeySet, TextFileError> {
    let text = text::markup(path, Markup::Json, read)?;
    text::json(path, &text)?;
    let no_keys = r#"not a JSON Web Key Set: expected {"keys": [{"kty": …}]}"#;
    KeySet::parse(text.as_bytes())
        .ok_or_else(|| text::error_at_offset(path, &text, 0, TextProblem::Syntax(no_keys.to_owned())))
}

/// The entries of a setting.
#[derive(Default)]
struct OidcEntries {
    general: Vec<String>,
    /// Issuer and value.
    specific: Vec<(String, String)>,
}

impl OidcEntries {
    fn of(from: &ConfigReader<'_>, key: &str, entries: Vec<String>, issuers: &[String]) -> Result<Self, ConfigError> {
        let mut found = Self::default();
        for entry in entries {
            match entry.split_once('=') {
                Some((issuer, value)) if issuers.iter().any(|known| known == issuer) => {
                    found.specific.push((issuer.to_owned(), value.to_owned()));
                }
                // A misspelt issuer would otherwise become an audience of every provider.
                Some((issuer, _)) if issuers.len() > 1 && is_url(issuer) && !issuer.contains('?') => {
                    return Err(invalid(from, key, &format!("{issuer} is not listed in oidc-issuer")));
                }
                _ => found.general.push(entry),
            }
        }
        Ok(found)
    }

    /// The issuer's own entries, or the general ones if it has none.
    fn for_issuer(&self, issuer: &str) -> Vec<String> {
        let own: Vec<_> = self.specific.iter().filter(|(of, _)| of == issuer).map(|(_, value)| value.clone()).collect();
        if own.is_empty() { self.general.clone() } else { own }
    }
}

fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

fn invalid(from: &ConfigReader<'_>, key: &str, why: &str) -> ConfigError {
    ConfigError::Providers { name: from.set(key).map_or(key.to_owned(), |(name, _)| name), why: why.to_owned() }
}
