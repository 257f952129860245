//! Finds people and their groups, and decides when an empty result is evidence.
//!
//! Servers answer a search for a hidden entry exactly as one for a deleted entry. An absence therefore counts only if the
//! service account still sees into the entry's container.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_gateway_iam::ldap::Dn;

use super::config::LdapConfig;
use super::directory::{Entry, LdapConnection, LdapDirectory, LdapError, Search, SearchOutcome, SearchScope};
use super::person::{Person, any_id_filter, id_filter};

const ANY: &str = "(objectClass=*)";
/// Requests no attribute (RFC 4511, 4.5.1.8).
const NO_ATTRIBUTE: &str = "1.1";
const HAS_CHILDREN: &str = "hassubordinates";
/// The most groups of one person under one base.
const GROUPS_MAX: u16 = 10_000;

/// Connects, and reads every search base.
pub async fn probe(directory: &dyn LdapDirectory, config: &LdapConfig) -> Result<(), LdapError> {
    Lookup::open(directory, config, 0).await?.check_bases().await
}

/// The searches on one connection.
pub struct Lookup<'a> {
    connection: Box<dyn LdapConnection>,
    config: &'a LdapConfig,
    /// The time against which accounts expire, in Unix milliseconds.
    now_ms: u64,
}

impl<'a> Lookup<'a> {
    pub async fn open(directory: &dyn LdapDirectory, config: &'a LdapConfig, now_ms: u64) -> Result<Self, LdapError> {
        Ok(Self { connection: directory.connect().await?, config, now_ms })
    }

    pub async fn check_bases(&self) -> Result<(), LdapError> {
        for base in self.config.user_bases.iter().chain(&self.config.group_bases) {
            self.read(base, ANY, vec![NO_ATTRIBUTE.to_owned()])
                .await?
                .ok_or_else(|| LdapError::NoBase(base.clone()))?;
        }
        Ok(())
    }

    /// The person who signs in with this name.
    pub async fn named(&self, name: &str) -> Result<Option<Person>, LdapError> {
        let person = self.only_person(self.config.user_filter.named(name)).await?;
        if let Some(person) = person.as_ref().filter(|person| person.name != name) {
            self.confirm_own_name(person).await?;
        }
        Ok(person)
    }

    /// Succeeds unless another person has this one's name, on which policies and POSIX groups rely.
    async fn confirm_own_name(&self, person: &Person) -> Result<(), LdapError> {
        match self.only_person(self.config.user_filter.named(&person.name)).await? {
            Some(other) if other.id != person.id => Err(LdapError::Ambiguous),
            _ => Ok(()),
        }
    }

    /// The person with this ID, if the user filter matches them.
    pub async fn admitted(&self, id: &str) -> Result<Option<Person>, LdapError> {
        self.only_person(format!("(&{}{})", id_filter(id), self.config.user_filter.anybody())).await
    }

    /// The person with this ID, whatever the user filter says.
    pub async fn with_id(&self, id: &str) -> Result<Option<Person>, LdapError> {
        self.only_person(id_filter(id)).await
    }

    /// The person at this DN, whatever the user filter and the user bases say.
    pub async fn at(&self, dn: &Dn) -> Result<Option<Person>, LdapError> {
        self.read(dn, ANY, self.person_attributes()).await?.map(|entry| self.person(&entry)).transpose()
    }

    pub async fn groups(&self, person: &Person) -> Result<BTreeSet<Dn>, LdapError> {
        if self.config.group_filter.uses_name() {
            self.confirm_own_name(person).await?;
        }
        let (filter, mut groups) = (self.config.group_filter.of(&person.name, &person.spelled_dn), BTreeSet::new());
        for base in &self.config.group_bases {
            let search = search(base, SearchScope::Subtree, &filter, vec![NO_ATTRIBUTE.to_owned()], GROUPS_MAX);
            match self.connection.search(search).await? {
                // A group whose name cannot be parsed cannot be mapped either.
                SearchOutcome::Complete(found) => groups.extend(found.iter().filter_map(|it| it.dn.parse::<Dn>().ok())),
                SearchOutcome::Truncated(_) => return Err(LdapError::Truncated(base.clone())),
                SearchOutcome::NoBase => return Err(LdapError::NoBase(base.clone())),
            }
        }
        Ok(groups)
    }

    pub async fn accepts(&self, person: &Person, password: &str) -> Result<bool, LdapError> {
        self.connection.accepts(&person.spelled_dn, password).await
    }

