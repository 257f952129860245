//! The address of a remote: `http://HOST[:PORT]` or `https://HOST[:PORT]`. A host that starts with `{bucket}.` selects
//! virtual-hosted-style addressing.

use std::net::IpAddr;
use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, Scheme};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Whether it uses TLS.
    pub secure: bool,
    /// The value of the `Host` header, which omits the default port.
    pub host: Authority,
    /// `HOST:PORT`, always with the port.
    pub address: String,
    /// Whether the bucket is named in the host instead of the path.
    pub virtual_hosted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint must be http://HOST:PORT or https://HOST:PORT, without a path")]
pub struct ParseEndpointError;

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let virtual_hosted = text.contains("://{bucket}.");
        let uri: Uri = text.replacen("://{bucket}.", "://", 1).parse().map_err(|_| ParseEndpointError)?;
        let (secure, implied) = match uri.scheme_str() {
            Some("http") => (false, 80),
            Some("https") => (true, 443),
            _ => return Err(ParseEndpointError),
        };
        let authority =
            uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(ParseEndpointError)?;
        if !matches!(uri.path(), "" | "/") || uri.query().is_some() || authority.host().is_empty() {
            return Err(ParseEndpointError);
        }
        // A colon without a number also means the default port.
        let port = authority.port_u16().unwrap_or(implied);
        let shown = if port == implied { authority.host().to_owned() } else { format!("{}:{port}", authority.host()) };
        let host = shown.parse().map_err(|_| ParseEndpointError)?;
        Ok(Self { secure, virtual_hosted, host, address: format!("{}:{port}", authority.host()) })
    }
}

impl Endpoint {
    pub fn scheme(&self) -> Scheme {
        if self.secure { Scheme::HTTPS } else { Scheme::HTTP }
    }

    /// Whether no network carries its requests in plain text: it uses TLS, or is a loopback address.
    pub fn is_confidential(&self) -> bool {
        let host = self.host.host().trim_matches(['[', ']']);
        self.secure || host.parse::<IpAddr>().map_or(host.eq_ignore_ascii_case("localhost"), |ip| ip.is_loopback())
    }

    /// Returns the host and path for the path-style `path`. `region` is the bucket's, if it is not the configured one.
    pub fn locate<'a>(&self, path: &'a str, region: Option<&str>) -> (String, &'a str) {
        let host = region.and_then(|region| regional_host(self.host.as_str(), region));
        let host = host.unwrap_or_else(|| self.host.to_string());
        let (bucket, key) = path[1..].split_at(path[1..].find('/').unwrap_or(path.len() - 1));
        // A wildcard certificate does not cover a name with dots.
        let fits = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-') || byte == b'.' && !self.secure;
        match self.virtual_hosted && !bucket.is_empty() && bucket.bytes().all(fits) {
            true => (format!("{bucket}.{host}"), if key.is_empty() { "/" } else { key }),
            false => (host, path),
        }
    }
}

/// Returns the AWS endpoint of a region; `None` if `host` is not a public one of AWS. The `Location` of a redirect is
/// never followed, so a remote cannot send signed requests to a host of its choice.
pub fn regional_host(host: &str, region: &str) -> Option<String> {
    let service = host.strip_suffix(".amazonaws.com")?;
    let name =
        ["s3.dualstack", "s3-fips.dualstack", "s3-fips", "s3"].into_iter().find(|name| service.starts_with(name))?;
    (service[name.len()..].matches('.').count() <= 1).then(|| format!("{name}.{region}.amazonaws.com"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_addressed_by_style_and_region() {
        for (endpoint, path, region, expected) in [
            ("http://minio:9000", "/b/k", Some("eu"), "minio:9000 /b/k"),
            ("https://{bucket}.s3.test", "/b/d/k", None, "b.s3.test /d/k"),
            ("https://{bucket}.s3.test", "/b", None, "b.s3.test /"),
            ("https://{bucket}.s3.test", "/", None, "s3.test /"),
            ("https://{bucket}.s3.test", "/b.c/k", None, "s3.test /b.c/k"),
            ("https://s3.amazonaws.com", "/b/k", Some("eu-west-1"), "s3.eu-west-1.amazonaws.com /b/k"),
            ("https://{bucket}.s3.us-east-2.amazonaws.com", "/b", Some("eu-west-1"), "b.s3.eu-west-1.amazonaws.com /"),
        ] {
            let (host, path) = endpoint.parse::<Endpoint>().unwrap().locate(path, region);
            assert_eq!(format!("{host} {path}"), expected);
        }
    }

    #[test]
    fn only_tls_and_loopback_are_confidential() {
        let is_confidential = |text: &str| text.parse::<Endpoint>().unwrap().is_confidential();
        let confidential = ["https://s3.test", "http://127.0.0.1:9000", "http://[::1]:9000", "http://localhost"];
        assert_eq!(confidential.map(is_confidential), [true; 4]);
        assert_eq!(["http://s3.test", "http://192.0.2.1", "http://localhost.test"].map(is_confidential), [false; 3]);
    }

    #[test]
    fn an_endpoint_has_no_path_and_no_credentials() {
        for (text, secure, host, address) in [
            ("http://minio:9000", false, "minio:9000", "minio:9000"),
            ("http://minio:80/", false, "minio", "minio:80"),
            (
                "https://s3.eu-west-1.amazonaws.com",
                true,
                "s3.eu-west-1.amazonaws.com",
                "s3.eu-west-1.amazonaws.com:443",
            ),
            ("https://[::1]:8443", true, "[::1]:8443", "[::1]:8443"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!((endpoint.secure, endpoint.host.as_str(), &*endpoint.address), (secure, host, address));
        }
        for bad in
            ["", "minio:9000", "ftp://minio", "http://minio/bucket", "http://u:p@minio", "http://minio?x", "http://"]
        {
            assert_eq!(bad.parse::<Endpoint>(), Err(ParseEndpointError), "{bad}");
        }
    }
}
