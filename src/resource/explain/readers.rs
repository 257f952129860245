//! Who can read a bucket: the root key, the public, users, groups and roles, each with the reason.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_gateway::audit::place;
use holdfast_gateway::auth::access::is_fenced;
use holdfast_gateway::auth::authorize::Authorizer;
use holdfast_gateway::auth::directory::PolicyCompiler;
use holdfast_gateway::auth::facts::CallerContext;
use holdfast_gateway::auth::rights::decide_without_bucket;
use holdfast_gateway::call::{CallerIdentity, Policies};
use holdfast_gateway_iam::ldap::{self, LdapBlock, LdapState};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::action::ADMIN_WRITE;
use holdfast_gateway_iam::policy::document::Scope;
use holdfast_gateway_iam::policy::principal::Principals;
use holdfast_gateway_iam::policy::reach::{ANY_TEXT, Reach};
use holdfast_gateway_iam::policy::{Decision, Effect, Policy, StatementSource};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::Identities;
use http::HeaderMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::command::table::table;

/// The actions that reveal the contents of a bucket, as the answer names them.
const ACTIONS: [(&str, &str); 4] = [
    ("s3:GetObject", "read"),
    ("s3:GetObjectVersion", "read versions"),
    ("s3:ListBucket", "list"),
    ("s3:ListBucketVersions", "list versions"),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketReaders {
    pub readers: Vec<BucketReader>,
    /// What the list cannot show.
    pub notes: Vec<String>,
}

/// One way in which somebody can read a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketReader {
    /// `root`, `public`, `user NAME`, `group NAME` or `role NAME`.
    pub who: String,
    /// `read`, `read versions`, `list`, `list versions`, or `grant access` for an administrator.
    pub can: Vec<String>,
    /// The keys, as a pattern with `*` and `?`.
    pub keys: String,
    /// The patterns among those keys that are excluded.
    pub except: Vec<String>,
    /// What the access depends on, such as `aws:SourceIp`. It is empty if the access is unconditional.
    pub conditions: Vec<String>,
    /// The statement or the ownership that allows the access.
    pub why: String,
}

impl BucketReader {
    /// Whether one of the rows of the public says the same, for the same reason.
    fn repeats(&self, public: &[Self]) -> bool {
        public.iter().any(|row| Self { who: self.who.clone(), ..row.clone() } == *self)
    }
}

impl BucketReaders {
    pub fn text(&self) -> String {
        let row = |reader: &BucketReader| {
            let except = reader.except.iter().map(|keys| format!(", except {keys}"));
            let keys = reader.keys.clone() + &except.collect::<String>();
            let conditions =
                if reader.conditions.is_empty() { "none".to_owned() } else { reader.conditions.join(", ") };
            vec![reader.who.clone(), reader.can.join(", "), keys, conditions, reader.why.clone()]
        };
        let notes = self.notes.iter().map(|note| format!("\n{note}\n"));
        table(["WHO", "CAN", "KEYS", "CONDITIONS", "WHY"], self.readers.iter().map(row)) + &notes.collect::<String>()
    }
}

/// Evaluates the policies of every user, group and role, so it runs only on request and not on a thread that serves S3.
pub async fn readers(admin: &Admin, bucket: &str) -> Result<BucketReaders, AdminError> {
    let (identities, bucket) = tokio::try_join!(admin.identities(), admin.bucket(bucket))?;
    let region = admin.region.clone();
    let now_ms = admin.seams.clock.unix_millis();

    let survey =
        move || Survey { bucket: &bucket, authorizer: Authorizer::default(), region: &region, now_ms }.run(&identities);
    Ok(tokio::task::spawn_blocking(survey).await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())))
}

struct Survey<'a> {
    bucket: &'a Bucket,
    authorizer: Authorizer,
    region: &'a str,
    now_ms: u64,
}

