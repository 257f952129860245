//! What a person's own entry in Active Directory says about a group.
//!
//! That server treats an attribute that may not be read as absent, so a group whose `member` is hidden looks empty, and
//! a hidden group drops out of the groups that contain it. The person's entry has permissions of its own.

use holdfast_gateway_iam::ldap::Dn;

use super::directory::{Entry, LdapError};
use super::filter::IN_CHAIN;
use super::lookup::{ANY, Lookup};
use super::person::Person;

/// The SIDs of all of a person's security groups. It always has the primary group, so it is absent only if it is hidden.
const TOKEN_GROUPS: &str = "tokengroups";
const SID: &str = "objectsid";
const GROUP_TYPE: &str = "grouptype";
const SECURITY_GROUP: i64 = 0x8000_0000;

impl Lookup<'_> {
    /// Whether the person's entry lists the group, directly or through others. `None` if it shows no list that could.
    pub async fn lists_group(&self, person: &Person, group: &Dn) -> Result<Option<bool>, LdapError> {
        let chain = format!("(memberOf:{IN_CHAIN}:={})", ldap3::ldap_escape(group.as_str()));
        if self.entry_matches(&person.dn, &chain).await? {
            return Ok(Some(true));
        }
        if let Some(is_listed) = self.token_has(person, group).await? {
            return Ok(Some(is_listed));
        }

        Ok(self.entry_matches(&person.dn, "(memberOf=*)").await?.then_some(false))
    }

    /// `None` if the token is hidden, or the group is not known to be a security group.
    async fn token_has(&self, person: &Person, group: &Dn) -> Result<Option<bool>, LdapError> {
        let group = self.read(group, ANY, vec![SID.to_owned(), GROUP_TYPE.to_owned()]).await?.unwrap_or_default();
        let Some(sid) = security_id(&group) else { return Ok(None) };

        let own = self.read(&person.dn, ANY, vec![TOKEN_GROUPS.to_owned()]).await?.unwrap_or_default();
        Ok(own.attributes.get(TOKEN_GROUPS).filter(|sids| !sids.is_empty()).map(|sids| sids.contains(sid)))
    }
}

fn security_id(group: &Entry) -> Option<&Vec<u8>> {
    let flags: i64 = group.texts(GROUP_TYPE).next()?.parse().ok()?;
    group.attributes.get(SID)?.first().filter(|_| flags & SECURITY_GROUP != 0)
}
