//! A user, group, role or managed policy as IAM shows it.

use holdfast_gateway_iam::policy::principal::{ACCOUNT, entity_arn};
use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::details::{Details, PolicyVersions};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use holdfast_wire::site::SITE_USER;

use super::builtin;
use super::error::ActionError;
use super::request::{Request, noun};
use super::response::Xml;
use crate::admin::AdminError;
use crate::claims::is_claim_user;

pub struct Entity {
    pub kind: EntityKind,
    /// The name under which it is stored.
    pub name: String,
    pub details: Details,
}

impl Entity {
    /// An entity that is known to exist. If its details are unreadable, it shows the defaults and cannot be
    /// [stored](Self::store), but its permissions can still be revoked.
    pub fn of(now: &Identities, kind: EntityKind, name: &str) -> Self {
        Self { kind, name: name.to_owned(), details: Details::of(now, kind, name).unwrap_or_default() }
    }

    pub fn named(now: &Identities, kind: EntityKind, name: &str) -> Result<Self, ActionError> {
        let exists = if kind == EntityKind::Policy { now.named_policy(name).is_some() } else { now.has(kind, name) };
        match exists {
            true => Ok(Self::of(now, kind, name)),
            false => Err(AdminError::NoSuch { kind, name: name.to_owned() }.into()),
        }
    }

    /// The entity of this kind that a request names.
    pub fn find(request: &Request<'_>, now: &Identities, kind: EntityKind) -> Result<Self, ActionError> {
        match kind {
            EntityKind::Policy => Self::policy(now, request.required("PolicyArn")?),
            _ => Self::named(now, kind, request.name(kind)?),
        }
    }

    /// Like [`find`](Self::find), for an action that changes the entity.
    pub fn for_change(request: &Request<'_>, now: &Identities, kind: EntityKind) -> Result<Self, ActionError> {
        let entity = Self::find(request, now, kind)?;
        entity.check_changeable()?;
        Ok(entity)
    }

    /// The policy with this ARN, in which the account may be omitted.
    pub fn policy(now: &Identities, arn: &str) -> Result<Self, ActionError> {
        if let Some(name) = arn.strip_prefix(builtin::ARN_PREFIX) {
            return Ok(Self::of(now, EntityKind::Policy, &builtin::stored_name(name)?));
        }
        let parts = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":policy/"));
        let (account, rest) = parts.ok_or_else(|| ActionError::invalid("PolicyArn", "the ARN of a policy"))?;
        // Other interfaces allow slashes in a name, and such a policy has no path.
        let candidates = [rest.rsplit('/').next().unwrap_or(rest), rest].into_iter();
        let mut found = candidates.filter_map(|name| Self::named(now, EntityKind::Policy, name).ok());
        let own = format!("arn:aws:iam::{ACCOUNT}:policy/{rest}");
        let policy = found.find(|policy| policy.arn() == own).filter(|_| account.is_empty() || account == ACCOUNT);
        policy.ok_or_else(|| ActionError::NotFound(format!("The policy {arn}")))
    }

    /// Refuses an entity that something else manages.
    pub fn check_changeable(&self) -> Result<(), ActionError> {
        let why = match self.kind {
            EntityKind::Policy if self.is_builtin() => "it is built in",
            EntityKind::User | EntityKind::Policy if is_claim_user(&self.name) => "it belongs to an ObjectBucketClaim",
            EntityKind::User if self.name == SITE_USER => "a pair of sites uses it",
            _ => return Ok(()),
        };
        Err(self.unmodifiable(why))
    }

    pub fn unmodifiable(&self, why: &'static str) -> ActionError {
        ActionError::Unmodifiable { kind: self.kind, name: self.name.clone(), why }
    }

    pub fn is_builtin(&self) -> bool {
        self.kind == EntityKind::Policy && builtin::document(&self.name).is_some()
    }

    /// The name that IAM's clients know.
    pub fn shown_name(&self) -> &str {
        builtin::aws_name(&self.name).filter(|_| self.is_builtin()).unwrap_or(&self.name)
    }

    pub fn arn(&self) -> String {
        match self.is_builtin() {
            true => format!("{}{}", builtin::ARN_PREFIX, self.shown_name()),
            false => entity_arn(self.kind, &self.details.path, &self.name),
        }
    }

    /// The unique ID. That of a user or role is the one in `aws:userid`, so that conditions can use it as at AWS.
    pub fn id(&self, now: &Identities) -> String {
        // Nobody has the number 0.
        let owner_id = |owner: &str| records::owner_id(now, owner).unwrap_or_else(|_| format!("{owner};0"));
        match self.kind {
            EntityKind::User => owner_id(&self.name),
            EntityKind::Role => owner_id(&format!("role/{}", self.name)).replacen("role/", "", 1),
            _ => self.details.id.clone().unwrap_or_else(|| self.name.clone()),
        }
    }

    /// The versions of a policy.
    pub fn versions(&self) -> PolicyVersions {
        let created_ms = [(1, self.details.created_ms)].into();
        let first = PolicyVersions { default: 1, last: 1, created_ms, inactive: [].into() };
        self.details.versions.clone().unwrap_or(first)
    }

    /// The change that stores its details, unless there is nothing to change.
    pub fn store(&self, now: &Identities) -> Result<Option<IdentityChange>, AdminError> {
        Ok(self.details.store(now, self.kind, &self.name)?)
    }

    /// Its name and ID.
    pub fn reference(&self, now: &Identities) -> Xml {
        let noun = noun(self.kind);
        Xml::default().text(&format!("{noun}Name"), self.shown_name()).text(&format!("{noun}Id"), self.id(now))
    }

    /// Its description in a list, which has no tags.
    pub fn summary(&self, now: &Identities) -> Xml {
        let Details { path, created_ms, description, .. } = &self.details;
        let xml = self.reference(now).text("Path", path).text("Arn", self.arn()).time("CreateDate", *created_ms);
        let xml = xml.optional("Description", description.as_ref());
        match (self.kind, now.roles.get(&self.name)) {
            (EntityKind::Role, Some(role)) => {
                xml.document("AssumeRolePolicyDocument", &role.trust).text("MaxSessionDuration", role.session_max_s)
            }
            (EntityKind::Policy, _) => {
                let versions = self.versions();
                xml.text("DefaultVersionId", format!("v{}", versions.default))
                    .text("AttachmentCount", now.holders_of(&self.name).count())
                    .text("PermissionsBoundaryUsageCount", 0)
                    .text("IsAttachable", true)
                    .time("UpdateDate", versions.created_ms.values().copied().max().unwrap_or(*created_ms))
            }
            _ => xml,
        }
    }

    pub fn describe(&self, now: &Identities) -> Xml {
        match self.details.tags.is_empty() {
            true => self.summary(now),
            false => self.summary(now).list("Tags", self.details.tags.iter().map(tag)),
        }
    }
}

pub fn tag((key, value): (&String, &String)) -> Xml {
    Xml::default().text("Key", key).text("Value", value)
}
