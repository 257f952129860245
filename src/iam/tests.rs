mod denials;

use holdfast_gateway::iam::only_reads;
use holdfast_gateway::query_api::QueryForm;
use holdfast_gateway_iam::ldap;
use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordSubject, UserGroup};
use holdfast_wire::site::SiteScope;
use percent_encoding::percent_decode_str;

use super::actions::{ACTIONS, Handler};
use super::{builtin, simulation};
use crate::resource::principal::{self, Principal};
use crate::resource::user::{self, UserSpec};
use crate::resource::{group, policy};

const ALLOW: &str = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
const DENY: &str = r#"{"Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#;
const TRUST: &str = r#"{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":"*"}}"#;
const ARN: &str = "arn:aws:iam::000000000000:policy";

#[derive(Default)]
struct Account(Identities);

impl Account {
    fn call(&mut self, request: &str) -> Result<String, (&'static str, String)> {
        let form = QueryForm::parse(&format!("Action={request}")).unwrap();
        simulation::run(&mut self.0, &form).map_err(|error| (error.code, error.message))
    }

    fn ok(&mut self, request: &str) -> String {
        self.call(request).unwrap_or_else(|error| panic!("{request}: {error:?}"))
    }

    /// Returns the message.
    fn fails(&mut self, request: &str, code: &str) -> String {
        let (found, message) = self.call(request).expect_err(request);
        assert_eq!(found, code, "{request}: {message}");
        message
    }

    fn apply(&mut self, changes: Vec<IdentityChange>) {
        self.0 = self.0.change(changes).unwrap();
    }

    /// The texts of `element` on all pages of one item each.
    fn pages(&mut self, request: &str, element: &str) -> Vec<String> {
        let (mut all, mut marker) = (Vec::new(), String::new());
        loop {
            let page = self.ok(&format!("{request}&MaxItems=1&Marker={marker}"));
            all.extend(texts(&page, element));
            let Some(next) = texts(&page, "Marker").pop() else { return all };
            assert!(next > marker, "{request}");
            marker = next;
        }
    }
}

fn texts(result: &str, element: &str) -> Vec<String> {
    let xml = format!("<Result>{result}</Result>");
    let document = roxmltree::Document::parse(&xml).unwrap();
    let found = document.descendants().filter(|node| node.has_tag_name(element));
    found.map(|node| node.text().unwrap_or_default().to_owned()).collect()
}

fn document(result: &str, element: &str) -> String {
    // Go's decoder takes a plus sign for a space.
    percent_decode_str(&texts(result, element)[0].replace('+', " ")).decode_utf8().unwrap().into_owned()
}

#[test]
fn exactly_the_actions_that_need_only_read_permission_cannot_change_anything() {
    for (name, _, _, handler) in ACTIONS {
        assert_eq!(only_reads(name), matches!(handler, Handler::Read(_)), "{name}");
    }
    assert_eq!(simulation::actions().count(), ACTIONS.len());
}

#[test]
fn unsupported_actions_and_parameters_are_refused_by_name() {
    let mut account = Account::default();
    assert!(account.fails("CreateLoginProfile&UserName=ann", "InvalidAction").contains("CreateLoginProfile"));
    let message = account.fails(&format!("CreateUser&UserName=ann&PermissionsBoundary={ARN}/p"), "ValidationError");
    assert!(message.contains("PermissionsBoundary"), "{message}");
    for request in ["UserName=a/b", "UserName=a,b", "UserName=a&Path=x", "UserName=a&Tags.member.01.Key=k", "Path=/"] {
        account.fails(&format!("CreateUser&{request}"), "ValidationError");
    }
    account.fails("CreateUser&UserName=a&Tags.member.1.Key=k&Tags.member.2.Key=k", "InvalidInput");
    account.fails("CreateUser&UserName=root", "EntityAlreadyExists");
    account.fails("CreatePolicy&PolicyName=p&PolicyDocument={}", "MalformedPolicyDocument");
    assert_eq!(account.0, Identities::default());
    account.ok("CreateUser&UserName=ann&Tags=");
    account.fails("UpdateUser&UserName=ann&NewUserName=bob", "ValidationError");
}

