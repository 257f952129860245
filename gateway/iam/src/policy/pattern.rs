//! Patterns: `*` matches any sequence of characters, `?` matches one character, and `${key}` or `${key, 'default'}` is
//! replaced by the request's value. `${*}`, `${?}` and `${$}` are the literal characters. The value of a variable is
//! never treated as a wildcard.

use std::borrow::Cow;

use super::condition::{ConditionFacts, fold};
use super::wildcard::{self, PatternToken};

/// A compiled pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    steps: Vec<PatternToken>,
    /// One for each [`PatternToken::Variable`], in order.
    variables: Vec<PolicyVariable>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PolicyVariable {
    /// In lower case.
    key: String,
    default: Option<String>,
}

/// An unterminated `${`, or one without a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyVariableError;

impl Pattern {
    /// Compiles `text`. Variables exist since policy version 2012-10-17. Wildcards are recognized only if `wild` is
    /// set.
    pub fn new(text: &str, variables: bool, wild: bool) -> Result<Self, PolicyVariableError> {
        let (mut steps, mut named) = (Vec::with_capacity(text.len()), Vec::new());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            if variables && let Some(inner) = rest.strip_prefix("${") {
                let (name, behind) = inner.split_once('}').ok_or(PolicyVariableError)?;
                if let "*" | "?" | "$" = name {
                    steps.extend(name.chars().map(PatternToken::Char));
                } else {
                    steps.push(PatternToken::Variable);
                    named.push(variable(name)?);
                }
                rest = behind;
                continue;
            }
            rest = &rest[first.len_utf8()..];
            steps.push(match first {
                '*' if wild => PatternToken::Many,
                '?' if wild => PatternToken::One,
                other => PatternToken::Char(other),
            });
        }
        steps.dedup_by(|next, before| *next == PatternToken::Many && *before == PatternToken::Many);
        Ok(Self { steps, variables: named })
    }

    /// Splits it into at most `count` parts. A separator in the name of a variable does not count.
    pub fn split(&self, count: usize, separator: char) -> Vec<Self> {
        let parts = self.steps.splitn(count, |step| *step == PatternToken::Char(separator));
        let mut variables = self.variables.iter().cloned();
        let part = |steps: &[PatternToken]| {
            let count = steps.iter().filter(|step| **step == PatternToken::Variable).count();
            Self { steps: steps.to_vec(), variables: variables.by_ref().take(count).collect() }
        };
        parts.map(part).collect()
    }

    /// Whether it has neither wildcards nor variables.
    pub fn is_fixed(&self) -> bool {
        self.steps.iter().all(|step| matches!(step, PatternToken::Char(_)))
    }

    /// The variables that it uses, in lower case.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().map(|variable| variable.key.as_str())
    }

    /// Whether it matches all of `text`; `None` when a variable has no value.
    pub fn matches(&self, text: &str, facts: &dyn ConditionFacts) -> Option<bool> {
        Some(wildcard::matches(&self.resolve(facts, text.len())?, text, false))
    }

    /// Like [`matches`](Self::matches), but ignores the case of ASCII letters.
    pub fn matches_any_case(&self, text: &str, facts: &dyn ConditionFacts) -> Option<bool> {
        Some(wildcard::matches(&self.resolve(facts, text.len())?, text, true))
    }

    /// Whether it matches `text` if every variable may stand for any text.
    pub fn could_match(&self, text: &str) -> bool {
        let loose =
            self.steps.iter().map(|step| if *step == PatternToken::Variable { PatternToken::Many } else { *step });
        wildcard::matches(&loose.collect::<Vec<_>>(), text, false)
    }

    /// A short text that it matches; `None` when a variable has no value.
    pub fn example(&self, facts: &dyn ConditionFacts) -> Option<String> {
        let character = |step: &PatternToken| match step {
            PatternToken::Char(character) => Some(*character),
            PatternToken::One => Some('x'),
            PatternToken::Many | PatternToken::Variable => None,
        };
        Some(self.resolve(facts, usize::MAX)?.iter().filter_map(character).collect())
    }

    /// The patterns for what can follow `prefix` in a text that it matches. They have no variables.
    /// There are none if a variable has no value.
    pub fn after(&self, prefix: &str, facts: &dyn ConditionFacts) -> Vec<Self> {
        let Some(steps) = self.resolve(facts, usize::MAX) else { return Vec::new() };
        // Stars are not adjacent, so the prefix cannot reach further.
        let reachable = steps.len().min(2 * prefix.len() + 2);
        let rests = (0..reachable).rev().filter(|at| {
            let is_in_star = steps[*at] == PatternToken::Many;
            wildcard::matches(&steps[..*at + usize::from(is_in_star)], prefix, false)
        });

        // A star that has been reached stands for every earlier position.
        let mut found = Vec::new();
        for at in rests {
            // It also stands for the position directly after it.
            if steps[at] == PatternToken::Many {
                found.retain(|rest: &Self| rest.steps != steps[at + 1..]);
            }
            found.push(Self { steps: steps[at..].to_vec(), variables: Vec::new() });
            if steps[at] == PatternToken::Many {
                break;
            }
        }
        found
    }

    /// Whether it has a `?` or this character.
    pub fn can_single_out(&self, character: char) -> bool {
        self.steps.iter().any(|step| [PatternToken::One, PatternToken::Char(character)].contains(step))
    }

    /// A pattern of texts that both match, if both have a star and there are such texts. Neither may have
    /// variables.
    pub fn overlap(&self, other: &Self) -> Option<Self> {
        Some(Self { steps: wildcard::overlap(&self.steps, &other.steps)?, variables: Vec::new() })
    }

    /// The pattern as text, with `many` in place of each `*` and `one` in place of each `?`.
    pub fn spelled(&self, many: char, one: char) -> String {
        let character = |step: &PatternToken| match step {
            PatternToken::Char(character) => *character,
            PatternToken::One => one,
            PatternToken::Many | PatternToken::Variable => many,
        };
        self.steps.iter().map(character).collect()
    }

    /// Substitutes the variables. Once their values have more than `longest` characters, no text of that length can
    /// match, so the rest is left out. Otherwise many variables with a long value would take memory without bound.
    fn resolve(&self, facts: &dyn ConditionFacts, longest: usize) -> Option<Cow<'_, [PatternToken]>> {
        if self.variables.is_empty() {
            return Some(Cow::Borrowed(&self.steps));
        }
        let mut steps = Vec::with_capacity(self.steps.len() + 32);
        let (mut variables, mut room) = (self.variables.iter(), longest.saturating_add(1));
        for step in &self.steps {
            if *step != PatternToken::Variable {
                steps.push(*step);
                continue;
            }
            let PolicyVariable { key, default } = variables.next()?;
            // A key with several values cannot be substituted.
            let value = match facts.values(key) {
                Some(values) if values.len() == 1 => values.into_iter().next()?,
                Some(_) | None => Cow::Borrowed(default.as_deref()?),
            };
            let before = steps.len();
            steps.extend(value.chars().take(room).map(PatternToken::Char));
            room -= steps.len() - before;
        }
        Some(Cow::Owned(steps))
    }
}

fn variable(name: &str) -> Result<PolicyVariable, PolicyVariableError> {
    let (key, default) = match name.split_once(',') {
        None => (name, None),
        Some((key, default)) => {
            let quoted = default.trim().strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
            (key, Some(quoted.ok_or(PolicyVariableError)?.to_owned()))
        }
    };
    let key = key.trim();
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, ':' | '-' | '_' | '/' | '.' | '@' | '=' | '+');
    if !key.contains(':') || key.is_empty() || !key.chars().all(legal) {
        return Err(PolicyVariableError);
    }
    Ok(PolicyVariable { key: fold(key), default })
}
