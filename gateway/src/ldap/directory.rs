//! The two operations of LDAP that are needed: searching, and checking a password.

use std::collections::BTreeMap;

use holdfast_gateway_iam::ldap::{Dn, DnError};

/// A directory, which may have several servers.
#[async_trait::async_trait]
pub trait LdapDirectory: Send + Sync + 'static {
    /// Connects to the first server that works, as the service account.
    async fn connect(&self) -> Result<Box<dyn LdapConnection>, LdapError>;
}

/// A connection to one server. Every operation has a deadline, and several may run at once.
#[async_trait::async_trait]
pub trait LdapConnection: Send + Sync {
    async fn search(&self, search: Search) -> Result<SearchOutcome, LdapError>;

    /// Whether the server accepts a bind as `dn`, on a separate connection. Some accept any empty password.
    async fn accepts(&self, dn: &str, password: &str) -> Result<bool, LdapError>;
}

#[derive(Clone, Debug)]
pub struct Search {
    pub base: Dn,
    pub scope: SearchScope,
    pub filter: String,
    pub attributes: Vec<String>,
    /// The most entries to return.
    pub limit: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    Base,
    Children,
    Subtree,
}

#[derive(Clone, Debug)]
pub enum SearchOutcome {
    Complete(Vec<Entry>),
    /// A limit of the search or of the server was reached.
    Truncated(Vec<Entry>),
    /// The base does not exist, or is hidden from the service account.
    NoBase,
}

#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// As the server spells it.
    pub dn: String,
    /// The values of each attribute, by its name in lowercase.
    pub attributes: BTreeMap<String, Vec<Vec<u8>>>,
}

impl Entry {
    /// The values of an attribute that are text.
    pub fn texts(&self, attribute: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.attributes.get(attribute).into_iter().flatten().filter_map(|value| std::str::from_utf8(value).ok())
    }
}

/// Why the directory gave no usable answer. None of these says anything about a person.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LdapError {
    /// The text names each server that was tried, and its failure.
    #[error("the directory is unavailable: {0}")]
    Unavailable(String),
    #[error("the search base {0} does not exist, or the service account may not read it")]
    NoBase(Dn),
    #[error("the server truncated a search under {0}; raise the size and time limits of the service account")]
    Truncated(Dn),
    #[error("the server refused a search under {base}: {result}")]
    Refused { base: Dn, result: String },
    #[error("the service account cannot read the attribute {attribute} of {dn}")]
    Unreadable { dn: String, attribute: String },
    #[error("the server sent an unsupported name: {0}")]
    Name(#[from] DnError),
    #[error(
        "the server cannot evaluate {setting} for {dn}: the service account may not search one of its attributes, or the \
         schema lacks one"
    )]
    Undefined { setting: &'static str, dn: Dn },
    #[error(
        "the group {0:?} has denials, and the directory does not show whether this new person is in it; restore the \
         group, or run `holdfast group set NAME --ldap DN` or `holdfast group remove NAME`"
    )]
    DenialsInDoubt(String),
    #[error("more than one entry has the person's name or ID")]
    Ambiguous,
    #[error("the clocks of the cluster disagree, so it is not known which accounts have expired")]
    TimeInDoubt,
    #[error(
        "{0} was not found, but neither was any other entry in its container, so the service account may have lost \
         its read permission"
    )]
    Hidden(Dn),
}

impl LdapError {
    /// Whether it concerns everybody, and not only the person who was looked up.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::NoBase(_))
    }
}
