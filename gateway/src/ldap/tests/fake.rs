//! A directory and a cluster in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::ldap::Dn;
use holdfast_wire::identity::Identities;
use holdfast_wire::seam::Clock;
use holdfast_wire::site::SiteLink;
use parking_lot::Mutex;

use crate::audit::{AuditRecord, AuditSink};
use crate::auth::{IdentityPoll, IdentitySource};
use crate::ldap::{
    Entry, IdentityDecision, IdentityWriter, LdapConnection, LdapDirectory, LdapError, Search, SearchOutcome,
    SearchScope,
};

#[derive(Clone, Default)]
pub struct FakeDirectory(pub Arc<Mutex<DirectoryState>>);

#[derive(Default)]
pub struct DirectoryState {
    /// By DN, which must be normalized.
    pub entries: BTreeMap<String, Entry>,
    pub is_down: bool,
    pub size_limit: Option<usize>,
    /// The service account cannot see entries whose DN ends with this.
    pub hidden: Option<&'static str>,
    /// An attribute that the service account may not search.
    pub unsearchable: Option<&'static str>,
    /// Like Active Directory, it does not say whether an entry has children.
    pub omits_subordinates: bool,
    pub connections: usize,
    pub binds: usize,
    pub searches: usize,
}

impl FakeDirectory {
    /// Adds an entry with an ID that no other has had.
    pub fn add(&self, dn: &str, id: u64) {
        self.0.lock().entries.insert(dn.to_owned(), Entry { dn: dn.to_owned(), attributes: BTreeMap::new() });
        self.set(dn, "objectclass", &["top"]);
        self.set(dn, "entryuuid", &[&id.to_string()]);
    }

    pub fn set(&self, dn: &str, attribute: &str, values: &[&str]) {
        let values = values.iter().map(|value| value.as_bytes().to_vec()).collect();
        self.0.lock().entries.get_mut(dn).unwrap().attributes.insert(attribute.to_owned(), values);
    }

    /// The entry keeps its ID.
    pub fn rename(&self, dn: &str, new_dn: &str) {
        let mut state = self.0.lock();
        let entry = state.entries.remove(dn).unwrap();
        state.entries.insert(new_dn.to_owned(), Entry { dn: new_dn.to_owned(), ..entry });
    }

    pub fn delete(&self, dn: &str) {
        self.0.lock().entries.remove(dn).unwrap();
    }
}

impl DirectoryState {
    /// Consumes one filter from `text`. `None` is the result Undefined.
    fn evaluate(&self, text: &mut &str, entry: &Entry) -> Option<bool> {
        let inner: &str = (*text).strip_prefix('(').unwrap();
        if !inner.starts_with(['&', '|', '!']) {
            let (test, rest) = inner.split_once(')').unwrap();
            *text = rest;
            let (attribute, wanted) = test.split_once('=').unwrap();
            // A matching rule is ignored.
            let attribute = attribute.split(':').next().unwrap().to_ascii_lowercase();
            let is_wanted = |value: &str| wanted == "*" || ldap3::ldap_escape(value).eq_ignore_ascii_case(wanted);
            return (self.unsearchable != Some(attribute.as_str())).then(|| entry.texts(&attribute).any(is_wanted));
        }
        let mut results = Vec::new();
        *text = &inner[1..];
        while text.starts_with('(') {
            results.push(self.evaluate(text, entry));
        }
        *text = &(*text)[1..];
        let decisive = inner.starts_with('|');
        match inner.starts_with('!') {
            true => results[0].map(|result| !result),
            false if results.contains(&Some(decisive)) => Some(decisive),
            false => (!results.contains(&None)).then_some(!decisive),
        }
    }
}

