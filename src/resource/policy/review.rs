//! Finds statements of stored policies that have no effect, or whose meaning was corrected in a later release.

use holdfast_gateway_iam::policy::evaluate::OWNER_ACCESS;
use holdfast_gateway_iam::policy::minio::translate;
use holdfast_gateway_iam::policy::principal::entity_arn;
use holdfast_gateway_iam::policy::review::review;
use holdfast_gateway_iam::policy::{Policy, PolicyKind, value};
use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::details::Details;
use holdfast_replica::file::blocking;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage, BucketQuery};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::identity::{EntityKind, Identities, RecordName, RecordSubject};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::document;
use crate::admin::listing::all_pages;
use crate::admin::{Admin, AdminError, PossibleFinding};
use crate::resource::identity;

/// How many policies the status names.
const NAMED_IN_STATUS: usize = 3;

/// One issue in one statement of a stored policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PolicyFinding {
    /// Where the policy is stored, such as `policy team` or `bucket reports`.
    pub policy: String,
    /// The index of the statement, from 0.
    pub index: usize,
    /// The statement in IAM JSON.
    pub statement: Value,
    /// What is wrong, or has changed.
    pub issue: String,
    /// What to write instead.
    pub remedy: String,
    /// Whether an operator has accepted the statement as it is.
    pub accepted: bool,
}

impl PolicyFinding {
    /// Identifies the statement, and changes only when the statement does.
    fn fingerprint(&self) -> String {
        fingerprint(&self.policy, &self.statement)
    }
}

fn fingerprint(policy: &str, statement: &Value) -> String {
    hex::encode(&Sha256::digest(format!("{policy}\n{statement}"))[..8])
}

/// Reviews the policies of users, keys and roles.
pub fn findings(now: &Identities) -> Vec<PolicyFinding> {
    // `check_page` reports an unreadable original by itself.
    let original = |policy: &str| records::original(now, policy).ok().flatten();
    let mut found = Vec::new();
    for (name, text) in now.named_policies() {
        found.extend(of_policy(now, format!("policy {name}"), text, PolicyKind::Identity, ""));
        found.extend(dropped_denial(format!("policy {name}"), text, original(name)));
    }
    for (id, text) in now.keys.keys().filter_map(|id| Some((id, records::key_policy(now, id)?))) {
        found.extend(of_policy(now, format!("key {id}"), text, PolicyKind::Identity, ""));
        found.extend(dropped_denial(format!("key {id}"), text, original(&records::key_policy_name(id))));
    }
    for (record, text) in now.records().filter(|(record, _)| matches!(record, RecordName::Inline { .. })) {
        let record = record.to_string();
        let label = records::inline::label(&record).unwrap_or_default();
        found.extend(detached(now, &record, &label, text));
        found.extend(of_policy(now, label, text, PolicyKind::Identity, ""));
    }
    for (name, role) in &now.roles {
        found.extend(of_policy(now, format!("role {name}"), &role.trust, PolicyKind::Trust, ""));
    }
    mark_accepted(now, found)
}

fn bucket_findings(now: &Identities, buckets: &[Bucket]) -> Vec<PolicyFinding> {
    let mut found = Vec::new();
    for (name, text) in buckets.iter().filter_map(|it| Some((it.name.as_str(), it.document(Document::Policy)?))) {
        found.extend(of_policy(now, format!("bucket {name}"), text, PolicyKind::Bucket, name));
    }
    mark_accepted(now, found)
}

/// No finding is accepted while the record of acceptances is unreadable.
fn mark_accepted(now: &Identities, mut found: Vec<PolicyFinding>) -> Vec<PolicyFinding> {
    let accepted = records::accepted(now).unwrap_or_default();
    found.iter_mut().for_each(|finding| finding.accepted = accepted.contains(&finding.fingerprint()));
    found
}

