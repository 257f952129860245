//! The table of supported actions. Any other action or parameter is refused, because ignoring a parameter such as
//! `PermissionsBoundary` would grant more than the caller intends.

use holdfast_gateway::query_api::QueryForm;
use holdfast_wire::identity::EntityKind::{self, Group, Policy, Role, User};
use holdfast_wire::identity::Identities;

use self::Handler::{Change, ChangeKey, Read, RemovePrincipal};
use super::error::ActionError;
use super::request::Request;
use super::response::{Changed, Xml};
use super::{absent, attachments, entities, groups, inline, keys, policies, roles, tags, versions};
use crate::admin::Admin;

#[derive(Clone, Copy)]
pub enum Handler {
    Read(fn(&Request<'_>, &Identities) -> Result<Xml, ActionError>),
    Change(fn(&Request<'_>, &Identities) -> Result<Changed, ActionError>),
    /// A change that needs the cluster secret.
    ChangeKey(fn(&Request<'_>, &Admin, &Identities) -> Result<Changed, ActionError>),
    /// The deletion of a user or role, which changes bucket policies too.
    RemovePrincipal,
}

/// The name of each action, the kind of entity that it is about, its parameters and its handler. Every `List…` action
/// also takes `Marker` and `MaxItems`.
#[rustfmt::skip]
pub const ACTIONS: &[(&str, EntityKind, &str, Handler)] = &[
    ("CreateUser", User, "UserName Path Tags", Change(entities::create_user)),
    ("GetUser", User, "UserName", Read(entities::get_user)),
    ("ListUsers", User, "PathPrefix", Read(entities::list)),
    ("UpdateUser", User, "UserName NewUserName NewPath", Change(entities::update_user)),
    ("DeleteUser", User, "UserName", RemovePrincipal),
    ("CreateAccessKey", User, "UserName", ChangeKey(keys::create)),
    ("ListAccessKeys", User, "UserName", Read(keys::list)),
    ("GetAccessKeyLastUsed", User, "AccessKeyId", Read(keys::last_used)),
    ("UpdateAccessKey", User, "UserName AccessKeyId Status", ChangeKey(keys::update)),
    ("DeleteAccessKey", User, "UserName AccessKeyId", Change(keys::delete)),
    ("CreateGroup", Group, "GroupName Path", Change(groups::create)),
    ("GetGroup", Group, "GroupName Marker MaxItems", Read(groups::get)),
    ("ListGroups", Group, "PathPrefix", Read(entities::list)),
    ("UpdateGroup", Group, "GroupName NewGroupName NewPath", Change(groups::update)),
    ("DeleteGroup", Group, "GroupName", Change(groups::delete)),
    ("AddUserToGroup", Group, "GroupName UserName", Change(groups::add_user)),
    ("RemoveUserFromGroup", Group, "GroupName UserName", Change(groups::remove_user)),
    ("ListGroupsForUser", User, "UserName", Read(groups::of_user)),
    ("CreateRole", Role, "RoleName Path AssumeRolePolicyDocument Description MaxSessionDuration Tags",
        Change(roles::create)),
    ("GetRole", Role, "RoleName", Read(entities::get)),
    ("ListRoles", Role, "PathPrefix", Read(entities::list)),
    ("UpdateRole", Role, "RoleName Description MaxSessionDuration", Change(roles::update)),
    ("UpdateRoleDescription", Role, "RoleName Description", Change(roles::update_description)),
    ("UpdateAssumeRolePolicy", Role, "RoleName PolicyDocument", Change(roles::update_trust)),
    ("DeleteRole", Role, "RoleName", RemovePrincipal),
    ("CreatePolicy", Policy, "PolicyName Path PolicyDocument Description Tags", Change(policies::create)),
    ("GetPolicy", Policy, "PolicyArn", Read(entities::get)),
    ("ListPolicies", Policy, "Scope OnlyAttached PathPrefix PolicyUsageFilter", Read(policies::list)),
    ("DeletePolicy", Policy, "PolicyArn", Change(policies::delete)),
    ("CreatePolicyVersion", Policy, "PolicyArn PolicyDocument SetAsDefault", Change(versions::create)),
    ("GetPolicyVersion", Policy, "PolicyArn VersionId", Read(versions::get)),
    ("ListPolicyVersions", Policy, "PolicyArn", Read(versions::list)),
    ("SetDefaultPolicyVersion", Policy, "PolicyArn VersionId", Change(versions::set_default)),
    ("DeletePolicyVersion", Policy, "PolicyArn VersionId", Change(versions::delete)),
    ("ListEntitiesForPolicy", Policy, "PolicyArn EntityFilter PathPrefix PolicyUsageFilter",
        Read(attachments::holders)),
    ("AttachUserPolicy", User, "UserName PolicyArn", Change(attachments::attach)),
    ("DetachUserPolicy", User, "UserName PolicyArn", Change(attachments::detach)),
    ("ListAttachedUserPolicies", User, "UserName PathPrefix", Read(attachments::list)),
    ("AttachGroupPolicy", Group, "GroupName PolicyArn", Change(attachments::attach)),
    ("DetachGroupPolicy", Group, "GroupName PolicyArn", Change(attachments::detach)),
    ("ListAttachedGroupPolicies", Group, "GroupName PathPrefix", Read(attachments::list)),
    ("AttachRolePolicy", Role, "RoleName PolicyArn", Change(attachments::attach)),
    ("DetachRolePolicy", Role, "RoleName PolicyArn", Change(attachments::detach)),
    ("ListAttachedRolePolicies", Role, "RoleName PathPrefix", Read(attachments::list)),
    ("PutUserPolicy", User, "UserName PolicyName PolicyDocument", Change(inline::put)),
    ("GetUserPolicy", User, "UserName PolicyName", Read(inline::get)),
    ("ListUserPolicies", User, "UserName", Read(inline::list)),
    ("DeleteUserPolicy", User, "UserName PolicyName", Change(inline::delete)),
    ("PutGroupPolicy", Group, "GroupName PolicyName PolicyDocument", Change(inline::put)),
    ("GetGroupPolicy", Group, "GroupName PolicyName", Read(inline::get)),
    ("ListGroupPolicies", Group, "GroupName", Read(inline::list)),
    ("DeleteGroupPolicy", Group, "GroupName PolicyName", Change(inline::delete)),
    ("PutRolePolicy", Role, "RoleName PolicyName PolicyDocument", Change(inline::put)),
    ("GetRolePolicy", Role, "RoleName PolicyName", Read(inline::get)),
    ("ListRolePolicies", Role, "RoleName", Read(inline::list)),
    ("DeleteRolePolicy", Role, "RoleName PolicyName", Change(inline::delete)),
    ("TagUser", User, "UserName Tags", Change(tags::add)),
    ("UntagUser", User, "UserName TagKeys", Change(tags::remove)),
    ("ListUserTags", User, "UserName", Read(tags::list)),
    ("TagRole", Role, "RoleName Tags", Change(tags::add)),
    ("UntagRole", Role, "RoleName TagKeys", Change(tags::remove)),
    ("ListRoleTags", Role, "RoleName", Read(tags::list)),
    ("TagPolicy", Policy, "PolicyArn Tags", Change(tags::add)),
    ("UntagPolicy", Policy, "PolicyArn TagKeys", Change(tags::remove)),
    ("ListPolicyTags", Policy, "PolicyArn", Read(tags::list)),
    ("ListMFADevices", User, "UserName", Read(|request, now| absent::list(request, now, "MFADevices"))),
    ("ListVirtualMFADevices", User, "AssignmentStatus",
        Read(|request, now| absent::list(request, now, "VirtualMFADevices"))),
    ("ListSSHPublicKeys", User, "UserName", Read(|request, now| absent::list(request, now, "SSHPublicKeys"))),
    ("ListSigningCertificates", User, "UserName", Read(|request, now| absent::list(request, now, "Certificates"))),
    ("ListServiceSpecificCredentials", User, "UserName ServiceName AllUsers",
        Read(|request, now| absent::list(request, now, "ServiceSpecificCredentials"))),
    ("ListInstanceProfiles", Role, "PathPrefix", Read(|request, now| absent::list(request, now, "InstanceProfiles"))),
    ("ListInstanceProfilesForRole", Role, "RoleName",
        Read(|request, now| absent::list(request, now, "InstanceProfiles"))),
    ("ListAccountAliases", User, "", Read(|request, now| absent::list(request, now, "AccountAliases"))),
    ("GetLoginProfile", User, "UserName", Read(absent::get_login_profile)),
    ("DeleteLoginProfile", User, "UserName", Change(absent::delete_login_profile)),
    ("ListOpenIDConnectProviders", User, "", Read(absent::list_providers)),
];

/// Looks up an action, and checks that it takes all parameters of the request.
pub fn find(action: &str, form: &QueryForm) -> Result<(EntityKind, Handler), ActionError> {
    let row = ACTIONS.iter().find(|(name, ..)| *name == action);
    let &(_, kind, parameters, handler) = row.ok_or_else(|| ActionError::Action(action.to_owned()))?;
    let is_known = |parameter: &str| {
        let list = parameter.split_once('.').map(|(list, _)| list).filter(|list| matches!(*list, "Tags" | "TagKeys"));
        matches!(parameter, "Action" | "Version")
            || (action.starts_with("List") && matches!(parameter, "Marker" | "MaxItems"))
            || parameters.split_whitespace().any(|known| known == list.unwrap_or(parameter))
    };
    match form.0.keys().find(|parameter| !is_known(parameter)) {
        Some(parameter) => Err(ActionError::Parameter { action: action.to_owned(), parameter: parameter.clone() }),
        None => Ok((kind, handler)),
    }
}