#[async_trait::async_trait]
impl LdapDirectory for FakeDirectory {
    async fn connect(&self) -> Result<Box<dyn LdapConnection>, LdapError> {
        if self.0.lock().is_down {
            return Err(LdapError::Unavailable("connection refused".to_owned()));
        }
        self.0.lock().connections += 1;
        Ok(Box::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl LdapConnection for FakeDirectory {
    async fn search(&self, search: Search) -> Result<SearchOutcome, LdapError> {
        let mut state = self.0.lock();
        assert!(ldap3::parse_filter(&search.filter).is_ok(), "{}", search.filter);
        state.searches += 1;
        let (base, below) = (search.base.as_str(), format!(",{}", search.base));
        let is_visible = |dn: &str| state.hidden.is_none_or(|hidden| !dn.ends_with(hidden));
        if !state.entries.contains_key(base) || !is_visible(base) {
            return Ok(SearchOutcome::NoBase);
        }
        let is_in_scope = |dn: &str| match search.scope {
            SearchScope::Base => dn == base,
            SearchScope::Children => dn.parse::<Dn>().unwrap().parent().as_ref() == Some(&search.base),
            SearchScope::Subtree => dn == base || dn.ends_with(&below),
        };
        let seen = state.entries.values().filter(|entry| is_visible(&entry.dn) && is_in_scope(&entry.dn));
        let mut found: Vec<Entry> =
            seen.filter(|entry| state.evaluate(&mut search.filter.as_str(), entry) == Some(true)).cloned().collect();
        for entry in &mut found {
            let children = format!(",{}", entry.dn);
            let has_children = state.entries.keys().any(|dn| dn.ends_with(&children));
            if !state.omits_subordinates {
                entry.attributes.insert("hassubordinates".to_owned(), vec![has_children.to_string().into_bytes()]);
            }
            entry.attributes.retain(|attribute, _| search.attributes.contains(attribute));
        }
        let limit = state.size_limit.unwrap_or(usize::MAX).min(search.limit.into());
        let is_truncated = found.len() > limit;
        found.truncate(limit);
        Ok(if is_truncated { SearchOutcome::Truncated(found) } else { SearchOutcome::Complete(found) })
    }

    /// Like some real servers, it accepts a password that is empty up to its first NUL.
    async fn accepts(&self, dn: &str, password: &str) -> Result<bool, LdapError> {
        tokio::task::yield_now().await;
        let mut state = self.0.lock();
        state.binds += 1;
        let is_right = state.entries[dn].texts("userpassword").any(|own| own == password);
        Ok(is_right || password.is_empty() || password.starts_with('\0'))
    }
}

#[derive(Default)]
pub struct FakeCluster {
    pub identities: Mutex<Identities>,
    pub site: Mutex<Option<SiteLink>>,
    pub now_ms: AtomicU64,
    /// The audit records as JSON.
    pub audited: Mutex<Vec<String>>,
}

impl FakeCluster {
    /// Panics if a site that is not the primary changes something that is replicated.
    pub fn apply(&self, decide: &IdentityDecision<'_>) {
        let before = self.identities.lock().clone();
        let changes = decide(&before);
        if changes.is_empty() {
            return;
        }
        let after = Identities { version: before.version + 1, ..before.change(changes.clone()).unwrap() };
        if let Some(site) = self.site.lock().as_ref().filter(|site| !site.takes_changes()) {
            let mut entities = changes.iter().map(|change| change.entity());
            assert!(entities.all(|(kind, name)| !site.scope.shares(&after, kind, name)), "{changes:?}");
        }
        *self.identities.lock() = after;
    }
}

#[async_trait::async_trait]
impl IdentityWriter for FakeCluster {
    async fn change(&self, decide: &IdentityDecision<'_>) -> Result<(), RouteError> {
        self.apply(decide);
        Ok(())
    }
}

#[async_trait::async_trait]
impl IdentitySource for FakeCluster {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let newer = Some(self.identities.lock().clone()).filter(|now| now.version > known.version);
        Ok((newer, self.site.lock().clone()))
    }
}

impl Clock for FakeCluster {
    fn unix_millis(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }
}

impl AuditSink for FakeCluster {
    fn record(&self, record: &AuditRecord<'_>) {
        self.audited.lock().push(serde_json::to_string(record).unwrap());
    }
}
