//! Converts ACLs between requests and stored records: canned ACLs, grant headers and XML documents.

use holdfast_gateway_iam::canned_acl::{AUTHENTICATED, AclOwners, CANNED, EVERYBODY, canned};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::document_limits::ACL_GRANTS;
use holdfast_gateway_protocol::error::{BadArgument, custom, not_implemented, of_route};
use holdfast_wire::acl::{Acl, Grant, Grantee, Permission};
use holdfast_wire::bucket::Bucket;
use http::StatusCode;
use s3s::dto::{self, AccessControlPolicy, Type};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::S3Service;
use crate::call::ANONYMOUS;

const LOG_DELIVERY: &str = "http://acs.amazonaws.com/groups/s3/LogDelivery";

/// The ways in which a request can specify an ACL.
#[derive(Clone, Copy, Debug, Default)]
pub struct AclRequest<'a> {
    /// The `x-amz-acl` header.
    pub canned: Option<&'a str>,
    /// The `x-amz-grant-*` headers, in the order of [`GRANTED`].
    pub headers: [Option<&'a str>; 5],
    /// The ACL in the request body.
    pub policy: Option<&'a AccessControlPolicy>,
}

/// What the fields of `AclRequest::headers` grant.
const GRANTED: [Permission; 5] =
    [Permission::FullControl, Permission::Read, Permission::ReadAcp, Permission::Write, Permission::WriteAcp];

/// Extracts an [`AclRequest`] from the input of a bucket or object operation.
macro_rules! acl_request {
    (bucket $input:expr) => {
        $crate::s3::grants::acl_request!(@ $input, $input.grant_write.as_deref(), None)
    };
    (object $input:expr) => {
        $crate::s3::grants::acl_request!(@ $input, None, None)
    };
    (bucket $input:expr, $policy:expr) => {
        $crate::s3::grants::acl_request!(@ $input, $input.grant_write.as_deref(), $policy)
    };
    (@ $input:expr, $write:expr, $policy:expr) => {
        $crate::s3::grants::AclRequest {
            canned: $input.acl.as_ref().map(|canned| canned.as_str()),
            headers: [
                $input.grant_full_control.as_deref(),
                $input.grant_read.as_deref(),
                $input.grant_read_acp.as_deref(),
                $write,
                $input.grant_write_acp.as_deref(),
            ],
            policy: $policy,
        }
    };
}
pub(super) use acl_request;

impl AclRequest<'_> {
    fn grants(&self) -> bool {
        self.headers.iter().any(Option::is_some)
    }

    /// Checks a request to a bucket with ACLs disabled, which may only grant full control to the owner.
    pub fn changes_nothing(&self, owner: &str) -> S3Result<()> {
        let of_owner = |grant: &dto::Grant| {
            let to_owner = grant.grantee.as_ref().is_some_and(|grantee| grantee.id.as_deref() == Some(owner));
            to_owner && grant.permission.as_ref().is_some_and(|what| what.as_str() == dto::Permission::FULL_CONTROL)
        };
        let policy = self.policy.and_then(|policy| policy.grants.as_deref()).unwrap_or_default();
        if self.canned.is_some_and(|name| !CANNED.contains(&name)) {
            return Err(BadArgument::CannedAcl.into());
        }
        let canned = matches!(self.canned, None | Some("private" | "bucket-owner-full-control"));
        match canned && !self.grants() && policy.iter().all(of_owner) {
            true => Ok(()),
            false => Err(s3_error!(AccessControlListNotSupported, "The bucket does not allow ACLs")),
        }
    }

    /// Returns the requested ACL; `None` if the request does not specify one.
    pub fn list(&self, parties: &AclOwners<'_>) -> S3Result<Option<Acl>> {
        match (self.canned, self.grants(), self.policy) {
            (None, false, None) => Ok(None),
            (Some(name), false, None) => canned(name, parties).map(Some),
            (None, true, None) => self.of_headers().map(Some),
            (None, false, Some(policy)) => of_document(policy, parties.owner).map(Some),
            (Some(_), true, None) => {
                Err(s3_error!(InvalidRequest, "Specifying both Canned ACLs and Header Grants is not allowed"))
            }
            (_, _, Some(_)) => Err(s3_error!(UnexpectedContent, "This request does not support content")),
        }
    }

    fn of_headers(&self) -> S3Result<Acl> {
        let mut list = Acl::default();
        for (permission, text) in GRANTED.into_iter().zip(self.headers) {
            for one in text.unwrap_or_default().split(',').map(str::trim).filter(|one| !one.is_empty()) {
                let bad = || s3_error!(InvalidArgument, "Argument format not recognized");
                let (kind, value) = one.split_once('=').ok_or_else(bad)?;
                let value = value.trim().trim_matches('"');
                list = list.and(grantee(kind.trim(), value).unwrap_or_else(|| Err(bad()))?, permission);
            }
        }
        bounded(list)
    }
}

