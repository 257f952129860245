//! Canned ACLs, and the groups that they grant access to.

use holdfast_gateway_protocol::error::{BadArgument, not_implemented};
use holdfast_wire::acl::{Acl, Grantee, Permission};
use s3s::S3Result;

/// The URI of the group `AllUsers`.
pub const EVERYBODY: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
/// The URI of the group `AuthenticatedUsers`.
pub const AUTHENTICATED: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";

/// The owners that an ACL refers to.
#[derive(Clone, Copy, Debug)]
pub struct AclOwners<'a> {
    /// The owner of the bucket or object that the ACL applies to.
    pub owner: &'a str,
    /// The bucket owner.
    pub bucket: &'a str,
    /// Whether the ACL applies to an object.
    pub object: bool,
}

/// Expands a canned ACL. The `bucket-owner-*` ACLs have no effect on a bucket.
pub fn canned(name: &str, parties: &AclOwners<'_>) -> S3Result<Acl> {
    let own = Acl::private(parties.owner);
    let given = |permission| match parties.object && parties.owner != parties.bucket {
        true => own.clone().and(Grantee::Owner(parties.bucket.to_owned()), permission),
        false => own.clone(),
    };
    Ok(match name {
        "private" => own,
        "public-read" => own.and(Grantee::Everybody, Permission::Read),
        "public-read-write" => own.and(Grantee::Everybody, Permission::Read).and(Grantee::Everybody, Permission::Write),
        "authenticated-read" => own.and(Grantee::Authenticated, Permission::Read),
        "bucket-owner-read" => given(Permission::Read),
        "bucket-owner-full-control" => given(Permission::FullControl),
        "log-delivery-write" | "aws-exec-read" => return Err(not_implemented("Granting access to AWS services")),
        _ => return Err(BadArgument::CannedAcl.into()),
    })
}

/// The names that [`canned`] knows.
pub const CANNED: [&str; 8] = [
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
    "log-delivery-write",
    "aws-exec-read",
];
