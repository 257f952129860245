//! Sign-ins and rounds against a directory in memory, judged by whether keys and sessions work.

mod client;
mod fake;
mod groups;
mod rounds;
mod sign_in;
mod sites;

use std::time::Duration;

use holdfast_gateway_iam::ldap::{Dn, LdapBlock, LdapState};
use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::identity::{AccessKey, User, UserGroup};
use holdfast_wire::seam::OsRandom;

use self::fake::{FakeCluster, FakeDirectory};
use super::*;
use crate::auth::RootKey;
use crate::auth::directory::KEYS;
use crate::auth::session::SessionKey;
use crate::call::{CallerIdentity, ClientOrigin};

pub const PASSWORD: &str = "correct & horse";
const PEOPLE: &str = "ou=people,dc=org";
const GROUPS: &str = "ou=groups,dc=org";
const HOUR: Duration = Duration::from_secs(3600);
const GONE: Option<LdapBlock> = Some(LdapBlock::Directory(LdapState::Gone));

/// A gateway whose directory has the groups `readers` and `writers`. Each is mapped to a group with a policy of its name.
pub struct World {
    directory: FakeDirectory,
    cluster: Arc<FakeCluster>,
    pub keyring: Arc<Keyring>,
    pub service: Arc<LdapService>,
    last_id: AtomicU64,
}

fn dn(text: &str) -> Dn {
    text.parse().unwrap()
}

fn person_dn(name: &str) -> String {
    format!("uid={name},{PEOPLE}")
}

fn config() -> LdapConfig {
    LdapConfig {
        servers: Vec::new(),
        account: Some(ServiceAccount {
            name: person_dn("service"),
            password: SigningSecret::new("service"),
            password_file: None,
        }),
        user_bases: vec![dn(PEOPLE)],
        user_filter: UserFilter::parse("(&(uid=%s)(employeeType=staff))").unwrap(),
        group_bases: vec![dn(GROUPS)],
        group_filter: GroupFilter::parse("(member=%d)").unwrap(),
        sync_interval: Duration::from_secs(300),
        stale_max: 24 * HOUR,
        key_max: None,
        attempts: 3,
        passwords_over_http: false,
    }
}

fn login<'a>(name: &'a str, password: &'a str) -> LdapLogin<'a> {
    LdapLogin { name, password, origin: ClientOrigin { address: [192, 0, 2, 1].into(), secure: true }, request_id: "1" }
}

fn user(name: &str, enabled: bool, policies: &[&str]) -> IdentityChange {
    let policies = policies.iter().map(|name| (*name).to_owned()).collect();
    IdentityChange::User(name.to_owned(), Some(User { enabled, policies }))
}