#[test]
fn documents_and_details_are_returned_as_they_were_sent() {
    let mut account = Account::default();
    let sent =
        "{\n \"Statement\": {\"Effect\":\"Allow\",\"Action\":\"s3:*\",\"Resource\":\"arn:aws:s3:::b/%2B%25<é\"}}";
    let tags = "Tags.member.1.Key=team&Tags.member.1.Value=a+b&Tags.member.2.Key=empty&Tags.member.2.Value=";
    account.ok(&format!("CreatePolicy&PolicyName=p&Path=/x/y/&Description=<a>%26%0D&PolicyDocument={sent}&{tags}"));
    let version = account.ok(&format!("GetPolicyVersion&PolicyArn={ARN}/x/y/p&VersionId=v1"));
    assert_eq!(document(&version, "Document"), sent.replace("%2B%25", "+%"));
    let policy = account.ok(&format!("GetPolicy&PolicyArn={ARN}/x/y/p"));
    assert_eq!(texts(&policy, "Description"), ["<a>&\r"]);
    assert_eq!(texts(&policy, "Value"), ["", "a b"]);
    account.fails(&format!("GetPolicy&PolicyArn={ARN}/p"), "NoSuchEntity");
    account.fails(&format!("GetPolicy&PolicyArn={ARN}/holdfast,details,policy,p"), "NoSuchEntity");
    account.ok(&format!("UntagPolicy&PolicyArn={ARN}/x/y/p&TagKeys.member.1=empty"));
    assert_eq!(account.pages(&format!("ListPolicyTags&PolicyArn={ARN}/x/y/p"), "Key"), ["team"]);
}

#[test]
fn only_the_default_version_is_in_effect() {
    let (mut account, arn) = (Account::default(), format!("PolicyArn={ARN}/p"));
    account.ok(&format!("CreatePolicy&PolicyName=p&PolicyDocument={DENY}"));
    account.ok(&format!("CreatePolicyVersion&{arn}&PolicyDocument={ALLOW}"));
    assert_eq!(account.0.policies["p"], DENY);
    account.ok(&format!("SetDefaultPolicyVersion&{arn}&VersionId=v2"));
    assert_eq!(account.0.policies["p"], ALLOW);
    assert_eq!(document(&account.ok(&format!("GetPolicyVersion&{arn}&VersionId=v1")), "Document"), DENY);
    account.fails(&format!("DeletePolicyVersion&{arn}&VersionId=v2"), "DeleteConflict");
    account.fails(&format!("DeletePolicy&{arn}"), "DeleteConflict");
    let create = format!("CreatePolicyVersion&{arn}&SetAsDefault=true&PolicyDocument={DENY}");
    for _ in 3..=5 {
        account.ok(&create);
    }
    account.fails(&create, "LimitExceeded");
    account.ok(&format!("DeletePolicyVersion&{arn}&VersionId=v1"));
    account.ok(&create);
    assert_eq!(account.pages(&format!("ListPolicyVersions&{arn}"), "VersionId"), ["v6", "v5", "v4", "v3", "v2"]);
    account.apply(policy::remove(&account.0, "p"));
    assert!(account.0.policies.is_empty());
}

#[test]
fn lists_have_pages_and_filters() {
    let mut account = Account::default();
    for (name, path) in [("a", "/"), ("b", "/team/"), ("z", "/team/x/")] {
        account.ok(&format!("CreateUser&UserName={name}&Path={path}"));
        account.ok(&format!("CreatePolicy&PolicyName={name}&Path={path}&PolicyDocument={ALLOW}"));
        account.ok(&format!("AttachUserPolicy&UserName={name}&PolicyArn={ARN}/a"));
    }
    account.ok("CreateGroup&GroupName=g");
    account.ok(&format!("AttachGroupPolicy&GroupName=g&PolicyArn={ARN}/a"));
    assert_eq!(account.pages("ListUsers", "UserName"), ["a", "b", "z"]);
    assert_eq!(account.pages("ListUsers&PathPrefix=/team/", "UserName"), ["b", "z"]);
    let all = ["a", "AmazonS3FullAccess", "AmazonS3ReadOnlyAccess", "b", "z"];
    assert_eq!(account.pages("ListPolicies", "PolicyName"), all);
    assert_eq!(account.pages("ListPolicies&Scope=Local", "PolicyName"), ["a", "b", "z"]);
    assert_eq!(account.pages("ListPolicies&OnlyAttached=true", "PolicyName"), ["a"]);
    let holders = format!("ListEntitiesForPolicy&PolicyArn={ARN}/a");
    assert_eq!(account.pages(&holders, "UserName"), ["a", "b", "z"]);
    assert_eq!(account.pages(&holders, "GroupName"), ["g"]);
    for bad in ["MaxItems=0", "MaxItems=1001", "Marker=x"] {
        account.fails(&format!("ListUsers&{bad}"), "ValidationError");
    }
}

