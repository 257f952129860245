//! Patterns: `*` matches any sequence of characters, `?` matches one character, and `${key}` or `${key, 'default'}` is
//! replaced by the request's value. `${*}`, `${?}` and `${$}` are the literal characters. The value of a variable is
//! never treated as a wildcard.

use std::borrow::Cow;

use super::condition::{ConditionFacts, fold};

/// One step of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PatternToken {
    Char(char),
    One,
    Many,
    Variable {
        /// In lower case.
        key: String,
        default: Option<String>,
    },
}

/// A compiled pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    steps: Vec<PatternToken>,
    variables: bool,
}

/// An unterminated `${`, or one without a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyVariableError;

impl Pattern {
    /// Compiles `text`. Variables exist since policy version 2012-10-17. Wildcards are recognized only if `wild` is
    /// set.
    pub fn new(text: &str, variables: bool, wild: bool) -> Result<Self, PolicyVariableError> {
        let mut steps = Vec::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            if variables && let Some(inner) = rest.strip_prefix("${") {
                let (name, behind) = inner.split_once('}').ok_or(PolicyVariableError)?;
                steps.push(variable(name)?);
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
        Ok(Self::of(steps))
    }

    fn of(steps: Vec<PatternToken>) -> Self {
        let variables = steps.iter().any(|step| matches!(step, PatternToken::Variable { .. }));
        Self { steps, variables }
    }

    /// Splits it into at most `count` parts. A separator in the name of a variable does not count.
    pub fn split(&self, count: usize, separator: char) -> Vec<Self> {
        let parts = self.steps.splitn(count, |step| *step == PatternToken::Char(separator));
        parts.map(|steps| Self::of(steps.to_vec())).collect()
    }

    /// Whether it has neither wildcards nor variables.
    pub fn is_fixed(&self) -> bool {
        self.steps.iter().all(|step| matches!(step, PatternToken::Char(_)))
    }

    /// The variables that it uses, in lower case.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match step {
            PatternToken::Variable { key, .. } => Some(key.as_str()),
            _ => None,
        })
    }

    /// Whether it matches all of `text`; `None` when a variable has no value.
    pub fn matches(&self, text: &str, facts: &dyn ConditionFacts) -> Option<bool> {
        Some(run(&self.resolve(facts)?, text, false))
    }

    /// Like [`matches`](Self::matches), but ignores the case of ASCII letters.
    pub fn matches_any_case(&self, text: &str, facts: &dyn ConditionFacts) -> Option<bool> {
        Some(run(&self.resolve(facts)?, text, true))
    }

    /// Whether it matches `text` if every variable may stand for any text.
    pub fn could_match(&self, text: &str) -> bool {
        let loose = self
            .steps
            .iter()
            .map(|step| if let PatternToken::Variable { .. } = step { PatternToken::Many } else { step.clone() });
        run(&loose.collect::<Vec<_>>(), text, false)
    }

    /// A short text that it matches; `None` when a variable has no value.
    pub fn example(&self, facts: &dyn ConditionFacts) -> Option<String> {
        let character = |step: &PatternToken| match step {
            PatternToken::Char(character) => Some(*character),
            PatternToken::One => Some('x'),
            PatternToken::Many | PatternToken::Variable { .. } => None,
        };
        Some(self.resolve(facts)?.iter().filter_map(character).collect())
    }

    fn resolve(&self, facts: &dyn ConditionFacts) -> Option<Cow<'_, [PatternToken]>> {
        if !self.variables {
            return Some(Cow::Borrowed(&self.steps));
        }
        let mut steps = Vec::with_capacity(self.steps.len() + 32);
        for step in &self.steps {
            match step {
                PatternToken::Variable { key, default } => {
                    // A key with several values cannot be substituted.
                    let value = match facts.values(key) {
                        Some(values) if values.len() == 1 => values.into_iter().next()?.into_owned(),
                        Some(_) | None => default.clone()?,
                    };
                    steps.extend(value.chars().map(PatternToken::Char));
                }
                other => steps.push(other.clone()),
            }
        }
        Some(Cow::Owned(steps))
    }
}

fn variable(name: &str) -> Result<PatternToken, PolicyVariableError> {
    if let "*" | "?" | "$" = name {
        return Ok(PatternToken::Char(name.chars().next().ok_or(PolicyVariableError)?));
    }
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
    Ok(PatternToken::Variable { key: fold(key), default })
}

/// Whether `steps` match all of `text`. Backtracking to the last `*` is sufficient.
fn run(steps: &[PatternToken], text: &str, any_case: bool) -> bool {
    let same = |a: char, b: char| a == b || (any_case && a.eq_ignore_ascii_case(&b));
    let (mut step, mut at) = (0, 0);
    let mut back: Option<(usize, usize)> = None;
    loop {
        let next = text[at..].chars().next();
        match (steps.get(step), next) {
            (Some(PatternToken::Many), _) => {
                back = Some((step, at));
                step += 1;
                continue;
            }
            (Some(PatternToken::One), Some(found)) => {
                (step, at) = (step + 1, at + found.len_utf8());
                continue;
            }
            (Some(PatternToken::Char(wanted)), Some(found)) if same(*wanted, found) => {
                (step, at) = (step + 1, at + found.len_utf8());
                continue;
            }
            (None, None) => return true,
            _ => {}
        }
        // Let the last `*` consume one more character.
        let Some((star, from)) = back else { return false };
        let Some(taken) = text[from..].chars().next() else { return false };
        back = Some((star, from + taken.len_utf8()));
        (step, at) = (star + 1, from + taken.len_utf8());
    }
}