impl World {
    /// These people are in `readers`, and have not signed in.
    pub fn new(people: &[&str]) -> Self {
        let (directory, cluster) = (FakeDirectory::default(), Arc::new(FakeCluster::default()));
        cluster.now_ms.store(1_700_000_000_000, Ordering::Relaxed);
        let root = RootKey::new("root", SigningSecret::new("root-secret")).unwrap();
        let keyring = Arc::new(Keyring::new(root, &ClusterSecret::new("s"), cluster.clone(), Some(cluster.clone())));
        let is_user_name: fn(&str) -> bool = |name| !name.contains('/');
        let settings = LdapSettings { config: config(), directory: Arc::new(directory.clone()), is_user_name };
        let audit = Auditor(Some(cluster.clone()));
        let service = Arc::new(LdapService::new(settings, keyring.clone(), cluster.clone(), audit));
        let world = Self { directory, cluster, keyring, service, last_id: AtomicU64::new(0) };
        world.add(PEOPLE);
        world.add(GROUPS);
        for name in ["readers", "writers"] {
            let (at, text) =
                (format!("cn={name},{GROUPS}"), r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#);
            world.add_group(&at, &[]);
            let group = UserGroup { policies: [name.to_owned()].into(), ..UserGroup::default() };
            world.change(vec![IdentityChange::Policy(name.to_owned(), Some(text.to_owned()))]);
            world.change(ldap::set_group(&world.now(), name, group, Some(&dn(&at))));
        }
        people.iter().for_each(|name| world.hire(&person_dn(name), name));
        world.members("readers", people);
        world
    }

    /// These people have signed in, and each has a key.
    async fn with_keys(people: &[&str]) -> Self {
        let world = Self::new(people);
        for name in people {
            world.session(name).await.unwrap();
            world.give_key(name);
        }
        world.round().await.unwrap();
        world
    }

    fn add(&self, dn: &str) {
        self.directory.add(dn, self.last_id.fetch_add(1, Ordering::Relaxed));
    }

    fn add_group(&self, dn: &str, people: &[&str]) {
        self.add(dn);
        self.directory.set(dn, "objectclass", &["groupOfNames"]);
        self.set_members(dn, people);
    }

    fn hire(&self, dn: &str, name: &str) {
        self.add(dn);
        for (attribute, value) in [("uid", name), ("employeetype", "staff"), ("userpassword", PASSWORD)] {
            self.directory.set(dn, attribute, &[value]);
        }
    }

    fn members(&self, group: &str, people: &[&str]) {
        self.set_members(&format!("cn={group},{GROUPS}"), people);
    }

    fn set_members(&self, dn: &str, people: &[&str]) {
        let dns: Vec<String> = people.iter().map(|name| person_dn(name)).collect();
        self.directory.set(dn, "member", &Vec::from_iter(dns.iter().map(String::as_str)));
    }

    fn now(&self) -> Identities {
        self.cluster.identities.lock().clone()
    }

    fn change(&self, changes: Vec<IdentityChange>) {
        self.cluster.apply(&|_| changes.clone());
    }

    fn declare(&self, name: &str, at: &str, policies: &[&str]) {
        self.change(
            [ldap::declare_user(&self.now(), name, &dn(at)).unwrap(), vec![user(name, true, policies)]].concat(),
        );
    }

    fn give_key(&self, name: &str) {
        let id = format!("key-{name}");
        let context = records::context_for(&self.now(), &id, name, false);
        let sealed = Seal::new(&ClusterSecret::new("s"), KEYS).seal(&OsRandom, &context, b"secret");
        let key = AccessKey { user: name.to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        self.change(vec![IdentityChange::Key(id, Some(key))]);
    }

    fn wait(&self, time: Duration) {
        self.cluster.now_ms.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
    }

    async fn round(&self) -> Result<RoundReport, RoundError> {
        self.service.synchronize(false).await
    }

    async fn session(&self, name: &str) -> Result<SessionKey, SignInError> {
        let claims = self.service.sign_in(login(name, PASSWORD), 100 * HOUR).await?;
        Ok(self.keyring.sessions().issue(&OsRandom, &claims))
    }

    async fn caller(&self, session: &SessionKey) -> Option<CallerIdentity> {
        self.keyring.refresh().await;
        self.keyring.identify(&session.access_key, Some(&session.token)).await.ok()
    }

    /// The policies of the user's key; `None` if the key does not work.
    async fn policies(&self, name: &str) -> Option<String> {
        self.keyring.refresh().await;
        let who = self.keyring.identify(&format!("key-{name}"), None).await.ok()?;
        Some(Vec::from_iter(who.policies().0.iter().map(|(name, _)| name.as_str())).join(" "))
    }

    /// Why the user's key does not work, which the keyring must confirm.
    async fn block(&self, name: &str) -> Option<LdapBlock> {
        let block = ldap::block(&self.now(), name, self.keyring.now_ms());
        assert_eq!(self.policies(name).await.is_none(), block.is_some(), "{name}: {block:?}");
        block
    }

    pub fn last_audited(&self) -> String {
        self.cluster.audited.lock().last().cloned().unwrap_or_default()
    }
}