#[test]
fn a_built_in_policy_is_stored_while_it_is_attached_and_cannot_be_changed() {
    for (_, text) in builtin::ALL {
        Policy::parse_new(text, PolicyKind::Identity, "").unwrap();
    }
    let (mut account, arn) = (Account::default(), "PolicyArn=arn:aws:iam::aws:policy/AmazonS3FullAccess");
    for name in ["ann", "bob"] {
        account.ok(&format!("CreateUser&UserName={name}"));
        account.ok(&format!("AttachUserPolicy&UserName={name}&{arn}"));
    }
    account.fails(&format!("CreatePolicyVersion&{arn}&PolicyDocument={DENY}"), "UnmodifiableEntity");
    account.fails("AttachUserPolicy&UserName=ann&PolicyArn=arn:aws:iam::aws:policy/IAMFullAccess", "NoSuchEntity");
    for (name, is_stored) in [("ann", true), ("bob", false)] {
        account.ok(&format!("DetachUserPolicy&UserName={name}&{arn}"));
        assert_eq!(account.0.policies.contains_key("aws:AmazonS3FullAccess"), is_stored);
    }
}

#[test]
fn nothing_is_deleted_while_something_depends_on_it() {
    let mut account = Account::default();
    account.ok("CreateUser&UserName=ann");
    account.ok("CreateGroup&GroupName=g");
    account.ok(&format!("CreatePolicy&PolicyName=p&PolicyDocument={ALLOW}"));
    account.ok("AddUserToGroup&GroupName=g&UserName=ann");
    account.ok(&format!("AttachUserPolicy&UserName=ann&PolicyArn={ARN}/p"));
    let deletions = [
        "DeleteUser&UserName=ann".to_owned(),
        "DeleteGroup&GroupName=g".to_owned(),
        format!("DeletePolicy&PolicyArn={ARN}/p"),
    ];
    for deletion in &deletions {
        account.fails(deletion, "DeleteConflict");
    }
    account.ok("RemoveUserFromGroup&GroupName=g&UserName=ann");
    account.ok(&format!("DetachUserPolicy&UserName=ann&PolicyArn={ARN}/p"));
    for deletion in &deletions {
        account.ok(deletion);
        account.fails(deletion, "NoSuchEntity");
    }
    assert_eq!(Vec::from_iter(account.0.policies.keys()), ["holdfast,removed,ann"]);
}

#[test]
fn what_a_claim_or_the_directory_manages_is_protected() {
    let (mut account, claim) = (Account::default(), "obc-0a1b2c3d-0000-4000-8000-000000000000");
    account.fails(&format!("CreateUser&UserName={claim}"), "UnmodifiableEntity");
    account.apply(user::changes(&account.0, claim, &UserSpec::default()).unwrap());
    account.apply(policy::changes(&account.0, claim, &policy::PolicySpec { document: ALLOW.into() }).unwrap());
    let mut declared = ldap::declare_user(&account.0, "ann", &"uid=ann,dc=example".parse().unwrap()).unwrap();
    declared.extend(user::changes(&account.0, "ann", &UserSpec::default()).unwrap());
    account.apply(declared);
    account.apply(ldap::set_group(
        &account.0,
        "staff",
        UserGroup::default(),
        Some(&"cn=staff,dc=example".parse().unwrap()),
    ));
    account.ok("CreateUser&UserName=obc-local");
    for request in [
        format!("PutUserPolicy&UserName={claim}&PolicyName=p&PolicyDocument={ALLOW}"),
        format!("AddUserToGroup&GroupName=staff&UserName={claim}"),
        format!("CreatePolicyVersion&PolicyArn={ARN}/{claim}&PolicyDocument={ALLOW}"),
        format!("AttachUserPolicy&UserName=obc-local&PolicyArn={ARN}/{claim}"),
        format!("DeleteUser&UserName={claim}"),
        "AddUserToGroup&GroupName=staff&UserName=ann".to_owned(),
        "UpdateGroup&GroupName=staff&NewGroupName=other".to_owned(),
        "DeleteGroup&GroupName=staff".to_owned(),
        "DeleteUser&UserName=ann".to_owned(),
        "CreateUser&UserName=holdfast-site".to_owned(),
    ] {
        account.fails(&request, "UnmodifiableEntity");
    }
    account.ok("AddUserToGroup&GroupName=staff&UserName=obc-local");
    account.ok("AttachGroupPolicy&GroupName=staff&PolicyArn=arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess");
    assert!(ldap::group_dn(&account.0, "staff").unwrap().is_some());
}

