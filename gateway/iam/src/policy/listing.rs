//! Rules out, without evaluating a bucket's policy, that a list of buckets shows the bucket to a caller. Only ownership,
//! an ACL or an `Allow` can show one, so conditions and denials need not be looked at.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use holdfast_wire::acl::{Grantee, Permission};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;

use super::condition::ConditionFacts;
use super::document::{Effect, Policy, Scope, Statement};
use super::evaluate::{AccessQuery, SHOW_BUCKET};
use super::pattern::Pattern;
use super::principal::{Caller, Principals};
use crate::ownership::{self, Ownership};

/// The documents of a bucket on which access decisions depend.
pub const ACCESS_DOCUMENTS: [Document; 4] =
    [Document::Policy, Document::Acl, Document::OwnershipControls, Document::PublicAccessBlock];

/// The actions that show a bucket.
const ACTIONS: [&str; 3] = ["s3:ListBucket", "s3:GetBucketLocation", SHOW_BUCKET];

/// The callers to whom a bucket's policy or ACL may show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audience {
    has_everybody: bool,
    /// The sorted hashes of names of users, `role/NAME`, and canonical IDs. A collision only costs an evaluation.
    names: Vec<u32>,
}

impl Audience {
    /// `bucket` needs only its [`ACCESS_DOCUMENTS`]. A policy that cannot be read grants nothing.
    pub fn of(bucket: &Bucket) -> Self {
        let mut audience = Self::default();
        let policy = bucket.document(Document::Policy).and_then(|text| Policy::bucket(text, bucket.name.as_str()).ok());
        for statement in policy.iter().flat_map(showing_statements) {
            match &statement.principals {
                Some(Scope::Only(listed)) => listed.iter().for_each(|principal| audience.add(principal)),
                Some(Scope::AllBut(_)) | None => audience.has_everybody = true,
            }
        }

        if Ownership::of(bucket).lists_count() {
            let grants = ownership::list_of(bucket).0.into_iter();
            for grant in grants.filter(|grant| matches!(grant.permission, Permission::Read | Permission::FullControl)) {
                match grant.grantee {
                    Grantee::Everybody | Grantee::Authenticated => audience.has_everybody = true,
                    Grantee::Owner(id) => audience.names.push(hash_name(&id)),
                }
            }
        }

        audience.names.sort_unstable();
        audience.names.dedup();
        audience.names.shrink_to_fit();
        audience
    }

    fn add(&mut self, principal: &Principals) {
        match principal {
            Principals::Everybody => self.has_everybody = true,
            Principals::User(name) | Principals::Canonical(name) => self.names.push(hash_name(name)),
            Principals::Role(role) | Principals::Session(role, _) => {
                self.names.push(hash_name(&format!("role/{role}")))
            }
            Principals::WithPath(named, _) => self.add(named),
            // A grant to the account only delegates to the caller's own policies.
            Principals::Account | Principals::Federated(_) | Principals::Nobody => {}
        }
    }
}

/// What can show a bucket to one caller.
pub struct Viewer<'a> {
    /// The caller's names in an [`Audience`].
    names: Vec<u32>,
    /// The statements of its own policies that allow one of the actions.
    grants: Vec<&'a Statement>,
}

impl<'a> Viewer<'a> {
    /// `id` is the caller's canonical ID.
    pub fn new(caller: Caller<'_>, id: Option<String>, policies: impl IntoIterator<Item = &'a Policy>) -> Self {
        let name = match caller {
            Caller::User(name) => Some(name.to_owned()),
            Caller::Role { role, .. } => Some(format!("role/{role}")),
            Caller::Anonymous | Caller::Federated(_) => None,
        };
        let grants = policies.into_iter().flat_map(showing_statements).collect();
        Self { names: name.into_iter().chain(id).map(|name| hash_name(&name)).collect(), grants }
    }

    /// `false` means that a bucket which the caller does not own is certainly not shown. `facts` describe the caller.
    pub fn may_see(&self, bucket: &str, audience: &Audience, facts: &dyn ConditionFacts) -> bool {
        if audience.has_everybody || self.names.iter().any(|name| audience.names.binary_search(name).is_ok()) {
            return true;
        }
        if self.grants.is_empty() {
            return false;
        }

        let arn = format!("arn:aws:s3:::{bucket}");
        let matches = |pattern: &Pattern| {
            // The value of such a variable depends on the request.
            if pattern.variables().any(|key| key.starts_with("s3:")) {
                return pattern.could_match(&arn);
            }
            pattern.matches(&arn, facts) == Some(true)
        };
        self.grants.iter().any(|statement| match &statement.resources {
            Some(Scope::Only(listed)) => listed.iter().any(matches),
            Some(Scope::AllBut(_)) | None => true,
        })
    }
}

fn hash_name(name: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish() as u32
}

fn showing_statements(policy: &Policy) -> impl Iterator<Item = &Statement> {
    let allows = policy.statements.iter().filter(|statement| statement.effect == Effect::Allow);
    allows.filter(|statement| ACTIONS.iter().any(|action| statement.covers_action(action)))
}