/// Parses a grantee; `None` if `kind` is not a known grantee type.
fn grantee(kind: &str, value: &str) -> Option<S3Result<Grantee>> {
    Some(match kind.to_ascii_lowercase().as_str() {
        "id" if value.is_empty() => Err(invalid_id()),
        "id" => Ok(Grantee::Owner(value.to_owned())),
        "uri" => match value {
            EVERYBODY => Ok(Grantee::Everybody),
            AUTHENTICATED => Ok(Grantee::Authenticated),
            LOG_DELIVERY => Err(not_implemented("Granting access to AWS services")),
            _ => Err(s3_error!(InvalidArgument, "Invalid group uri")),
        },
        // Holdfast users have no email addresses.
        "emailaddress" => Err(custom(
            "UnresolvableGrantByEmailAddress",
            StatusCode::BAD_REQUEST,
            "The e-mail address you provided does not match any account on record.",
        )),
        _ => return None,
    })
}

fn invalid_id() -> S3Error {
    s3_error!(InvalidArgument, "Invalid id")
}

fn malformed() -> S3Error {
    custom(
        "MalformedACLError",
        StatusCode::BAD_REQUEST,
        "The XML you provided was not well-formed or did not validate against our published schema",
    )
}

fn of_document(policy: &AccessControlPolicy, owner: &str) -> S3Result<Acl> {
    // An ACL cannot transfer ownership.
    match policy.owner.as_ref().map(|owner| owner.id.as_deref()) {
        Some(Some(id)) if id != owner => return Err(s3_error!(AccessDenied)),
        Some(Some(_)) => {}
        Some(None) | None => return Err(malformed()),
    }
    let mut list = Acl::default();
    for grant in policy.grants.iter().flatten() {
        let (Some(to), Some(what)) = (&grant.grantee, &grant.permission) else { return Err(malformed()) };
        let (kind, value) = match to.type_.as_str() {
            Type::CANONICAL_USER => ("id", &to.id),
            Type::GROUP => ("uri", &to.uri),
            Type::AMAZON_CUSTOMER_BY_EMAIL => ("emailaddress", &to.email_address),
            _ => return Err(malformed()),
        };
        let found = grantee(kind, value.as_deref().unwrap_or_default()).unwrap_or_else(|| Err(malformed()));
        list = list.and(found?, permission(what.as_str()).ok_or_else(malformed)?);
    }
    bounded(list)
}

fn bounded(list: Acl) -> S3Result<Acl> {
    if list.0.len() <= ACL_GRANTS {
        return Ok(list);
    }
    let message = format!("{}: an ACL can have at most {ACL_GRANTS} grants", holdfast_gateway_protocol::xml::MALFORMED);
    Err(custom("MalformedACLError", StatusCode::BAD_REQUEST, message))
}

fn permission(name: &str) -> Option<Permission> {
    GRANTED.into_iter().find(|known| named(*known) == name)
}

fn named(permission: Permission) -> &'static str {
    match permission {
        Permission::FullControl => dto::Permission::FULL_CONTROL,
        Permission::Read => dto::Permission::READ,
        Permission::Write => dto::Permission::WRITE,
        Permission::ReadAcp => dto::Permission::READ_ACP,
        Permission::WriteAcp => dto::Permission::WRITE_ACP,
    }
}

/// Converts an ACL to grants in S3's order: groups first, then individual grantees.
pub fn shown(list: &Acl) -> Vec<dto::Grant> {
    let of = |grant: &Grant| {
        let group = |uri: &str| dto::Grantee {
            id: None,
            display_name: None,
            email_address: None,
            type_: Type::from_static(Type::GROUP),
            uri: Some(uri.to_owned()),
        };
        let grantee = match &grant.grantee {
            Grantee::Everybody => group(EVERYBODY),
            Grantee::Authenticated => group(AUTHENTICATED),
            Grantee::Owner(name) => dto::Grantee {
                id: Some(name.clone()),
                display_name: Some(name.clone()),
                type_: Type::from_static(Type::CANONICAL_USER),
                uri: None,
                email_address: None,
            },
        };
        let permission = dto::Permission::from_static(named(grant.permission));
        dto::Grant { grantee: Some(grantee), permission: Some(permission) }
    };
    let (named, groups): (Vec<&Grant>, Vec<&Grant>) =
        list.0.iter().partition(|grant| matches!(grant.grantee, Grantee::Owner(_)));
    groups.into_iter().chain(named).map(of).collect()
}