/// A user, a group and a role named `own`, each with an inline policy.
fn with_inline_policies() -> Account {
    let mut account = Account::default();
    account.ok("CreateUser&UserName=own");
    account.ok("CreateGroup&GroupName=own");
    account.ok(&format!("CreateRole&RoleName=own&AssumeRolePolicyDocument={TRUST}"));
    for kind in ["User", "Group", "Role"] {
        account.ok(&format!("Put{kind}Policy&{kind}Name=own&PolicyName=never&PolicyDocument={DENY}"));
    }
    account
}

#[test]
fn an_inline_policy_is_attached_survives_other_interfaces_and_goes_with_its_owner() {
    let mut account = with_inline_policies();
    let spec = UserSpec { policies: Some([].into()), ..UserSpec::default() };
    assert_eq!(user::changes(&account.0, "own", &spec).unwrap(), []);
    let attached = Vec::from_iter(account.0.users["own"].policies.iter().map(|name| account.0.policies[name].as_str()));
    assert_eq!(attached, [DENY]);
    let view = user::list(&account.0, 0).remove(0);
    assert_eq!((view.policies.len(), view.inline_policies), (0, vec!["never".to_owned()]));
    let stolen = UserSpec { policies: Some(account.0.roles["own"].policies.clone()), ..UserSpec::default() };
    assert!(user::changes(&account.0, "own", &stolen).is_err());

    account.ok("UpdateGroup&GroupName=own&NewGroupName=new");
    assert_eq!(document(&account.ok("GetGroupPolicy&GroupName=new&PolicyName=never"), "PolicyDocument"), DENY);
    account.apply(group::remove(&account.0, "new"));
    for principal in [Principal::User("own"), Principal::Role("own")] {
        account.apply(principal::changes(principal, &account.0, None));
    }
    assert_eq!(Vec::from_iter(account.0.policies.keys()), ["holdfast,removed,own", "holdfast,removed,role/own"]);
}

#[test]
fn an_inline_policy_that_an_older_release_has_detached_is_reported_until_it_is_put_again() {
    let mut account = with_inline_policies();
    let reported = |now: &Identities| Vec::from_iter(policy::review::findings(now).into_iter().map(|it| it.policy));
    account.apply(vec![IdentityChange::Group("own".to_owned(), Some(UserGroup::default()))]);
    assert_eq!(reported(&account.0), ["inline policy never of group own"]);
    account.ok(&format!("PutGroupPolicy&GroupName=own&PolicyName=never&PolicyDocument={DENY}"));
    assert!(reported(&account.0).is_empty());
}

#[test]
fn a_renamed_group_does_not_inherit_the_mapping_that_an_older_release_left_behind() {
    let mut account = with_inline_policies();
    let mapped = group::GroupSpec { ldap: Some("cn=staff,dc=example".to_owned()), ..group::GroupSpec::default() };
    account.apply(group::changes(&account.0, "staff", &mapped).unwrap());
    account.apply(vec![IdentityChange::Group("staff".to_owned(), None)]);
    account.ok("UpdateGroup&GroupName=own&NewGroupName=staff");
    assert!(!ldap::is_mapped_group(&account.0, "staff"));
}

#[test]
fn an_operator_accepts_the_successor_of_a_lost_ldap_group_and_provisioning_does_not() {
    let mut account = Account::default();
    let spec = group::GroupSpec { ldap: Some("cn=staff,dc=example".to_owned()), ..group::GroupSpec::default() };
    account.apply(group::changes(&account.0, "staff", &spec).unwrap());
    let mut lost = ldap::mapping(&account.0, "staff").unwrap().unwrap();
    lost.entry.id = Some("entryuuid=1".to_owned());
    lost.entry.deadline_ms = Some(ldap::MappedEntry::LOST);
    account.apply(ldap::update_mapping(&account.0, "staff", lost, 1));

    assert_eq!(group::changes(&account.0, "staff", &spec).unwrap(), []);
    account.apply(group::set(&account.0, "staff", &spec).unwrap());
    assert_eq!(ldap::mapping(&account.0, "staff").unwrap().unwrap().entry.id, None);
}

#[test]
fn a_pair_of_sites_replicates_records_with_their_owners() {
    let now = with_inline_policies().0;
    assert_eq!(
        RecordSubject::of("holdfast,inline,role,own,never"),
        Some(RecordSubject::Entity(EntityKind::Role, "own"))
    );
    let local = SiteScope { local: ["own".to_owned()].into(), ..SiteScope::default() };
    assert!(local.crossing(&now).is_empty() && local.shared(&now).policies.is_empty());
    assert_eq!(SiteScope::default().shared(&now).policies.len(), now.policies.len());
}