/// Decodes every record, which is too slow for each `cluster status` of a cluster with many directory users.
fn unreadable_records(now: &Identities) -> Vec<PolicyFinding> {
    let finding = |record: RecordName<'_>| {
        let (effect, remedy) = match record {
            RecordName::Removed(_) => ("no user or role of that name has access", "Use another name."),
            RecordName::Ended(_) | RecordName::LdapUser(_) => {
                ("the user or role has no access", "Remove the user or role, and create it again.")
            }
            RecordName::LdapGroup(_) => {
                ("the directory users in the group have no access", "Run `holdfast group set NAME --ldap DN`.")
            }
            RecordName::Original(_) => ("`mc admin` shows the translation", "Set the policy again with `mc admin`."),
            RecordName::Details { .. } => (
                "a user or role has no access, and its path, tags and versions cannot be changed",
                "Remove the entity, and create it again.",
            ),
            RecordName::RevokedKeys(_) => {
                ("provisioning creates no keys for that user", "Create them with `holdfast key create`.")
            }
            RecordName::Accepted => ("no finding is accepted", "Accept the findings again."),
            _ => ("the last LDAP synchronization does not count", "The next synchronization replaces it."),
        };
        PolicyFinding {
            policy: format!("record {record}"),
            index: 0,
            statement: document::from_text(now.record(record).unwrap_or_default()),
            issue: format!("the record cannot be read, so {effect}"),
            remedy: remedy.to_owned(),
            accepted: false,
        }
    };
    mark_accepted(now, records::unreadable(now).map(finding).collect())
}

fn of_policy(now: &Identities, policy: String, text: &str, kind: PolicyKind, bucket: &str) -> Vec<PolicyFinding> {
    let issues: Vec<(usize, String, String)> = match Policy::parse(text, kind, bucket) {
        Ok(parsed) => {
            let issues =
                review(&parsed, kind).into_iter().map(|it| (it.statement, it.issue.to_string(), it.issue.remedy()));
            issues.chain(wrong_paths(now, &parsed)).collect()
        }
        Err(error) => {
            vec![(0, format!("the policy cannot be read, so it denies everything: {error}"), "Replace it.".to_owned())]
        }
    };
    let finding = |(index, issue, remedy)| {
        let statement = document::statement(&document::from_text(text), index).unwrap_or_default();
        PolicyFinding { policy: policy.clone(), index, statement, issue, remedy, accepted: false }
    };
    issues.into_iter().map(finding).collect()
}

/// The ARN of the existing entity that `written` names under another path.
fn real_arn(now: &Identities, written: &str) -> Option<String> {
    let [.., resource] = value::arn(written)?;
    let (noun, rest) = resource.split_once('/')?;
    let kind = [EntityKind::Group, EntityKind::Role, EntityKind::User].into_iter().find(|it| it.as_str() == noun)?;
    let name = rest.rsplit('/').next().filter(|name| now.has(kind, name))?;
    let path = Details::of(now, kind, name).ok()?.path;
    (format!("/{rest}") != format!("{path}{name}")).then(|| entity_arn(kind, &path, name))
}

/// Finds the ARNs that name an existing entity under another path than it has.
fn wrong_paths(now: &Identities, policy: &Policy) -> Vec<(usize, String, String)> {
    let mut found = Vec::new();
    for (index, statement) in policy.statements.iter().enumerate() {
        for (written, real) in statement.with_path.iter().filter_map(|arn| Some((arn, real_arn(now, arn)?))) {
            let issue = format!("{written} matches nobody, because that name has another path");
            found.push((index, issue, format!("Write {real} if that is who you mean.")));
        }
    }
    found
}

/// Finds an inline policy that its owner has lost. The admin API of an older release detaches it along with the others.
fn detached(now: &Identities, record: &str, label: &str, text: &str) -> Option<PolicyFinding> {
    let (kind, owner) = RecordSubject::entity_of(record)?;
    (!identity::policies_of(now, kind, owner).ok()?.contains(record)).then(|| PolicyFinding {
        policy: label.to_owned(),
        index: 0,
        statement: document::statement(&document::from_text(text), 0).unwrap_or_default(),
        issue: "an older release has detached the whole policy, so it has no effect".to_owned(),
        remedy: "Put it again through the IAM API.".to_owned(),
        accepted: false,
    })
}

