//! Policy parse errors: what is wrong, and where.

use holdfast_text::TextPosition;

use super::position;
use super::review::Issue;

/// What is wrong with one element of a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PolicyProblem {
    #[error("Policies must be valid JSON and the first byte must be '{{': {0}")]
    NotJson(String),
    #[error("Policy exceeds the maximum allowed document size of {0} bytes")]
    TooLarge(usize),
    #[error("Duplicate element")]
    Duplicate,
    #[error("Unknown field")]
    UnknownElement,
    #[error("Missing required field")]
    Missing,
    #[error("Expected {0}")]
    Type(&'static str),
    #[error("The list must not be empty")]
    Empty,
    #[error("The policy must contain a valid version string: 2012-10-17 or 2008-10-17, not {0:?}")]
    Version(String),
    #[error("Invalid effect: {0:?} is neither Allow nor Deny")]
    Effect(String),
    #[error("A statement may contain only one of {0} and Not{0}")]
    Both(&'static str),
    #[error("Statement IDs (SID) in a single policy must be unique: {0:?}")]
    SameSid(String),
    #[error("Statement IDs (SID) must be alpha-numeric: {0:?}")]
    Sid(String),
    #[error("Policy has invalid action: {name:?}{}", suggestion.map_or(String::new(), |suggestion| format!(" (did you mean s3:{suggestion}?)")))]
    Action { name: String, suggestion: Option<&'static str> },
    #[error("Policy has invalid resource: {0:?}")]
    Resource(String),
    #[error("Action does not apply to any resource(s) in statement: {0}")]
    ActionWithoutResource(String),
    #[error("Invalid principal in policy: {0:?}")]
    Principal(String),
    #[error("Policy document should not specify a principal")]
    PrincipalNotAllowed,
    #[error("Allow with NotPrincipal is not allowed")]
    AllowNotPrincipal,
    #[error("Invalid Condition type: {0:?}")]
    Operator(String),
    #[error("Policy has an invalid condition key: {0:?}")]
    ConditionKey(String),
    #[error("Policy has an invalid {element}: {0}. {remedy}", element = .0.element(), remedy = .0.remedy())]
    Ineffective(Box<Issue>),
    #[error("Invalid value for {operator}: {value:?}{}", expected(operator))]
    ConditionValue { operator: String, value: String },
    #[error("Invalid policy variable in {0:?}")]
    Variable(String),
}

/// The form of the values that a condition's operator takes.
fn expected(operator: &str) -> &'static str {
    let forms = [
        ("Date", " (expected a time like 2027-01-31T00:00:00Z)"),
        ("Numeric", " (expected a number)"),
        ("IpAddress", " (expected an address or a network like 10.0.0.0/8)"),
        ("Bool", " (expected true or false)"),
        ("Null", " (expected true or false)"),
    ];
    forms.iter().find(|(kind, _)| operator.contains(kind)).map_or("", |(_, form)| form)
}

/// The error for a document that is not a valid policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}{}", shown(at, *place))]
pub struct MalformedPolicy {
    /// The path of the element, such as `Statement[0].Action[1]`; empty for the whole document.
    pub at: String,
    /// The element's position in the text.
    pub place: Option<TextPosition>,
    /// What is wrong with it.
    pub problem: PolicyProblem,
}

impl MalformedPolicy {
    /// Adds the position of the element in `document`.
    pub(super) fn placed(self, document: &str) -> Self {
        let value = match &self.problem {
            PolicyProblem::NotJson(_) | PolicyProblem::TooLarge(_) => return self,
            PolicyProblem::Action { name: value, .. }
            | PolicyProblem::Resource(value)
            | PolicyProblem::ActionWithoutResource(value)
            | PolicyProblem::Principal(value)
            | PolicyProblem::Variable(value)
            | PolicyProblem::ConditionValue { value, .. } => Some(value.as_str()),
            _ => None,
        };
        Self { place: Some(position::of_element(document, &self.at, value)), ..self }
    }
}

fn shown(at: &str, place: Option<TextPosition>) -> String {
    let place = place.map(|place| format!(", {place}")).unwrap_or_default();
    if at.is_empty() { place } else { format!("{place} (at {at})") }
}
