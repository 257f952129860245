//! Validates website configurations and redirect locations as S3 does ("WebsiteConfiguration" and "Redirect" in the API
//! reference). Pure. Configurations that were stored before a rule existed may violate it.

use http::StatusCode;
use http::uri::Authority;
use s3s::dto::{Condition, Protocol, Redirect, WebsiteConfiguration};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::location;
use crate::document_limits::WEBSITE_RULES;

/// Maximum length of `x-amz-website-redirect-location`, in bytes.
const LOCATION_MAX: usize = 2048;

/// Validates the document of PutBucketWebsite.
pub fn configuration(website: &WebsiteConfiguration) -> S3Result<()> {
    let WebsiteConfiguration { error_document, index_document, redirect_all_requests_to, routing_rules } = website;
    if let Some(all) = redirect_all_requests_to {
        if index_document.is_some() || error_document.is_some() || routing_rules.is_some() {
            return Err(s3_error!(
                InvalidArgument,
                "RedirectAllRequestsTo cannot be provided in conjunction with other configurations"
            ));
        }
        return host(&all.host_name).and_then(|()| protocol(all.protocol.as_ref()));
    }
    let Some(index) = index_document else {
        return Err(s3_error!(
            InvalidArgument,
            "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty"
        ));
    };
    if index.suffix.is_empty() || index.suffix.contains('/') {
        return Err(s3_error!(InvalidArgument, "The IndexDocument Suffix is not well formed"));
    }
    if error_document.as_ref().is_some_and(|document| document.key.is_empty()) {
        return Err(s3_error!(InvalidArgument, "The ErrorDocument Key is not well formed"));
    }
    let rules = routing_rules.as_deref().unwrap_or_default();
    if rules.len() > WEBSITE_RULES {
        return Err(s3_error!(InvalidRequest, "The number of routing rules must not exceed {WEBSITE_RULES}"));
    }
    for rule in rules {
        rule.condition.iter().try_for_each(condition)?;
        redirect(&rule.redirect)?;
    }
    Ok(())
}

/// Validates `x-amz-website-redirect-location`. An empty value sets no redirect.
pub fn redirect_location(value: &str) -> S3Result<()> {
    let message = if value.len() > LOCATION_MAX {
        "The length of website redirect location cannot exceed 2,048 characters."
    } else if !value.is_empty() && location::of_object(value).is_none() {
        "The website redirect location must have a prefix of 'http://' or 'https://' or '/'."
    } else {
        return Ok(());
    };
    let mut error = S3Error::with_message(S3ErrorCode::Custom("InvalidRedirectLocation".into()), message);
    error.set_status_code(StatusCode::BAD_REQUEST);
    Err(error)
}

/// Parses an `HttpRedirectCode`.
pub fn redirect_status(code: &str) -> Option<StatusCode> {
    code.parse::<StatusCode>().ok().filter(|status| status.is_redirection() && *status != StatusCode::MULTIPLE_CHOICES)
}

/// Parses an `HttpErrorCodeReturnedEquals`.
pub fn error_status(code: &str) -> Option<StatusCode> {
    code.parse::<StatusCode>().ok().filter(|status| status.is_client_error() || status.is_server_error())
}

fn condition(condition: &Condition) -> S3Result<()> {
    match (&condition.http_error_code_returned_equals, &condition.key_prefix_equals) {
        (None, None) => Err(s3_error!(
            InvalidRequest,
            "Condition cannot be empty. To redirect all requests without a condition, the condition element shouldn't \
             be present."
        )),
        (Some(code), _) if error_status(code).is_none() => Err(s3_error!(
            InvalidRequest,
            "The provided HTTP error code ({code}) is not valid. Valid codes are 4XX or 5XX."
        )),
        _ => Ok(()),
    }
}

fn redirect(redirect: &Redirect) -> S3Result<()> {
    if *redirect == Redirect::default() {
        return Err(s3_error!(InvalidRequest, "Redirect cannot be empty."));
    }
    if redirect.replace_key_with.is_some() && redirect.replace_key_prefix_with.is_some() {
        return Err(s3_error!(InvalidRequest, "You can only define ReplaceKeyPrefix or ReplaceKey but not both."));
    }
    if let Some(code) = redirect.http_redirect_code.as_ref().filter(|code| redirect_status(code).is_none()) {
        return Err(s3_error!(
            InvalidRequest,
            "The provided HTTP redirect code ({code}) is not valid. Valid codes are 3XX except 300."
        ));
    }
    redirect.host_name.as_deref().map(host).transpose()?;
    protocol(redirect.protocol.as_ref())
}

/// Accepts a path after the host, which S3 does too.
fn host(name: &str) -> S3Result<()> {
    let authority = name.split_once('/').map_or(name, |(authority, _)| authority);
    match authority.parse::<Authority>().is_ok() && !authority.contains('@') && !authority.ends_with(':') {
        true => Ok(()),
        false => Err(s3_error!(InvalidArgument, "The HostName must be a host name without a protocol")),
    }
}

fn protocol(protocol: Option<&Protocol>) -> S3Result<()> {
    match protocol.map(Protocol::as_str) {
        None | Some("http" | "https") => Ok(()),
        Some(_) => Err(s3_error!(
            InvalidRequest,
            "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected \
             automatically."
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::website::{INDEX, rules, website};

    #[test]
    fn configurations_are_validated() {
        let all = |inner: &str| format!("<RedirectAllRequestsTo>{inner}</RedirectAllRequestsTo>");
        let rule = |condition: &str, redirect: &str| rules(&[(condition, redirect)]);
        let host = "<HostName>example.org:8443</HostName>";
        let (argument, request) = (Some("InvalidArgument"), Some("InvalidRequest"));
        for (text, expected) in [
            (INDEX.to_owned(), None),
            (all(host), None),
            (rule("<KeyPrefixEquals>a</KeyPrefixEquals>", host), None),
            (String::new(), argument),
            (INDEX.replace("index.html", "a/b"), argument),
            (format!("{INDEX}<ErrorDocument><Key></Key></ErrorDocument>"), argument),
            (all(host) + INDEX, argument),
            (all("<HostName></HostName>"), argument),
            (all("<HostName>https://example.org</HostName>"), argument),
            (all(&format!("{host}<Protocol>ftp</Protocol>")), request),
            (rule("", "<HostName>a b</HostName>"), argument),
            (rule("", ""), request),
            (rule(" ", host), request),
            (rule("<HttpErrorCodeReturnedEquals>200</HttpErrorCodeReturnedEquals>", host), request),
            (rule("", "<HttpRedirectCode>300</HttpRedirectCode>"), request),
            (rule("", "<ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>b</ReplaceKeyPrefixWith>"), request),
            (rules(&[("", host); WEBSITE_RULES + 1]), request),
        ] {
            let error = configuration(&website(&text)).err();
            assert_eq!(error.as_ref().map(|error| error.code().as_str()), expected, "{text}");
        }
    }

    #[test]
    fn a_redirect_location_is_a_path_or_a_web_url() {
        assert!(["/a", "http://a", "https://a", ""].into_iter().all(|value| redirect_location(value).is_ok()));
        for value in ["a.html", "ftp://a", &"/".repeat(LOCATION_MAX + 1)] {
            assert_eq!(redirect_location(value).unwrap_err().code().as_str(), "InvalidRedirectLocation");
        }
    }
}
