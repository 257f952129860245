//! The results of actions.

use std::fmt::Display;

use holdfast_gateway::iam::IamAnswer;
use holdfast_gateway_protocol::error_xml::{element, escape};
use holdfast_wire::identity::IdentityChange;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::text::timestamp;

/// Everything except the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The content of an XML element. All text is escaped on the way in.
#[derive(Default)]
pub struct Xml(String);

impl Xml {
    /// Content that is only text.
    pub fn plain(text: &str) -> Self {
        let mut xml = String::new();
        escape(&mut xml, text);
        Self(xml)
    }

    pub fn text(mut self, name: &str, value: impl Display) -> Self {
        element(&mut self.0, name, &value.to_string());
        self
    }

    pub fn optional(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    pub fn time(self, name: &str, unix_ms: u64) -> Self {
        self.text(name, timestamp::format(unix_ms))
    }

    /// A policy, which IAM percent-encodes.
    pub fn document(self, name: &str, text: &str) -> Self {
        self.text(name, utf8_percent_encode(text, RESERVED))
    }

    pub fn child(self, name: &str, content: Self) -> Self {
        self.and(Self(format!("<{name}>{}</{name}>", content.0)))
    }

    pub fn list(self, name: &str, members: impl IntoIterator<Item = Self>) -> Self {
        self.child(name, members.into_iter().fold(Self::default(), |list, member| list.child("member", member)))
    }

    pub fn and(mut self, more: Self) -> Self {
        self.0.push_str(&more.0);
        self
    }
}

impl From<Xml> for IamAnswer {
    fn from(xml: Xml) -> Self {
        Self { result: xml.0, created: None }
    }
}

/// The changes of an action, and its result once they are committed.
pub struct Changed {
    pub changes: Vec<IdentityChange>,
    pub result: Xml,
    /// See [`IamAnswer::created`].
    pub created: Option<String>,
}

impl Changed {
    /// An action without a result.
    pub fn new(changes: impl IntoIterator<Item = IdentityChange>) -> Self {
        Self { changes: changes.into_iter().collect(), result: Xml::default(), created: None }
    }

    pub fn returning(self, name: &str, content: Xml) -> Self {
        Self { result: Xml::default().child(name, content), ..self }
    }
}
