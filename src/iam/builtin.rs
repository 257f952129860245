//! The policies that AWS manages for S3, such as `arn:aws:iam::aws:policy/AmazonS3FullAccess`. While one is attached,
//! it is stored as an ordinary policy, under a name that the IAM API cannot create.

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};

use super::error::ActionError;

pub const ARN_PREFIX: &str = "arn:aws:iam::aws:policy/";
const NAME_PREFIX: &str = "aws:";

/// The stored names in order, with the documents.
pub const ALL: [(&str, &str); 2] = [
    (
        "aws:AmazonS3FullAccess",
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":"*"}]}"#,
    ),
    (
        "aws:AmazonS3ReadOnlyAccess",
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:Get*","s3:List*"],"Resource":"*"}]}"#,
    ),
];

/// The document of the built-in policy with this stored name.
pub fn document(name: &str) -> Option<&'static str> {
    ALL.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// The name at AWS of the built-in policy with this stored name.
pub fn aws_name(name: &str) -> Option<&str> {
    document(name).and(name.strip_prefix(NAME_PREFIX))
}

/// The stored name for a name at AWS.
pub fn stored_name(at_aws: &str) -> Result<String, ActionError> {
    let name = format!("{NAME_PREFIX}{at_aws}");
    if document(&name).is_some() {
        return Ok(name);
    }
    let known: Vec<_> = ALL.iter().filter_map(|(name, _)| aws_name(name)).collect();
    Err(ActionError::NotBuiltIn(format!("{ARN_PREFIX}{at_aws}"), known.join(" and ")))
}

/// The change that must accompany the attachment of a policy, if it is built in.
pub fn before_attaching(now: &Identities, name: &str) -> Result<Option<IdentityChange>, ActionError> {
    match (document(name), now.named_policy(name)) {
        (Some(text), None) => Ok(Some(IdentityChange::Policy(name.to_owned(), Some(text.to_owned())))),
        (Some(text), Some(stored)) if stored != text => {
            let why = "an operator has stored another document under that name";
            Err(ActionError::Unmodifiable { kind: EntityKind::Policy, name: name.to_owned(), why })
        }
        _ => Ok(None),
    }
}

/// The change that removes a built-in policy when it is detached from its only holder.
pub fn after_detaching(now: &Identities, name: &str) -> Option<IdentityChange> {
    let is_ours = now.named_policy(name)? == document(name)?;
    (is_ours && now.holders_of(name).nth(1).is_none()).then(|| IdentityChange::Policy(name.to_owned(), None))
}
