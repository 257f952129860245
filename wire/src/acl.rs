//! Access control lists (ACLs), stored with a bucket and with each object version. The owner always has control,
//! whatever the ACL says. Grants apply only if the bucket's Object Ownership setting enables ACLs.

use serde::{Deserialize, Serialize};

/// A permission that an ACL can grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Permission {
    /// All other permissions.
    FullControl,
    /// Listing a bucket, reading an object.
    Read,
    /// Writing to a bucket. It has no effect on an object.
    Write,
    /// Reading the ACL.
    ReadAcp,
    /// Writing the ACL.
    WriteAcp,
}

/// The recipient of a grant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    /// The `AllUsers` group, which includes anonymous callers.
    Everybody,
    /// The `AuthenticatedUsers` group: every caller with a valid signature.
    Authenticated,
    /// A canonical owner ID: a user, or `role/NAME`.
    Owner(String),
}

/// One entry of an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    pub grantee: Grantee,
    pub permission: Permission,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl(pub Vec<Grant>);

impl Acl {
    /// S3's limit on the number of grants in one ACL.
    pub const GRANTS_MAX: usize = 100;

    /// The default ACL, which grants full control to the owner and nothing else.
    pub fn private(owner: &str) -> Self {
        Self::default().and(Grantee::Owner(owner.to_owned()), Permission::FullControl)
    }

    /// Adds a grant.
    #[must_use]
    pub fn and(mut self, grantee: Grantee, permission: Permission) -> Self {
        self.0.push(Grant { grantee, permission });
        self
    }

    /// Whether it grants anything to `AllUsers` or `AuthenticatedUsers`.
    pub fn is_public(&self) -> bool {
        self.0.iter().any(|grant| !matches!(grant.grantee, Grantee::Owner(_)))
    }

    /// Whether it grants `permission` to `caller` (`None` is anonymous). Grants to groups count only if `public` is
    /// set.
    pub fn grants(&self, caller: Option<&str>, permission: Permission, public: bool) -> bool {
        self.0.iter().any(|grant| {
            let meant = match &grant.grantee {
                Grantee::Everybody => public,
                Grantee::Authenticated => public && caller.is_some(),
                Grantee::Owner(name) => caller == Some(name.as_str()),
            };
            meant && (grant.permission == permission || grant.permission == Permission::FullControl)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_grants_what_it_says_to_whom_it_says() {
        let list = Acl::private("ann")
            .and(Grantee::Owner("bob".into()), Permission::Read)
            .and(Grantee::Authenticated, Permission::ReadAcp)
            .and(Grantee::Everybody, Permission::Write);
        for (caller, granted) in [
            (Some("ann"), [true, true, true, true, true]),
            (Some("bob"), [false, true, true, true, false]),
            (Some("eve"), [false, false, true, true, false]),
            (None, [false, false, true, false, false]),
        ] {
            use Permission::{FullControl, Read, ReadAcp, Write, WriteAcp};
            let asked = [FullControl, Read, Write, ReadAcp, WriteAcp];
            assert_eq!(asked.map(|permission| list.grants(caller, permission, true)), granted, "{caller:?}");
        }
        assert!(
            !list.grants(Some("eve"), Permission::Write, false),
            "groups are nobody where public lists are ignored"
        );
        assert!(list.grants(Some("bob"), Permission::Read, false), "those who are named stay");
        assert!(list.is_public() && !Acl::private("ann").is_public() && !Acl::default().is_public());
    }
}