impl Survey<'_> {
    fn run(&self, now: &Identities) -> BucketReaders {
        let mut compiler = PolicyCompiler::new(now);
        let root = BucketReader {
            who: "root".to_owned(),
            can: ACTIONS.map(|(_, label)| label.to_owned()).to_vec(),
            keys: "*".to_owned(),
            why: "the root key has full access".to_owned(),
            ..BucketReader::default()
        };
        if is_fenced(self.bucket) {
            let note = "This copy of the bucket is fenced, so only the root key has access.";
            return BucketReaders { readers: vec![root], notes: vec![note.to_owned()] };
        }
        let public = self.rows("public", &CallerIdentity::Anonymous, |_| true);

        let mut readers = Vec::new();
        for (name, user) in &now.users {
            // A sign-in lifts some blocks by itself.
            let block = ldap::block(now, name, self.now_ms);
            let needs_sign_in = matches!(block, Some(LdapBlock::Stale | LdapBlock::Directory(LdapState::Pending)));
            let has_access = user.enabled && (block.is_none() || needs_sign_in);
            let Some(who) = compiler.named(name, "", Policies::default(), None).filter(|_| has_access) else {
                continue;
            };

            for mut row in self.rows(&format!("user {name}"), &who, |_| true) {
                if row.repeats(&public) {
                    continue;
                }
                row.conditions.extend(needs_sign_in.then(|| "a sign-in with the directory".to_owned()));
                readers.push(row);
            }
        }

        for name in now.groups.keys() {
            let Some(policies) = compiler.group(name) else { continue };
            let is_of_group = |source: &StatementSource| matches!(source, StatementSource::Identity { .. });
            let is_suspended = ldap::mapping(now, name).is_ok_and(|it| it.is_some_and(|it| it.entry.is_suspended));
            for mut row in self.rows(&format!("group {name}"), &any_member(policies), is_of_group) {
                row.conditions
                    .extend(is_suspended.then(|| "a local membership, while the group is suspended".to_owned()));
                readers.push(row);
            }
        }

        let sessions = self.named_sessions();
        for name in now.roles.keys() {
            readers
                .extend(self.role_rows(&mut compiler, name, &sessions).into_iter().filter(|row| !row.repeats(&public)));
        }

        let mut notes = self.notes();
        if !public.is_empty() {
            notes.push(
                "Users and roles also have the access of the public, unless a policy denies it to them.".to_owned(),
            );
        }
        BucketReaders { readers: [root].into_iter().chain(public).chain(readers).collect(), notes }
    }

    /// The rows of any session of a role, and the further ones of sessions that the bucket policy names.
    fn role_rows(
        &self,
        compiler: &mut PolicyCompiler<'_>,
        name: &str,
        sessions: &BTreeSet<(String, String)>,
    ) -> Vec<BucketReader> {
        let Some(role) = compiler.role(name) else { return Vec::new() };
        let of_session = |session: &str| {
            let who = CallerIdentity::Session {
                role: name.into(),
                path: role.path.clone(),
                id: role.id.clone(),
                session: session.into(),
                access_key: "".into(),
                policies: role.policies.clone(),
                limits: Policies::default(),
                provenance: Arc::default(),
            };
            self.rows(&format!("role {name}"), &who, |_| true)
        };

        let of_all = of_session(ANY_TEXT);
        let mut rows = of_all.clone();
        for (_, session) in sessions.iter().filter(|(role, _)| role == name) {
            for mut row in of_session(session).into_iter().filter(|row| !of_all.contains(row)) {
                row.conditions.push(format!("the session name {session}"));
                rows.push(row);
            }
        }
        rows
    }

    /// The roles and names of the sessions among the principals of the bucket policy.
    fn named_sessions(&self) -> BTreeSet<(String, String)> {
        let text = self.bucket.document(Document::Policy);
        let policy = text.and_then(|text| Policy::bucket(text, self.bucket.name.as_str()).ok());
        let statements = policy.iter().flat_map(|policy| &policy.statements);
        let session = |principal: &Principals| match principal {
            Principals::Session(role, session) => Some((role.clone(), session.clone())),
            _ => None,
        };
        statements.flat_map(|it| &it.principals).flat_map(Scope::items).filter_map(session).collect()
    }

    /// One row for each set of keys, conditions and reason that `is_shown` accepts.
    fn rows(&self, name: &str, who: &CallerIdentity, is_shown: fn(&StatementSource) -> bool) -> Vec<BucketReader> {
        let headers = &HeaderMap::new();
        let context = &CallerContext {
            who,
            origin: None,
            headers,
            call: None,
            now_ms: self.now_ms,
            region: self.region,
            given: &[],
        };

        let mut rows: Vec<BucketReader> = Vec::new();
        for (action, label) in ACTIONS {
            let reached = self.authorizer.reach(context, action, self.bucket);
            for Reach { keys, except, source, depends_on } in reached.into_iter().filter(|it| is_shown(&it.source)) {
                let conditions = Vec::from_iter(depends_on);
                let row = BucketReader {
                    who: name.to_owned(),
                    can: Vec::new(),
                    keys,
                    except,
                    conditions,
                    why: place(&source),
                };
                match rows.iter_mut().find(|known| BucketReader { can: Vec::new(), ..(*known).clone() } == row) {
                    Some(known) => known.can.push(label.to_owned()),
                    None => rows.push(BucketReader { can: vec![label.to_owned()], ..row }),
                }
            }
        }
        rows.extend(administrator_row(name, context));
        rows
    }

    fn notes(&self) -> Vec<String> {
        let acls = "ACLs are enabled, so the owner and the ACL of each object decide too. They can admit others, and they \
                    can exclude the bucket's owner.";
        Vec::from_iter(Ownership::of(self.bucket).lists_count().then(|| acls.to_owned()))
    }
}

/// A user who has these policies and no others.
fn any_member(policies: Policies) -> CallerIdentity {
    CallerIdentity::User {
        name: ANY_TEXT.into(),
        path: "/".into(),
        id: ANY_TEXT.into(),
        access_key: "".into(),
        policies,
        limits: Policies::default(),
        session: None,
    }
}

/// The holder of `admin:Write` can obtain every other permission.
fn administrator_row(name: &str, context: &CallerContext<'_>) -> Option<BucketReader> {
    let statements = context.who.policies().0.iter().flat_map(|(_, policy)| &policy.statements);
    let relevant: Vec<_> = statements.filter(|statement| statement.covers_action(ADMIN_WRITE)).collect();
    let conditions: BTreeSet<String> =
        relevant.iter().flat_map(|it| &it.conditions).map(|it| it.written.clone()).collect();

    let is_granted = relevant.iter().any(|statement| statement.effect == Effect::Allow);
    let why = match decide_without_bucket(context, ADMIN_WRITE, "*") {
        Decision::Allowed(source) => format!("{ADMIN_WRITE} in {}", place(&source)),
        _ if is_granted && !conditions.is_empty() => ADMIN_WRITE.to_owned(),
        _ => return None,
    };
    Some(BucketReader {
        who: name.to_owned(),
        can: vec!["grant access".to_owned()],
        keys: "*".to_owned(),
        except: Vec::new(),
        conditions: Vec::from_iter(conditions),
        why,
    })
}
