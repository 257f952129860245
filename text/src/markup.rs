//! Normalizes TOML and JSON. Outside strings, Unicode spaces become plain spaces and invisible characters are removed.
//! Inside strings they are rejected, because they may be intended or may silently keep a name from matching.

use super::{TextProblem, is_invisible, is_like_a_blank};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Markup {
    /// RFC 8259.
    Json,
    /// TOML 1.1.
    Toml,
}

impl Markup {
    /// String delimiters, longest first.
    fn quotes(self) -> &'static [&'static str] {
        match self {
            Self::Json => &["\""],
            Self::Toml => &["\"\"\"", "'''", "\"", "'"],
        }
    }
}

/// Returns the normalized text, or the byte offset of a problem.
pub fn plain(text: &str, markup: Markup) -> Result<String, (usize, TextProblem)> {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    let mut within: Option<&str> = None;
    while let Some(c) = rest.chars().next() {
        let at = text.len() - rest.len();
        let mut taken = c.len_utf8();
        match within {
            None => {
                within = markup.quotes().iter().copied().find(|quote| rest.starts_with(quote));
                taken = within.map_or(taken, str::len);
                if markup == Markup::Toml && c == '#' {
                    taken = rest.find('\n').unwrap_or(rest.len());
                } else if is_like_a_blank(c) || is_invisible(c) {
                    plain.extend(is_like_a_blank(c).then_some(' '));
                    rest = &rest[taken..];
                    continue;
                } else if !c.is_ascii() {
                    return Err((at, TextProblem::Character(c)));
                }
            }
            Some(quote) if rest.starts_with(quote) => {
                taken = quote.len();
                within = None;
            }
            Some(quote) if c == '\\' && quote.starts_with('"') => {
                taken += rest[taken..].chars().next().map_or(0, char::len_utf8);
            }
            // Some scripts need joiners, and the ideographic space is wide enough to be visible.
            Some(_) if matches!(c, '\u{200c}' | '\u{200d}' | '\u{3000}') => {}
            Some(_) if is_like_a_blank(c) || is_invisible(c) => return Err((at, TextProblem::Hidden(c))),
            Some(_) => {}
        }
        plain.push_str(&rest[..taken]);
        rest = &rest[taken..];
    }
    Ok(plain)
}