/// At most `limit` of the prefixes that the statements about the caller mention, for trying whether it may list one.
/// The statements take turns, and in each round those that allow come first.
pub fn example_prefixes(policy: &Policy, query: &AccessQuery<'_>, limit: usize) -> Vec<String> {
    let concerns_caller = |statement: &&Statement| {
        let mut about_caller = statement.conditions.iter().filter(|condition| !condition.asks_for("s3:"));
        statement.names(query)
            && statement.covers_action(query.action)
            && about_caller.all(|condition| condition.holds(query.facts))
    };

    let mut ranked = Vec::new();
    for statement in policy.statements.iter().filter(concerns_caller) {
        let is_denial = statement.effect != Effect::Allow;
        let conditions = statement.conditions.iter().filter(|condition| condition.key == "s3:prefix");
        let patterns = conditions.flat_map(|condition| condition.patterns());
        ranked.extend(patterns.enumerate().map(|(position, pattern)| ((position, is_denial), pattern)));
    }
    ranked.sort_by_key(|(rank, _)| *rank);

    let mut seen = BTreeSet::new();
    let examples = ranked.into_iter().filter_map(|(_, pattern)| pattern.example(query.facts));
    examples.filter(|prefix| seen.insert(prefix.clone())).take(limit).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_wire::acl::Acl;
    use holdfast_wire::bucket::BucketState;
    use holdfast_wire::configuration::Configuration;
    use holdfast_wire::id::BucketId;
    use holdfast_wire::placement::Placement;
    use serde_json::{Value, json};

    use super::*;
    use crate::policy::NoFacts;

    const ANN: &str = "arn:aws:iam::000000000000:user/ann";

    fn statement(effect: &str, principal: Value, action: &str) -> Value {
        let resource = ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"];
        json!({"Effect": effect, "Principal": principal, "Action": action, "Resource": resource})
    }

    fn text(statements: &[Value]) -> String {
        json!({"Version": "2012-10-17", "Statement": statements}).to_string()
    }

    fn audience(kind: Document, text: String) -> Audience {
        Audience::of(&Bucket {
            id: BucketId(1),
            name: "photos".parse().unwrap(),
            owner: "bob".to_owned(),
            created_ms: 0,
            revision: 1,
            state: BucketState::Active,
            placement: Placement::RootDirectory,
            tags: Vec::new(),
            configuration: Configuration { documents: [(kind, text)].into(), ..Configuration::default() },
        })
    }

    #[test]
    fn only_a_grant_that_names_the_caller_can_show_a_foreign_bucket() {
        let ann = Viewer::new(Caller::User("ann"), Some("ann;2".to_owned()), []);
        for (statement, is_candidate) in [
            (statement("Allow", json!({"AWS": ANN}), "s3:ListBucket"), true),
            (statement("Allow", json!({"AWS": "arn:aws:iam::000000000000:user/team/ann"}), "s3:*"), true),
            (statement("Allow", json!({"CanonicalUser": "ann;2"}), "s3:GetBucketLocation"), true),
            (statement("Allow", json!("*"), "s3:List*"), true),
            (statement("Allow", json!("*"), "s3:GetObject"), false),
            (statement("Allow", json!({"AWS": "arn:aws:iam::000000000000:role/ann"}), "s3:ListBucket"), false),
            (statement("Deny", json!("*"), "s3:ListBucket"), false),
        ] {
            let audience = audience(Document::Policy, text(std::slice::from_ref(&statement)));
            assert_eq!(ann.may_see("photos", &audience, &NoFacts), is_candidate, "{statement}");
        }

        for (permission, is_candidate) in [(Permission::Read, true), (Permission::Write, false)] {
            let list = Acl::private("bob").and(Grantee::Owner("ann;2".to_owned()), permission);
            let audience = audience(Document::Acl, ownership::document(&list));
            assert_eq!(ann.may_see("photos", &audience, &NoFacts), is_candidate, "{permission:?}");
        }
    }

    #[test]
    fn a_policy_of_the_caller_can_show_the_buckets_that_it_names() {
        let allow = |action: &str, resource: &str| json!({"Effect": "Allow", "Action": action, "Resource": resource});
        let own = text(&[allow("s3:ListBucket", "arn:aws:s3:::team-*"), allow("s3:ListAllMyBuckets", "*")]);
        let own = Policy::identity(&own).unwrap();
        let ann = Viewer::new(Caller::User("ann"), None, [&own]);
        assert_eq!(["team-a", "other"].map(|name| ann.may_see(name, &Audience::default(), &NoFacts)), [true, false]);
    }

    #[test]
    fn only_the_prefixes_of_statements_about_the_caller_are_tried() {
        let limited = |effect: &str, principal: &str, prefixes: &[&str]| {
            let mut statement = statement(effect, json!({"AWS": principal}), "s3:ListBucket");
            statement["Condition"] = json!({"StringLike": {"s3:prefix": prefixes}});
            statement
        };
        let statements = [
            limited("Allow", "arn:aws:iam::000000000000:user/bob", &["x/*"]),
            limited("Deny", ANN, &["secret/*"]),
            limited("Allow", ANN, &["a/*", "b/*", "c/*"]),
            limited("Allow", ANN, &["d/*", "a/*"]),
        ];
        let policy = Policy::bucket(&text(&statements), "photos").unwrap();
        let query = AccessQuery { action: "s3:ListBucket", resource: "", caller: Caller::User("ann"), facts: &NoFacts };
        assert_eq!(example_prefixes(&policy, &query, 2), ["a/", "d/"]);
        assert_eq!(example_prefixes(&policy, &query, 9), ["a/", "d/", "secret/", "b/", "c/"]);
    }
}