/// Rejects a public ACL if the bucket's public access block forbids it.
pub fn allowed(bucket: &Bucket, list: &Acl) -> S3Result<()> {
    match list.is_public() && PublicAccess::of(bucket).block_public_acls {
        true => Err(s3_error!(
            AccessDenied,
            "Access Denied because public ACLs are blocked by the BlockPublicAcls block public access setting."
        )),
        false => Ok(()),
    }
}

impl S3Service {
    /// Checks the ACL of a request to a bucket with ACLs disabled. Under MinIO's defaults, a canned ACL is ignored.
    pub(super) fn check_disabled_acl(&self, request: &AclRequest<'_>, owner: &str) -> S3Result<()> {
        let ignored = |name: &&str| self.config.minio.is_some() && CANNED.contains(name);
        AclRequest { canned: request.canned.filter(|name| !ignored(name)), ..*request }.changes_nothing(owner)
    }

    /// The same for a request whose only purpose is the ACL, which must not succeed without granting anything.
    pub(super) fn check_disabled_acl_change(&self, request: &AclRequest<'_>, owner: &str) -> S3Result<()> {
        request.changes_nothing(owner).map_err(|error| match error.code() {
            S3ErrorCode::AccessControlListNotSupported if self.config.minio.is_some() => s3_error!(
                NotImplemented,
                "ACLs other than private are not implemented. Use a bucket policy, for example with `mc anonymous set`."
            ),
            _ => error,
        })
    }

    /// Fails unless each id in the list is the canonical id of a user or role that exists.
    pub(super) async fn resolve(&self, list: Acl, parties: &AclOwners<'_>) -> S3Result<Acl> {
        let known = [parties.owner, parties.bucket, ANONYMOUS, &self.config.root_access_key];
        let named = list.0.iter().filter_map(|grant| match &grant.grantee {
            Grantee::Owner(named) if !known.contains(&named.as_str()) => Some(named),
            _ => None,
        });
        let named: Vec<&String> = named.collect();
        if named.is_empty() {
            return Ok(list);
        }
        let identities = self.router.current_identities().await.map_err(of_route)?;
        for named in named {
            let name = named.split(';').next().unwrap_or_default();
            let exists = match name.strip_prefix("role/") {
                Some(role) => identities.roles.contains_key(role),
                None => identities.users.contains_key(name),
            };
            match records::owner_id(&identities, name) {
                _ if !exists => return Err(invalid_id()),
                Err(_) => return Err(invalid_id()),
                Ok(id) if id == *named => {}
                // Translating it would hand a removed user's grants to the new one when a tool writes an ACL back.
                Ok(id) => {
                    return Err(s3_error!(
                        InvalidArgument,
                        "Invalid id: {named} was removed; {name} now has the id {id}"
                    ));
                }
            }
        }
        Ok(list)
    }

