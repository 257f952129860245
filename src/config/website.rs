//! Settings of the listener for static websites.

use holdfast_gateway::guard::host::Domains;

use super::key::CommandRole;
use super::{ConfigError, ConfigReader, ConsoleConfig, peers};

/// Settings of the listener for static websites.
#[derive(Clone, Debug, Default)]
pub struct WebsiteConfig {
    /// Listen address; empty if websites are not served.
    pub listen: String,
    /// The domains under which `BUCKET.DOMAIN` names a website.
    pub domains: Domains,
}

impl WebsiteConfig {
    pub fn is_served(&self) -> bool {
        !self.listen.is_empty()
    }

    /// Whether the console's host is under a website domain, so that a site's scripts can set cookies for it.
    pub fn shares_cookies_with(&self, console: &ConsoleConfig) -> bool {
        let is_sibling = |host| matches!(self.domains.bucket(host), Ok(Some(_)));
        self.is_served() && console.url.as_ref().is_some_and(|url| is_sibling(url.host()))
    }
}

/// Reads and validates the website settings.
pub(super) fn config(
    from: &ConfigReader<'_>,
    role: CommandRole,
    s3_listen: &str,
    console: &ConsoleConfig,
) -> Result<WebsiteConfig, ConfigError> {
    let Some(listen) = role.has_gateway().then(|| from.address("website-listen")).transpose()?.flatten() else {
        return Ok(WebsiteConfig::default());
    };
    let name = |key| from.set(key).unwrap_or_default().0;
    let port = peers::port(&listen).filter(|port| *port != 0);
    for (other, address) in [("s3-listen", s3_listen), ("console-listen", console.listen.as_str())] {
        if port.is_some() && port == peers::port(address) {
            return Err(ConfigError::WebsitePort { name: name("website-listen"), other });
        }
    }
    let domains = Domains::new(&from.list("website-domains"));
    let domains = domains.map_err(|error| ConfigError::Domains { name: name("website-domains"), error })?;
    Ok(WebsiteConfig { listen, domains })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, settings};

    fn configure(flags: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Config::new(CommandRole::Dev, &settings(flags, [], &|_| Ok(None))?, &|_| Ok(None))
    }

    #[test]
    fn websites_are_off_by_default_and_need_a_port_of_their_own() {
        assert!(!configure(&[]).unwrap().website.is_served());
        let on = configure(&[("website-listen", "127.0.0.1:9005")]).unwrap().website;
        assert!(on.is_served());
        assert_eq!(on.domains.names(), ["localhost"]);
        for (listen, other) in [("[::]:9000", "s3-listen"), ("127.0.0.2:9004", "console-listen")] {
            let refusal = configure(&[("website-listen", listen)]).unwrap_err().to_string();
            assert!(refusal.contains(other), "{refusal}");
        }
        let invalid = configure(&[("website-listen", "127.0.0.1:9005"), ("website-domains", "*.example.com")]);
        assert!(matches!(invalid, Err(ConfigError::Domains { .. })));
    }

    #[test]
    fn a_console_under_a_website_domain_is_noticed() {
        for (url, expected) in [("https://console.sites.example", true), ("https://console.example", false)] {
            let flags = [("website-listen", "[::]:9005"), ("website-domains", "sites.example"), ("console-url", url)];
            let config = configure(&flags).unwrap();
            assert_eq!(config.website.shares_cookies_with(&config.console), expected, "{url}");
        }
    }
}