/// Finds a policy from `mc admin` whose stored translation lacks a denial of its `original`. A policy that was edited
/// by other means since is not such a translation.
fn dropped_denial(policy: String, text: &str, original: Option<String>) -> Option<PolicyFinding> {
    let current = document::from_text(&translate(&document::from_text(&original?)).ok()?.text?);
    let stored = document::from_text(text);
    let (current, stored) = (document::list(&current["Statement"]), document::list(&stored["Statement"]));
    // A policy of which nothing was translated is stored as this denial.
    if !stored.iter().all(|statement| current.contains(statement) || statement["Action"] == OWNER_ACCESS) {
        return None;
    }
    let index = current.iter().position(|statement| statement["Effect"] == "Deny" && !stored.contains(statement))?;
    Some(PolicyFinding {
        policy,
        index,
        statement: current[index].clone(),
        issue: "an earlier release dropped this denial when it translated the policy, so it has no effect".to_owned(),
        remedy: "Set the policy again with `mc admin`.".to_owned(),
        accepted: false,
    })
}

/// One page of the findings in all stored policies and records.
pub async fn check_page(admin: &Admin, after: Option<BucketName>) -> Result<BucketPage<PolicyFinding>, AdminError> {
    let is_first = after.is_none();
    let detail = BucketDetail::Only(vec![Document::Policy]);
    let page = admin.bucket_page(BucketFilter::Having(Document::Policy), detail, after);
    let (now, page) = tokio::try_join!(admin.identities(), page)?;

    // Parsing a whole page of policies would delay heartbeats.
    Ok(blocking(|| page_findings(&now, page, is_first)))
}

/// The first page begins with the policies of identities, and the last one ends with the unreadable records.
fn page_findings(now: &Identities, page: BucketPage<Bucket>, is_first: bool) -> BucketPage<PolicyFinding> {
    let mut found = if is_first { findings(now) } else { Vec::new() };
    found.extend(bucket_findings(now, &page.buckets));
    if page.next.is_none() {
        found.extend(unreadable_records(now));
    }
    page.with(found)
}

/// Accepts all current findings, so that `cluster status` no longer reports them. Returns them.
pub async fn accept(admin: &Admin) -> Result<Vec<PolicyFinding>, AdminError> {
    let mut found = all_pages(|after| check_page(admin, after)).await?;
    let mut fingerprints: Vec<String> = found.iter().map(PolicyFinding::fingerprint).collect();
    fingerprints.dedup();
    admin.change_identities(|now| Ok(Vec::from_iter(records::accept(now, &fingerprints)))).await?;
    found.iter_mut().for_each(|finding| finding.accepted = true);
    Ok(found)
}

/// Reviews a bucket's policy as far as that does not depend on the identities.
fn possible_findings(bucket: &Bucket) -> Vec<PossibleFinding> {
    let Some(text) = bucket.document(Document::Policy) else { return Vec::new() };
    let name = bucket.name.as_str();
    let label = format!("bucket {name}");
    let certain = of_policy(&Identities::default(), label.clone(), text, PolicyKind::Bucket, name);
    let mut found: Vec<_> =
        certain.iter().map(|it| PossibleFinding { fingerprint: it.fingerprint(), arn_with_path: None }).collect();

    let statements = Policy::parse(text, PolicyKind::Bucket, name).map(|policy| policy.statements).unwrap_or_default();
    for (index, statement) in statements.into_iter().enumerate().filter(|(_, it)| !it.with_path.is_empty()) {
        let written = document::statement(&document::from_text(text), index).unwrap_or_default();
        let fingerprint = fingerprint(&label, &written);
        let possible = |arn| PossibleFinding { fingerprint: fingerprint.clone(), arn_with_path: Some(arn) };
        found.extend(statement.with_path.into_iter().map(possible));
    }
    found
}

