//! A target's URL, split into the part that anyone may see and the parts that are secret.
//!
//! ```text
//! https://ann:secret@app.example:8443/hooks/s3?key=1
//!         └─secret─┘ └────public────┘└───secret────┘
//! ```

use std::fmt;

use holdfast_wire::feed::target::TargetKind;
use http::uri::{Authority, PathAndQuery};
use percent_encoding::percent_decode_str;

use super::error::TargetConfigError;
use super::secrets::TargetSecrets;

/// The public part of a URL. Its text is the remote's endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetAddress {
    pub kind: TargetKind,
    /// Whether it uses TLS.
    pub secure: bool,
    /// `HOST:PORT`, always with the port. Only NATS and Kafka may have more than one.
    pub servers: Vec<String>,
    /// The Redis database; 0 for other kinds.
    pub database: u32,
}

impl TargetAddress {
    /// Splits a URL. The errors do not quote it.
    pub fn parse(kind: TargetKind, url: &str) -> Result<(Self, TargetSecrets), TargetConfigError> {
        let invalid = || TargetConfigError::Url(kind);
        let (given, rest) = url.split_once("://").ok_or_else(invalid)?;
        let secure = [false, true].into_iter().find(|&secure| scheme(kind, secure).0.eq_ignore_ascii_case(given));
        let secure = secure.ok_or_else(invalid)?;
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let servers: Option<Vec<_>> = hosts.split(',').map(|host| server(host, scheme(kind, secure).1)).collect();
        let servers = servers.ok_or_else(invalid)?;
        if servers.len() > 1 && matches!(kind, TargetKind::Webhook | TargetKind::Redis) {
            return Err(invalid());
        }

        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (user, password) = (decode("user", user)?, decode("password", password)?);
        let mut secrets = match (kind, &password) {
            // NATS clients take a name without a password for a token.
            (TargetKind::Nats, None) if !login.contains(':') => TargetSecrets { token: user, ..Default::default() },
            _ => TargetSecrets { user, password, ..Default::default() },
        };
        let mut database = 0;
        match (kind, path) {
            (_, "" | "/") => {}
            (TargetKind::Webhook, _) => secrets.path = Some(request_target(path)?),
            (TargetKind::Redis, _) => {
                database = path.strip_prefix('/').and_then(|number| number.parse().ok()).ok_or_else(invalid)?;
            }
            (TargetKind::Nats | TargetKind::Kafka, _) => return Err(invalid()),
        }
        Ok((Self { kind, secure, servers, database }, secrets))
    }
}

impl fmt::Display for TargetAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((scheme, port), servers) = (scheme(self.kind, self.secure), self.servers.join(","));
        let implied = servers.strip_suffix(&format!(":{port}")).filter(|_| self.kind == TargetKind::Webhook);
        write!(f, "{scheme}://{}", implied.unwrap_or(&servers))?;
        match self.database {
            0 => Ok(()),
            database => write!(f, "/{database}"),
        }
    }
}

/// The URL scheme and the default port.
fn scheme(kind: TargetKind, secure: bool) -> (&'static str, u16) {
    match (kind, secure) {
        (TargetKind::Webhook, false) => ("http", 80),
        (TargetKind::Webhook, true) => ("https", 443),
        (TargetKind::Redis, false) => ("redis", 6379),
        (TargetKind::Redis, true) => ("rediss", 6379),
        (TargetKind::Nats, false) => ("nats", 4222),
        (TargetKind::Nats, true) => ("tls", 4222),
        (TargetKind::Kafka, false) => ("kafka", 9092),
        (TargetKind::Kafka, true) => ("kafkas", 9092),
    }
}

/// Normalizes `HOST[:PORT]`.
fn server(text: &str, default_port: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|&port: &u16| port != 0)?),
        None => (text, default_port),
    };
    let server = format!("{}:{port}", url::Host::parse(host).ok()?);
    server.parse::<Authority>().is_ok().then_some(server)
}

fn decode(what: &'static str, text: &str) -> Result<Option<String>, TargetConfigError> {
    let decoded = percent_decode_str(text).decode_utf8().map_err(|_| TargetConfigError::Unprintable(what))?;
    Ok(Some(decoded.into_owned()).filter(|text| !text.is_empty()))
}

/// The path and query as they are sent.
fn request_target(text: &str) -> Result<String, TargetConfigError> {
    let target = if text.starts_with('/') { text.to_owned() } else { format!("/{text}") };
    // A fragment is never sent, so `#` is more likely part of a token that was not encoded.
    let valid = target.is_ascii() && !target.contains('#') && target.parse::<PathAndQuery>().is_ok();
    valid.then_some(target).ok_or(TargetConfigError::Path)
}

#[cfg(test)]
mod tests {
    use TargetKind::{Kafka, Nats, Redis, Webhook};

    use super::*;

    #[test]
    fn a_url_is_split_into_an_endpoint_and_secrets() {
        // The endpoint, and then the user, password, token and path.
        for (kind, url, expected) in [
            (Webhook, "https://App.example/s3?key=1", "https://app.example - - - /s3?key=1"),
            (Webhook, "http://ann:p%40ss@[::1]:8080?a", "http://[::1]:8080 ann p@ss - /?a"),
            (Webhook, "HTTP://[::1]/", "http://[::1] - - - -"),
            (Redis, "rediss://:p@ss@cache/2", "rediss://cache:6379/2 - p@ss - -"),
            (Nats, "tls://s3cr3t@a,b:1", "tls://a:4222,b:1 - - s3cr3t -"),
            (Nats, "nats://ann:pass@a", "nats://a:4222 ann pass - -"),
            (Kafka, "kafkas://ann:pass@a:1,b/", "kafkas://a:1,b:9092 ann pass - -"),
        ] {
            let (address, secrets) = TargetAddress::parse(kind, url).unwrap();
            let parts = [secrets.user, secrets.password, secrets.token, secrets.path];
            let parts = parts.map(|part| part.unwrap_or_else(|| "-".to_owned()));
            assert_eq!(format!("{address} {}", parts.join(" ")), expected);
            assert_eq!(TargetAddress::parse(kind, &address.to_string()).unwrap().0, address);
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        for (kind, url) in [
            (Webhook, "app.example/s3"),
            (Webhook, "redis://cache"),
            (Webhook, "http://"),
            (Webhook, "http://a,b"),
            (Webhook, "http://a b"),
            (Webhook, "http://a:0"),
            (Webhook, "http://a:65536"),
            (Redis, "redis://cache/stream"),
            (Redis, "redis://:pa/ss@cache"),
            (Nats, "nats://a/subject"),
            (Kafka, "kafka://a,"),
        ] {
            assert_eq!(TargetAddress::parse(kind, url).unwrap_err(), TargetConfigError::Url(kind), "{url}");
        }
        for url in ["http://a/b c", "http://a/b#c", "http://a/é", "http://a/b\r\nc"] {
            assert_eq!(TargetAddress::parse(Webhook, url).unwrap_err(), TargetConfigError::Path, "{url}");
        }
    }
}
