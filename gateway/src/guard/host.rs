//! Virtual-hosted style: extracts the bucket from a host name. Path style always works, under any name.

use std::net::{IpAddr, SocketAddr};

use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use s3s::host::{S3Host, VirtualHost};
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The reason why a configured domain is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DomainError {
    #[error("{0:?} is not a valid host name")]
    NotAHostName(String),
    /// One domain is a subdomain of another, which would make host names ambiguous.
    #[error("the domains {0:?} and {1:?} overlap")]
    Overlap(String, String),
}

/// The domains under which `bucket.domain` names a bucket. Ports do not matter.
#[derive(Clone, Debug, Default)]
pub struct Domains {
    names: Vec<String>,
    /// A name that is not a bucket's, so that `reserved.domain` is the endpoint itself.
    reserved: Option<&'static str>,
}

impl Domains {
    /// Validates the domains. The list may be empty.
    pub fn new(domains: &[String]) -> Result<Self, DomainError> {
        let mut accepted: Vec<String> = Vec::new();
        for domain in domains {
            let domain = without_final_dot(domain).to_ascii_lowercase();
            if !is_host_name(&domain) {
                return Err(DomainError::NotAHostName(domain));
            }
            if let Some(other) = accepted.iter().find(|other| within(&domain, other) || within(other, &domain)) {
                return Err(DomainError::Overlap(other.clone(), domain));
            }
            accepted.push(domain);
        }
        Ok(Self { names: accepted, reserved: None })
    }

    /// The domains, in lower case.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Treats `name.domain` like the domain itself.
    pub fn reserving(self, name: Option<&'static str>) -> Self {
        Self { reserved: name, ..self }
    }

    /// The bucket in `host`, which may have a port. Fails if `host` is not a valid host name.
    pub fn bucket<'a>(&self, host: &'a str) -> Result<Option<&'a str>, GuardRefusal> {
        let name = without_port(host);
        if is_address(host) || is_address(name) {
            return Ok(None);
        }
        for domain in &self.names {
            if let Some(bucket) = prefix_of(without_final_dot(name), domain) {
                return Ok(Some(bucket).filter(|bucket| !bucket.is_empty() && Some(*bucket) != self.reserved));
            }
        }
        if is_host_name(name) {
            return Ok(None);
        }
        Err(GuardRefusal::invalid_request("Invalid host header", RefusalCause::Head))
    }

    /// Splits `host` into a bucket and the domain that it would need. `None` if it is under one of the domains already.
    pub fn unconfigured_bucket<'a>(&self, host: &'a str) -> Option<(&'a str, &'a str)> {
        let name = without_final_dot(without_port(host));
        let is_configured = self.names.iter().any(|domain| within(name, domain));
        name.split_once('.').filter(|_| is_host_name(name) && !is_address(name) && !is_configured)
    }
}

impl S3Host for Domains {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        match self.bucket(host) {
            Ok(Some(bucket)) => Ok(VirtualHost::new(host).with_bucket(bucket)),
            Ok(None) => Ok(VirtualHost::new(host)),
            Err(refusal) => Err(S3Error::with_message(S3ErrorCode::InvalidRequest, refusal.message)),
        }
    }
}

/// The part of `name` before `.domain`, ignoring case; empty if `name` is the domain itself.
fn prefix_of<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    let split = name.len().checked_sub(domain.len())?;
    let (front, back) = (name.get(..split)?, name.get(split..)?);
    if !back.eq_ignore_ascii_case(domain) {
        return None;
    }
    if front.is_empty() { Some(front) } else { front.strip_suffix('.') }
}

fn within(inner: &str, outer: &str) -> bool {
    prefix_of(inner, outer).is_some()
}

/// RFC 3986, section 3.2.2: a fully qualified name may end in a dot.
pub(crate) fn without_final_dot(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

pub(crate) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if !host.ends_with(']') && port.parse::<u16>().is_ok() => name,
        _ => host,
    }
}

fn is_address(host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    host.parse::<SocketAddr>().is_ok() || bare.parse::<IpAddr>().is_ok()
}

/// Whether `name` consists of labels of letters, digits, `-` and `_` (which container names use). Only the last label
/// may be empty (`name.`).
fn is_host_name(name: &str) -> bool {
    let name = without_final_dot(name);
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    !name.is_empty() && name.split('.').all(|label| !label.is_empty() && label.bytes().all(legal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn domains(names: &[&str]) -> Result<Domains, DomainError> {
        Domains::new(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn a_bucket_stands_before_a_domain() {
        let domains = domains(&["s3.example.com", "localhost"]).unwrap();
        for (host, expected) in [
            ("s3.example.com", None),
            ("photos.s3.example.com", Some("photos")),
            ("a.b.S3.Example.Com:9000", Some("a.b")),
            ("photos.localhost:80", Some("photos")),
            ("other.org", None),
            ("xs3.example.com", None),
            ("holdfast_gateway:9000", None),
            ("127.0.0.1", None),
            ("127.0.0.1:9000", None),
            ("[::1]:9000", None),
            ("[::1]", None),
        ] {
            assert_eq!(domains.bucket(host).unwrap(), expected, "{host}");
        }
        for host in ["", "a b", "..", "a..b", "exa/mple", "a:b:c"] {
            assert!(domains.bucket(host).is_err(), "{host:?}");
        }
    }

    #[test]
    fn domains_must_be_names_and_lie_apart() {
        assert!(matches!(domains(&["a b"]), Err(DomainError::NotAHostName(_))));
        assert!(matches!(domains(&["example.com", "s3.example.com"]), Err(DomainError::Overlap(..))));
        assert!(domains(&["example.com", "s3-example.com"]).is_ok());
        assert!(domains(&[]).is_ok());
    }
}