/// Names the policies of buckets that have findings which are not accepted. It reads only those that have changed.
async fn open_bucket_policies(admin: &Admin, now: &Identities) -> Option<Vec<String>> {
    let accepted = records::accepted(now).unwrap_or_default();
    let mut query = BucketQuery::from(BucketFilter::Having(Document::Policy));
    let derive = |bucket: &Bucket| blocking(|| possible_findings(bucket));
    let mut open = Vec::new();
    loop {
        let router = admin.cluster.router();
        let page = admin.policy_reviews.page(router, &query, &[Document::Policy], derive).await.ok()?;
        for (bucket, possible) in &page.buckets {
            let is_open = |it: &PossibleFinding| {
                !accepted.contains(&it.fingerprint)
                    && it.arn_with_path.as_ref().is_none_or(|arn| real_arn(now, arn).is_some())
            };
            open.extend(possible.iter().any(is_open).then(|| format!("bucket {}", bucket.name)));
        }

        query.after = page.next;
        if query.after.is_none() {
            return Some(open);
        }
    }
}

/// What `cluster status` says while findings are neither fixed nor accepted.
pub async fn reminder(admin: &Admin) -> Option<String> {
    let now = admin.identities().await.ok()?;
    let found = blocking(|| findings(&now));
    let mut open: Vec<String> = found.into_iter().filter(|it| !it.accepted).map(|it| it.policy).collect();
    open.dedup();
    open.extend(open_bucket_policies(admin, &now).await?);

    let count = match open.len() {
        0 => return None,
        1 => "1 stored policy has".to_owned(),
        count => format!("{count} stored policies have"),
    };
    let names: Vec<&str> = open.iter().take(NAMED_IN_STATUS).map(String::as_str).collect();
    let more = if open.len() > names.len() { ", and others" } else { "" };
    Some(format!(
        "run `holdfast policy check`: {count} statements that have no effect or whose meaning has changed ({}{more})",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::IdentityChange;
    use serde_json::json;

    use super::*;

    #[test]
    fn unreadable_records_are_reported_and_unreadable_acceptances_accept_nothing() {
        let damage = |now: &Identities, record: RecordName<'_>| now.change(vec![record.set(Some("{".to_owned()))]);
        let listed = |now: &Identities| Vec::from_iter(unreadable_records(now).into_iter().map(|it| it.accepted));
        let now = damage(&Identities::default(), RecordName::Removed("ann")).unwrap();
        let found = unreadable_records(&now);
        assert_eq!(found[0].policy, "record holdfast,removed,ann");

        let now = now.change(Vec::from_iter(records::accept(&now, &[found[0].fingerprint()]))).unwrap();
        assert_eq!(listed(&now), [true]);
        assert_eq!(listed(&damage(&now, RecordName::Accepted).unwrap()), [false, false]);
    }

    #[test]
    fn a_finding_that_concerns_no_bucket_is_on_one_page_only() {
        let damage = RecordName::Removed("ann").set(Some("{".to_owned()));
        let policy = IdentityChange::Policy("team".to_owned(), Some("{".to_owned()));
        let now = Identities::default().change(vec![damage, policy]).unwrap();
        let listed = |is_first: bool, next: Option<&str>| {
            let page = BucketPage { buckets: Vec::new(), next: next.map(|name| name.parse().unwrap()) };
            Vec::from_iter(page_findings(&now, page, is_first).buckets.into_iter().map(|it| it.policy))
        };

        assert_eq!(listed(true, Some("second")), ["policy team"]);
        assert_eq!(listed(false, Some("third")), [""; 0]);
        assert_eq!(listed(false, None), ["record holdfast,removed,ann"]);
    }

    #[test]
    fn a_denial_that_an_earlier_translation_dropped_is_reported() {
        let read = json!({ "Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::b/*"] });
        let original = json!({ "Statement": [read, { "Effect": "Deny", "Action": ["kms:Decrypt"] }] });
        let translated = |policy: &Value| translate(policy).unwrap().text.unwrap();
        let found = |stored: &str| dropped_denial(String::new(), stored, Some(original.to_string()));
        let earlier = translated(&json!({ "Statement": [read] }));
        assert_eq!(found(&earlier).unwrap().statement["Action"], json!(["kms:Decrypt"]));
        assert_eq!(found(&translated(&original)), None);
        assert_eq!(found(&earlier.replace(":::b/", ":::edited/")), None);
    }
}
