//! The rules of access: policies, ACLs, object ownership and the blocking of public access. Pure. The gateway's `auth`
//! module applies them to requests.

pub mod canned_acl;
pub mod ownership;
pub mod policy;
pub mod public_access;
pub mod records;
pub mod removal;
pub mod root_only;

pub use self::records::ldap;
