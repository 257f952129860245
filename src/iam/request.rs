//! An authorized request, and its parameters.

use std::collections::BTreeMap;
use std::str::FromStr;

use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::query_api::QueryForm;
use holdfast_gateway_protocol::document_limits::{
    IDENTITY_DESCRIPTION_CHARS, IDENTITY_NAME_CHARS, IDENTITY_PATH_CHARS,
};
use holdfast_wire::identity::EntityKind;

use super::error::ActionError;

pub struct Request<'a> {
    pub form: &'a QueryForm,
    /// The kind of entity that the action is about.
    pub kind: EntityKind,
    pub who: &'a CallerIdentity,
    /// Whether the caller is no administrator, and acts on its own keys.
    pub is_self_service: bool,
    /// The root access key ID.
    pub root: Option<&'a str>,
    /// The names of the configured OpenID Connect providers.
    pub providers: &'a [String],
    /// Unix milliseconds.
    pub now_ms: u64,
    /// The source of a new entity's unique ID.
    pub random: u128,
}

/// How the names of parameters and elements spell a kind of entity.
pub fn noun(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Group => "Group",
        EntityKind::Role => "Role",
        EntityKind::Policy => "Policy",
        EntityKind::Key => "AccessKey",
    }
}

impl<'a> Request<'a> {
    pub fn optional(&self, parameter: &str) -> Option<&'a str> {
        self.form.value(parameter)
    }

    pub fn required(&self, parameter: &str) -> Result<&'a str, ActionError> {
        let value = self.optional(parameter).filter(|value| !value.is_empty());
        value.ok_or_else(|| ActionError::Missing(parameter.to_owned()))
    }

    pub fn parsed<T: FromStr>(&self, parameter: &str, expected: &str) -> Result<Option<T>, ActionError> {
        self.optional(parameter).map(str::parse).transpose().map_err(|_| ActionError::invalid(parameter, expected))
    }

    /// A boolean that is false by default.
    pub fn flag(&self, parameter: &str) -> Result<bool, ActionError> {
        Ok(self.parsed(parameter, "true or false")?.unwrap_or(false))
    }

    pub fn one_of(&self, parameter: &str, values: &[&str]) -> Result<Option<&'a str>, ActionError> {
        match self.optional(parameter) {
            Some(value) if !values.contains(&value) => {
                Err(ActionError::invalid(parameter, format!("one of {}", values.join(", "))))
            }
            value => Ok(value),
        }
    }

    /// `UserName`, `GroupName` and so on.
    pub fn name(&self, kind: EntityKind) -> Result<&'a str, ActionError> {
        self.required(&format!("{}Name", noun(kind)))
    }

    /// `UserName`, or else the name of the calling user.
    pub fn user_or_caller(&self) -> Result<&'a str, ActionError> {
        match self.who {
            CallerIdentity::User { name, .. } if self.optional("UserName").is_none() => Ok(&**name),
            _ => self.name(EntityKind::User),
        }
    }

    /// The name of something new. Other interfaces allow more characters, but clients expect these in an ARN.
    pub fn new_name(&self, parameter: &str) -> Result<&'a str, ActionError> {
        let name = self.required(parameter)?;
        let legal = |c: char| c.is_ascii_alphanumeric() || "_+=.@-".contains(c);
        match name.len() <= IDENTITY_NAME_CHARS && name.chars().all(legal) {
            true => Ok(name),
            false => {
                Err(ActionError::invalid(parameter, format!("1 to {IDENTITY_NAME_CHARS} letters, digits or _+=.@-")))
            }
        }
    }

    pub fn path(&self, parameter: &str) -> Result<Option<&'a str>, ActionError> {
        let Some(path) = self.optional(parameter) else { return Ok(None) };
        let is_printable = path.len() <= IDENTITY_PATH_CHARS && path.chars().all(|c| c.is_ascii_graphic());
        if is_printable && path.starts_with('/') && path.ends_with('/') {
            return Ok(Some(path));
        }
        let expected = format!("at most {IDENTITY_PATH_CHARS} printable ASCII characters that begin and end with /");
        Err(ActionError::invalid(parameter, expected))
    }

    /// Whether `PathPrefix` selects this path.
    pub fn selects(&self, path: &str) -> bool {
        self.optional("PathPrefix").is_none_or(|prefix| path.starts_with(prefix))
    }

    pub fn description(&self) -> Result<Option<&'a str>, ActionError> {
        // XML could not return the others.
        let legal = |c: char| "\t\n\r".contains(c) || !(c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'));
        match self.optional("Description") {
            Some(text) if text.chars().count() > IDENTITY_DESCRIPTION_CHARS || !text.chars().all(legal) => {
                let expected = format!("at most {IDENTITY_DESCRIPTION_CHARS} printable characters");
                Err(ActionError::invalid("Description", expected))
            }
            text => Ok(text),
        }
    }

    /// The members of a list, each with its values in the order of `fields`. The parameters are
    /// `LIST.member.NUMBER` followed by a field, which is empty in a list of strings.
    pub fn members<const N: usize>(&self, list: &str, fields: [&str; N]) -> Result<Vec<[&'a str; N]>, ActionError> {
        let mut members: BTreeMap<u16, [&'a str; N]> = BTreeMap::new();
        for (parameter, value) in &self.form.0 {
            // An empty list is sent as `LIST=`.
            let Some(rest) = parameter.strip_prefix(list).filter(|rest| !(rest.is_empty() && value.is_empty())) else {
                continue;
            };
            let place = fields.iter().enumerate().find_map(|(at, field)| {
                let digits = rest.strip_prefix(".member.")?.strip_suffix(*field)?;
                Some((digits.parse::<u16>().ok().filter(|number| number.to_string() == digits)?, at))
            });
            let (number, at) = place.ok_or_else(|| ActionError::invalid(parameter, format!("a member of {list}")))?;
            members.entry(number).or_insert([""; N])[at] = value.as_str();
        }
        Ok(members.into_values().collect())
    }
}
