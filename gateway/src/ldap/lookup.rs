//! Finds people, and decides when an empty result is evidence.
//!
//! Servers answer a search for a hidden entry exactly as one for a deleted entry. An absence therefore does not count
//! if the entry's container says that it has entries, and shows none of them.

use holdfast_gateway_iam::ldap::Dn;

use super::config::LdapConfig;
use super::directory::{Entry, LdapConnection, LdapDirectory, LdapError, Search, SearchOutcome, SearchScope};
use super::person::{Person, any_id_filter, id_filter};

pub const ANY: &str = "(objectClass=*)";
/// Requests no attribute (RFC 4511, 4.5.1.8).
pub const NO_ATTRIBUTE: &str = "1.1";
const HAS_CHILDREN: &str = "hassubordinates";

/// Connects, and reads every search base.
pub async fn probe(directory: &dyn LdapDirectory, config: &LdapConfig) -> Result<(), LdapError> {
    Lookup::open(directory, config, 0).await?.check_bases().await
}

/// The searches on one connection.
pub struct Lookup<'a> {
    pub connection: Box<dyn LdapConnection>,
    pub config: &'a LdapConfig,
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
    pub async fn confirm_own_name(&self, person: &Person) -> Result<(), LdapError> {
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

    pub async fn accepts(&self, person: &Person, password: &str) -> Result<bool, LdapError> {
        self.connection.accepts(&person.spelled_dn, password).await
    }

    /// Succeeds if the user filter, which has not found the person, could have.
    pub async fn confirm_excluded(&self, person: &Person) -> Result<(), LdapError> {
        self.confirm_defined(&person.dn, "ldap-user-filter", &self.config.user_filter.anybody()).await
    }

    /// A test of an attribute that may not be searched is neither true nor false (RFC 4511, 4.5.1.7).
    pub async fn confirm_defined(&self, dn: &Dn, setting: &'static str, filter: &str) -> Result<(), LdapError> {
        let found = self.read(dn, &format!("(|{filter}(!{filter}))"), vec![NO_ATTRIBUTE.to_owned()]).await?;
        found.map(drop).ok_or_else(|| LdapError::Undefined { setting, dn: dn.clone() })
    }

    /// Succeeds if the entry that was at `dn` counts as deleted.
    ///
    /// Active Directory does not say whether a container is empty, and no server says whether one is deleted or hidden. An
    /// entry with a known `id` then counts as deleted, because that is undone if it reappears. Any other needs proof.
    pub async fn confirm_absent(&self, dn: &Dn, id: Option<&str>) -> Result<(), LdapError> {
        let hidden = || LdapError::Hidden(dn.clone());
        let filter = id.map_or(ANY.to_owned(), any_id_filter);
        let mut container = dn.parent().ok_or_else(hidden)?;
        let entry = loop {
            match self.read(&container, ANY, vec![HAS_CHILDREN.to_owned()]).await? {
                Some(entry) => break entry,
                None if id.is_some() => container = container.parent().ok_or_else(hidden)?,
                None => return Err(hidden()),
            }
        };

        let says = |value: &str| entry.texts(HAS_CHILDREN).any(|text| text.eq_ignore_ascii_case(value));
        if says("false") || (id.is_some() && !says("true")) {
            return Ok(());
        }

        let shown = self.sample(&container, SearchScope::Children, &filter).await?;
        if shown.iter().any(|other| !self.is_service_account(other)) {
            return Ok(());
        }

        // An account without any permission usually still sees itself. If it sees other people, it has its permission.
        if id.is_some() && !shown.is_empty() {
            let people = format!("(&{filter}{})", self.config.user_filter.anybody());
            for base in &self.config.user_bases {
                let others = self.sample(base, SearchScope::Subtree, &people).await?;
                if others.iter().any(|other| !self.is_service_account(other)) {
                    return Ok(());
                }
            }
        }
        Err(hidden())
    }

    /// Up to two of the entries that match.
    async fn sample(&self, base: &Dn, scope: SearchScope, filter: &str) -> Result<Vec<Entry>, LdapError> {
        match self.connection.search(search(base, scope, filter, vec![NO_ATTRIBUTE.to_owned()], 2)).await? {
            SearchOutcome::Complete(found) | SearchOutcome::Truncated(found) => Ok(found),
            SearchOutcome::NoBase => Ok(Vec::new()),
        }
    }

    fn is_service_account(&self, entry: &Entry) -> bool {
        let own = self.config.account.as_ref().and_then(|account| account.name.parse::<Dn>().ok());
        own.is_some() && entry.dn.parse::<Dn>().ok() == own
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

    pub async fn read(&self, dn: &Dn, filter: &str, attributes: Vec<String>) -> Result<Option<Entry>, LdapError> {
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

pub fn search(base: &Dn, scope: SearchScope, filter: &str, attributes: Vec<String>, limit: u16) -> Search {
    Search { base: base.clone(), scope, filter: filter.to_owned(), attributes, limit }
}
