//! Settings of the web console: its listen address, and the public URLs of the console and of S3.

use http::Uri;

use super::key::CommandRole;
use super::layer::is_default;
use super::{ConfigError, ConfigReader, Secret, oidc, peers, required};

/// A public URL: `https://host[:port][/path/]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebAddress {
    /// Scheme, host and non-default port, as browsers send them in `Origin`.
    pub origin: String,
    /// Begins and ends with a slash.
    pub path: String,
}

impl WebAddress {
    /// Parses an HTTP or HTTPS URL.
    pub fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let (scheme, authority) = (uri.scheme_str()?, uri.authority()?);
        let usual = match scheme {
            "https" => 443,
            "http" => 80,
            _ => return None,
        };
        if uri.query().is_some() || authority.as_str().contains('@') || authority.host().is_empty() {
            return None;
        }
        let host = authority.host().to_ascii_lowercase();
        let port = authority.port_u16().filter(|port| *port != usual);
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let path = uri.path().trim_end_matches('/');
        Some(Self { origin: format!("{scheme}://{host}{port}"), path: format!("{path}/") })
    }

    /// Host and non-default port, as browsers send them in `Host`.
    pub fn host(&self) -> &str {
        self.origin.split_once("://").map_or("", |(_, host)| host)
    }

    /// Whether browsers reach it over TLS.
    pub fn is_secure(&self) -> bool {
        self.origin.starts_with("https:")
    }
}

impl std::fmt::Display for WebAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.origin, self.path)
    }
}

/// Whether a `Host` header names a loopback address.
pub fn is_local(host: &str) -> bool {
    peers::is_loopback(host) || peers::is_loopback(&format!("{host}:80"))
}

/// Settings of the web console.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// Listen address; empty if the console is disabled.
    pub listen: String,
    /// Whether the address was set explicitly. If so, failing to bind it is an error.
    pub chosen: bool,
    /// Public URL of the console. With `None`, only loopback host names are accepted.
    pub url: Option<WebAddress>,
    /// Public URL of the S3 endpoint.
    pub s3_url: Option<WebAddress>,
    /// OIDC client ID of the console.
    pub oidc_client: Option<String>,
    pub oidc_client_secret: Option<Secret>,
    /// OIDC scopes to request; empty for the defaults.
    pub oidc_scopes: Vec<String>,
    /// Secret that authenticates a proxy which passes on user names.
    pub proxy_secret: Option<Secret>,
}

/// Reads and validates the console settings.
pub(super) fn config(from: &ConfigReader<'_>, role: CommandRole) -> Result<ConsoleConfig, ConfigError> {
    if !role.has_gateway() {
        return Ok(ConsoleConfig::default());
    }
    let url = |key: &str, expected, fits: fn(&WebAddress) -> bool| {
        let Some((name, text)) = from.set(key) else { return Ok(None) };
        let refused = || ConfigError::Url { name, expected, found: text.to_owned() };
        WebAddress::parse(text).filter(fits).map(Some).ok_or_else(refused)
    };
    let fits = |url: &WebAddress| url.is_secure() || is_local(url.host());
    let site = url("console-url", "an https URL, or an http URL on loopback (http://localhost:9004)", fits)?;
    let s3_url = url("s3-url", "a URL without a path, like https://s3.example.com", |url| url.path == "/")?;
    if let (Some(site), Some(s3)) = (&site, &s3_url)
        && site.origin == s3.origin
    {
        return Err(ConfigError::SameOrigin);
    }
    let (listen, chosen) =
        (from.address("console-listen")?.unwrap_or_default(), !is_default(from.layer, "console-listen"));
    if !peers::is_loopback(&listen) && site.is_none() {
        return Err(ConfigError::NoConsoleUrl { address: listen });
    }
    let oidc_client = from.set("oidc-client").map(|(_, client)| client.to_owned());
    let oidc_client_secret = from.secret("oidc-client-secret", 1, 1024)?;
    if oidc_client.is_some() && from.set("oidc-issuer").is_none() {
        return Err(required("oidc-issuer", "oidc-client is set and needs an identity provider"));
    }
    if oidc_client.is_none() && oidc_client_secret.is_some() {
        return Err(required("oidc-client", "oidc-client-secret is set and needs a client ID"));
    }
    if oidc::providers(from)?
        .first()
        .zip(oidc_client.as_ref())
        .is_some_and(|(oidc, client)| oidc.audiences.contains(client))
    {
        return Err(ConfigError::ClientIsAudience);
    }
    let proxy_secret = from.secret("console-proxy-secret", 16, 1024)?;
    let oidc_scopes =
        from.list("oidc-scopes").iter().flat_map(|scopes| scopes.split_whitespace()).map(str::to_owned).collect();
    Ok(ConsoleConfig { listen, chosen, url: site, s3_url, oidc_client, oidc_client_secret, oidc_scopes, proxy_secret })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_told_as_browsers_tell_them() {
        let read = |text| WebAddress::parse(text).map(|url| (url.origin, url.path));
        let found = |origin: &str, path: &str| Some((origin.to_owned(), path.to_owned()));
        assert_eq!(read("https://Console.Example:443"), found("https://console.example", "/"));
        assert_eq!(read("https://a.example/holdfast/"), found("https://a.example", "/holdfast/"));
        assert_eq!(read("http://localhost:9004/x"), found("http://localhost:9004", "/x/"));
        for bad in ["a.example", "/x", "ftp://a.example", "https://u:p@a.example", "https://a.example/?x", "https://"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