    /// Returns the owner and the ACL of an object that `requester` writes.
    pub(super) async fn new_owner(
        &self,
        bucket: &Bucket,
        requester: Option<&str>,
        said: &AclRequest<'_>,
    ) -> S3Result<(String, Option<Acl>)> {
        let ownership = Ownership::of(bucket);
        if !ownership.lists_count() {
            self.check_disabled_acl(said, &bucket.owner)?;
            return Ok((bucket.owner.clone(), None));
        }
        let given = ownership == Ownership::Preferred && said.canned == Some("bucket-owner-full-control");
        let owner = if given { &bucket.owner } else { requester.unwrap_or(ANONYMOUS) };
        let parties = AclOwners { owner, bucket: &bucket.owner, object: true };
        let Some(list) = said.list(&parties)? else { return Ok((owner.to_owned(), None)) };
        allowed(bucket, &list)?;
        let list = Box::pin(self.resolve(list, &parties)).await?;
        Ok((owner.to_owned(), Some(list).filter(|list| *list != Acl::private(owner))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: AclOwners<'_> = AclOwners { owner: "bob", bucket: "ann", object: true };

    fn code(result: S3Result<Option<Acl>>) -> String {
        result.unwrap_err().code().as_str().to_owned()
    }

    #[test]
    fn canned_lists_are_those_of_s3() {
        let list = |name| canned(name, &OURS).unwrap();
        let own = || Acl::private("bob");
        assert_eq!(list("private"), own());
        assert_eq!(list("authenticated-read"), own().and(Grantee::Authenticated, Permission::Read));
        assert_eq!(list("bucket-owner-read"), own().and(Grantee::Owner("ann".into()), Permission::Read));
        assert_eq!(canned("bucket-owner-read", &AclOwners { object: false, ..OURS }).unwrap(), own());
        assert!(list("public-read-write").grants(None, Permission::Write, true));
        assert_eq!(code(canned("public", &OURS).map(Some)), "InvalidArgument");
        assert_eq!(code(canned("log-delivery-write", &OURS).map(Some)), "NotImplemented");
        for name in CANNED {
            let known =
                canned(name, &OURS).map_or_else(|error| error.code() != &S3ErrorCode::InvalidArgument, |_| true);
            assert!(known, "{name}");
        }
    }

    #[test]
    fn headers_name_ids_and_groups() {
        let said =
            |read| AclRequest { headers: [None, Some(read), None, None, None], ..Default::default() }.list(&OURS);
        let both = format!("id=carl, uri=\"{EVERYBODY}\"");
        let expected = Acl::default()
            .and(Grantee::Owner("carl".into()), Permission::Read)
            .and(Grantee::Everybody, Permission::Read);
        assert_eq!(said(both.as_str()).unwrap(), Some(expected));
        assert_eq!(code(said("emailAddress=\"a@b\"")), "UnresolvableGrantByEmailAddress");
        for bad in ["carl", "name=carl", "uri=http://x", "id="] {
            assert_eq!(code(said(bad)), "InvalidArgument", "{bad}");
        }
        let both =
            AclRequest { canned: Some("private"), headers: [Some("id=a"), None, None, None, None], policy: None };
        assert_eq!(code(both.list(&OURS)), "InvalidRequest");
        assert_eq!(AclRequest::default().list(&OURS).unwrap(), None);
    }

    #[test]
    fn documents_come_back_as_they_were_and_give_nothing_away() {
        let list = Acl::private("bob").and(Grantee::Everybody, Permission::ReadAcp);
        let owner = |id: &str| Some(dto::Owner { id: Some(id.to_owned()), display_name: None });
        let policy = |id| AccessControlPolicy { grants: Some(shown(&list)), owner: owner(id) };
        let said = |policy: &AccessControlPolicy| AclRequest { policy: Some(policy), ..Default::default() }.list(&OURS);
        let back = said(&policy("bob")).unwrap().unwrap();
        assert_eq!(shown(&back), shown(&list));
        assert_eq!(code(said(&policy("eve"))), "AccessDenied");
        assert_eq!(code(said(&AccessControlPolicy { owner: None, ..policy("bob") })), "MalformedACLError");
    }

    #[test]
    fn where_lists_count_for_nothing_only_what_changes_nothing_is_accepted() {
        let policy = |id| AccessControlPolicy { grants: Some(shown(&Acl::private(id))), owner: None };
        let (mine, yours) = (policy("me"), policy("you"));
        let said = |canned, policy| AclRequest { canned, policy, ..Default::default() }.changes_nothing("me");
        assert!(said(None, None).is_ok() && said(Some("private"), None).is_ok() && said(None, Some(&mine)).is_ok());
        assert!(said(Some("bucket-owner-full-control"), None).is_ok());
        assert_eq!(code(said(None, Some(&yours)).map(|()| None)), "AccessControlListNotSupported");
        for (name, expected) in [
            ("bucket-owner-read", "AccessControlListNotSupported"),
            ("public-read", "AccessControlListNotSupported"),
            ("log-delivery-write", "AccessControlListNotSupported"),
            ("nonsense", "InvalidArgument"),
        ] {
            assert_eq!(code(said(Some(name), None).map(|()| None)), expected, "{name}");
        }
        let granting = AclRequest { headers: [None, Some("id=me"), None, None, None], ..Default::default() };
        assert!(granting.changes_nothing("me").is_err());
    }
}