    /// Succeeds if the person has evidently left each group that they `had` and that was not `found`, or the group is
    /// evidently deleted.
    pub async fn confirm_left(
        &self,
        person: &Person,
        had: &BTreeMap<String, Dn>,
        found: &BTreeSet<Dn>,
    ) -> Result<(), LdapError> {
        for group in had.values() {
            if found.contains(group) {
                continue;
            }
            let filter = self.config.group_filter.of(&person.name, &person.spelled_dn);
            match self.read(group, ANY, vec![NO_ATTRIBUTE.to_owned()]).await? {
                Some(_) => self.confirm_defined(group, "ldap-group-filter", &filter).await?,
                None => self.confirm_absent(group, None).await?,
            }
        }
        Ok(())
    }

    /// Succeeds if the user filter, which has not found the person, could have.
    pub async fn confirm_excluded(&self, person: &Person) -> Result<(), LdapError> {
        self.confirm_defined(&person.dn, "ldap-user-filter", &self.config.user_filter.anybody()).await
    }

    /// A test of an attribute that may not be searched is neither true nor false (RFC 4511, 4.5.1.7).
    async fn confirm_defined(&self, dn: &Dn, setting: &'static str, filter: &str) -> Result<(), LdapError> {
        let found = self.read(dn, &format!("(|{filter}(!{filter}))"), vec![NO_ATTRIBUTE.to_owned()]).await?;
        found.map(drop).ok_or_else(|| LdapError::Undefined { setting, dn: dn.clone() })
    }

    /// Succeeds if the entry that was at `dn` would have been found: its container shows another entry to the same kind
    /// of search, or says that it is empty.
    pub async fn confirm_absent(&self, dn: &Dn, id: Option<&str>) -> Result<(), LdapError> {
        let hidden = || LdapError::Hidden(dn.clone());
        let container = dn.parent().ok_or_else(hidden)?;
        let filter = id.map_or(ANY.to_owned(), any_id_filter);
        let sample = search(&container, SearchScope::Children, &filter, vec![NO_ATTRIBUTE.to_owned()], 2);
        let (SearchOutcome::Complete(others) | SearchOutcome::Truncated(others)) =
            self.connection.search(sample).await?
        else {
            return Err(hidden());
        };
        // An account without any permission usually still sees itself.
        let own = self.config.account.as_ref().and_then(|account| account.name.parse::<Dn>().ok());
        if others.iter().any(|other| other.dn.parse::<Dn>().ok() != own) {
            return Ok(());
        }
        let container = self.read(&container, ANY, vec![HAS_CHILDREN.to_owned()]).await?.ok_or_else(hidden)?;
        let is_empty = container.texts(HAS_CHILDREN).any(|text| text.eq_ignore_ascii_case("false"));
        if is_empty { Ok(()) } else { Err(hidden()) }
    }

    async fn only_person(&self, filter: String) -> Result<Option<Person>, LdapError> {
        let mut entries: Vec<Entry> = Vec::new();
        for base in &self.config.user_bases {
            let search = search(base, SearchScope::Subtree, &filter, self.person_attributes(), 2);
            match self.connection.search(search).await? {
                SearchOutcome::Complete(found) => entries.extend(found),
                SearchOutcome::Truncated(found) if found.len() > 1 => return Err(LdapError::Ambiguous),
                SearchOutcome::Truncated(_) => return Err(LdapError::Truncated(base.clone())),
                SearchOutcome::NoBase => return Err(LdapError::NoBase(base.clone())),
            }
        }
        // One base may contain another.
        entries.dedup_by(|one, other| one.dn == other.dn);
        match entries.as_slice() {
            [] => Ok(None),
            [entry] => self.person(entry).map(Some),
            _ => Err(LdapError::Ambiguous),
        }
    }

    async fn read(&self, dn: &Dn, filter: &str, attributes: Vec<String>) -> Result<Option<Entry>, LdapError> {
        match self.connection.search(search(dn, SearchScope::Base, filter, attributes, 2)).await? {
            SearchOutcome::Complete(mut found) => Ok(found.pop()),
            SearchOutcome::Truncated(_) => Err(LdapError::Truncated(dn.clone())),
            SearchOutcome::NoBase => Ok(None),
        }
    }

    fn person(&self, entry: &Entry) -> Result<Person, LdapError> {
        Person::of(entry, self.config.user_filter.attribute(), self.now_ms)
    }

    fn person_attributes(&self) -> Vec<String> {
        Person::attributes(self.config.user_filter.attribute())
    }
}

fn search(base: &Dn, scope: SearchScope, filter: &str, attributes: Vec<String>, limit: u16) -> Search {
    Search { base: base.clone(), scope, filter: filter.to_owned(), attributes, limit }
}
