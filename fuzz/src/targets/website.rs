//! Website configurations: an accepted one is stored as it was sent, and can be put again. Every redirect is a valid
//! header, and leaves the visitor's host only if the configuration names another.

use arbitrary::Unstructured;
use holdfast_gateway::website::{RequestedUrl, Route, route};
use holdfast_gateway_protocol::document::website::validate;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml::{self, stored};
use http::HeaderValue;
use s3s::dto::WebsiteConfiguration;

use super::configuration::{AFFIXES, KEYS, leaf, optional, sent, within};
use super::word;
use crate::second::reading::texts;

const HOSTS: [&str; 4] = ["example.org", "example.org:8443", "example.org/a b", "a@example.org"];
const REPLACEMENTS: [&str; 6] = ["", "new/", "#!/", "/example.org", "a&#13;&#10;b", "\\é"];
/// The elements with text, below the root.
const LEAVES: [&str; 11] = [
    "IndexDocument/Suffix",
    "ErrorDocument/Key",
    "RedirectAllRequestsTo/HostName",
    "RedirectAllRequestsTo/Protocol",
    "RoutingRules/RoutingRule/Condition/KeyPrefixEquals",
    "RoutingRules/RoutingRule/Condition/HttpErrorCodeReturnedEquals",
    "RoutingRules/RoutingRule/Redirect/HostName",
    "RoutingRules/RoutingRule/Redirect/HttpRedirectCode",
    "RoutingRules/RoutingRule/Redirect/Protocol",
    "RoutingRules/RoutingRule/Redirect/ReplaceKeyPrefixWith",
    "RoutingRules/RoutingRule/Redirect/ReplaceKeyWith",
];

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

fn rule(u: &mut Unstructured<'_>) -> arbitrary::Result<String> {
    let condition =
        [optional(u, "KeyPrefixEquals", &AFFIXES)?, optional(u, "HttpErrorCodeReturnedEquals", &["404", "503"])?]
            .concat();
    let replacement = if u.arbitrary()? { "ReplaceKeyWith" } else { "ReplaceKeyPrefixWith" };
    let redirect = [
        optional(u, "HostName", &HOSTS)?,
        optional(u, "HttpRedirectCode", &["301", "302", "307", "300"])?,
        optional(u, "Protocol", &["http", "https"])?,
        optional(u, replacement, &REPLACEMENTS)?,
    ];
    let condition = if condition.is_empty() { condition } else { within("Condition", &condition) };
    Ok(within("RoutingRule", &[condition, within("Redirect", &redirect.concat())].concat()))
}

pub fn document(u: &mut Unstructured<'_>) -> arbitrary::Result<String> {
    let mut parts = Vec::new();
    if u.int_in_range(0..=5)? == 5 {
        let all = [leaf(u, "HostName", &HOSTS)?, optional(u, "Protocol", &["http", "https"])?];
        parts.push(within("RedirectAllRequestsTo", &all.concat()));
    } else {
        parts.push(within("IndexDocument", &leaf(u, "Suffix", &["index.html", "&lt;é&gt;"])?));
        if u.arbitrary()? {
            parts.push(within("ErrorDocument", &leaf(u, "Key", &AFFIXES)?));
        }
        let rules = (0..u.int_in_range(0..=3)?).map(|_| rule(u)).collect::<arbitrary::Result<String>>()?;
        parts.extend((!rules.is_empty()).then(|| within("RoutingRules", &rules)));
    }
    Ok(within("WebsiteConfiguration", &parts.concat()))
}

/// What PutBucketWebsite stores for this body; `None` if it is refused.
pub fn stored_form(body: &[u8]) -> Option<String> {
    let plain = xml::plain(Operation::PutBucketWebsite, body).ok()?;
    let website: WebsiteConfiguration = stored::read(&plain).ok()?;
    validate::configuration(&website).ok()?;
    stored::write(&website).ok()
}

/// Returns whether the document was accepted.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let document = document(u)?;
    let (body, is_intact) = sent(u, &document)?;
    let other_key = word(u, 12, "")?;
    let Some(kept) = stored_form(&body) else { return Ok(false) };

    for leaf in LEAVES.iter().filter(|_| is_intact) {
        let path: Vec<_> = ["WebsiteConfiguration"].into_iter().chain(leaf.split('/')).collect();
        if path.last().is_some_and(|name| document.contains(name) || kept.contains(name)) {
            assert_eq!(texts(kept.as_bytes(), &path), texts(&body, &path), "{leaf} of {document}");
        }
    }
    assert_eq!(stored_form(kept.as_bytes()).as_ref(), Some(&kept));

    let website = stored::read(&kept).expect("a stored configuration is readable");
    for key in KEYS.into_iter().chain([other_key.as_str()]) {
        let url = RequestedUrl { secure: false, host: "site.test", key, query: None };
        let Route::Redirect(to) = route(&website, url) else { continue };
        let stays = ["http://site.test/", "https://site.test/"].iter().any(|site| to.location.starts_with(site));
        assert!(to.status.is_redirection() && HeaderValue::from_str(&to.location).is_ok(), "{to:?}: {kept}");
        assert!(stays || kept.contains("<HostName>"), "{to:?}: {kept}");
    }
    Ok(true)
}
