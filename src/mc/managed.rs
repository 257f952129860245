//! The user and the policies that reproduce MinIO's rules in Holdfast. `mc` can neither see nor change them.

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, User};

use crate::admin::AdminError;
/// The user who has the service accounts of the root key, and that user's policy, as in `provision --from-minio`.
pub use crate::resource::provision::minio::ROOT;
use crate::resource::provision::minio::whole_policy;
/// The policy of every user and mapped group that `mc` creates.
pub use crate::resource::provision::minio::{NO_OWNER_ACCESS, no_owner_access};

#[derive(Debug, thiserror::Error)]
enum ManagedError {
    #[error("the name {0:?} is reserved")]
    Reserved(String),
    #[error("Holdfast needs the name {1:?} for this command, but another {kind} has it", kind = .0.as_str())]
    Taken(EntityKind, &'static str),
}

pub fn is_managed(name: &str) -> bool {
    [ROOT, NO_OWNER_ACCESS].contains(&name)
}

/// Rejects the name of a managed user or policy.
pub fn check_name(name: &str) -> Result<(), AdminError> {
    if is_managed(name) { Err(AdminError::conflict(ManagedError::Reserved(name.to_owned()))) } else { Ok(()) }
}

/// The change that creates [`NO_OWNER_ACCESS`], unless it exists.
pub fn create_no_owner_access(now: &Identities) -> Result<Vec<IdentityChange>, AdminError> {
    create_policy(now, NO_OWNER_ACCESS, no_owner_access())
}

/// The changes that create the user [`ROOT`], unless it exists.
pub fn create_root(now: &Identities) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = create_policy(now, ROOT, whole_policy("Allow"))?;
    match now.users.get(ROOT) {
        Some(user) if user.policies.contains(ROOT) => {}
        Some(_) => return Err(AdminError::conflict(ManagedError::Taken(EntityKind::User, ROOT))),
        None => {
            let user = User { enabled: true, policies: [ROOT.to_owned()].into() };
            changes.push(IdentityChange::User(ROOT.to_owned(), Some(user)));
        }
    }
    Ok(changes)
}

fn create_policy(now: &Identities, name: &'static str, text: String) -> Result<Vec<IdentityChange>, AdminError> {
    match now.named_policy(name) {
        None => Ok(vec![IdentityChange::Policy(name.to_owned(), Some(text))]),
        Some(stored) if stored == text => Ok(Vec::new()),
        Some(_) => Err(AdminError::conflict(ManagedError::Taken(EntityKind::Policy, name))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operators_user_or_policy_of_the_same_name_is_never_used() {
        let none = Identities::default();
        let made = none.change(create_root(&none).unwrap()).unwrap();
        assert_eq!(create_root(&made).unwrap(), []);
        let user = IdentityChange::User(ROOT.to_owned(), Some(User { enabled: true, policies: [].into() }));
        assert!(create_root(&none.change(vec![user]).unwrap()).is_err());
        let policy = IdentityChange::Policy(NO_OWNER_ACCESS.to_owned(), Some(whole_policy("Allow")));
        assert!(create_no_owner_access(&none.change(vec![policy]).unwrap()).is_err());
    }
}
