//! Website and notification configurations through a gateway. It stores what the parsers alone produce, or refuses with
//! a code and stores nothing. What it returns can be put again.

use arbitrary::Unstructured;
use holdfast_wire::configuration::Document;

use super::configuration::sent;
use super::{notification, signed, website};
use crate::stand::FuzzGateway;

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

/// Returns whether a configuration was stored.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let is_website: bool = u.arbitrary()?;
    let document = if is_website { website::document(u)? } else { notification::document(u)?.0 };
    let (body, _) = sent(u, &document)?;
    let (target, kind, expected) = if is_website {
        ("/bucket?website", Document::Website, website::stored_form(&body))
    } else {
        ("/bucket?notification", Document::Notification, notification::stored_form(&body))
    };

    FuzzGateway::with(|stand| {
        if !is_website {
            notification::add_target(stand);
        }
        let kept = put(stand, target, kind, &body);
        // Only the gateway knows which targets of events exist.
        assert!(kept == expected || (kept.is_none() && !is_website), "{kept:?} is not {expected:?}");
        if kept.is_none() {
            return Ok(false);
        }

        let returned = stand.ask([signed("GET", target, Vec::new())]).body;
        let again = if is_website { website::stored_form(&returned) } else { notification::stored_form(&returned) };
        assert_eq!(again, kept);
        Ok(true)
    })
}

/// Puts a configuration, and returns what was stored. A refusal must have a code, and must store nothing.
fn put(stand: &FuzzGateway, target: &str, kind: Document, body: &[u8]) -> Option<String> {
    let answer = stand.ask([signed("PUT", target, body.to_vec())]);
    let stored = stand.on_node(async |node| node.bucket().await).document(kind).map(str::to_owned);
    let is_refused = matches!(answer.status, 400 | 501) && !answer.code().is_empty() && stored.is_none();
    assert!(answer.status == 200 || is_refused, "{}: {}", answer.text(), String::from_utf8_lossy(body));
    stored
}
