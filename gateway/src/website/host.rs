//! Finds the buckets that a host name may stand for. Pure.

use holdfast_wire::id::BucketName;

use crate::guard::host::{Domains, without_final_dot, without_port};

/// The bucket names to try, in order: the part before a website domain, then the whole name. A host that yields a name
/// consists of letters, digits, dots and hyphens, and perhaps a port.
pub fn buckets(domains: &Domains, host: &str) -> Vec<BucketName> {
    let host = host.to_ascii_lowercase();
    let Ok(prefix) = domains.bucket(&host) else { return Vec::new() };
    let whole = without_final_dot(without_port(&host));
    prefix.into_iter().chain([whole]).filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_names_its_bucket_under_a_domain_or_as_a_whole() {
        let domains = Domains::new(&["sites.example".to_owned(), "localhost".to_owned()]).unwrap();
        for (host, expected) in [
            ("docs.sites.example", &["docs", "docs.sites.example"][..]),
            ("Docs.LocalHost:9005", &["docs", "docs.localhost"]),
            ("www.example.org.:80", &["www.example.org"]),
            ("sites.example", &["sites.example"]),
            ("[::1]:9005", &[]),
            ("evil.example/.sites.example", &[]),
            ("user@docs.sites.example", &[]),
            ("docs.sites.example:80@evil.example", &[]),
            ("<b>.localhost", &[]),
            ("", &[]),
        ] {
            let found: Vec<_> = buckets(&domains, host).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected, "{host}");
        }
    }
}
