//! Matches a text against characters and wildcards, without backtracking. Pure.
//!
//! The pieces between the stars have fixed lengths. The first and the last are anchored, and for each of the others the
//! leftmost occurrence is as good as any. A match therefore reads the text once.

use std::collections::BTreeMap;

/// One step of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternToken {
    Char(char),
    One,
    Many,
    /// It matches nothing, and must be replaced before matching.
    Variable,
}

/// Pieces up to this length are compared at every position, which needs no allocation.
const SHORT: usize = 16;

/// Whether `steps` match all of `text`. With `any_case`, the case of ASCII letters is ignored.
pub fn matches(steps: &[PatternToken], text: &str, any_case: bool) -> bool {
    let mut pieces = steps.split(|step| *step == PatternToken::Many);
    let mut rest = text.chars();
    if !take(pieces.next().unwrap_or_default().iter(), &mut rest, any_case) {
        return false;
    }
    let Some(last) = pieces.next_back() else { return rest.next().is_none() };
    take(last.iter().rev(), &mut rest.by_ref().rev(), any_case)
        && pieces.try_fold(rest.as_str(), |rest, piece| after(piece, rest, any_case)).is_some()
}

/// A pattern of texts that both patterns match, if both have a star and there are such texts.
pub fn overlap(one: &[PatternToken], other: &[PatternToken]) -> Option<Vec<PatternToken>> {
    let pieces = |steps: &[PatternToken]| -> Vec<Vec<PatternToken>> {
        steps.split(|step| *step == PatternToken::Many).map(<[PatternToken]>::to_vec).collect()
    };
    let (one_pieces, other_pieces) = (pieces(one), pieces(other));
    // A pattern without stars is a sample by itself.
    let ([one_first, one_middle @ .., one_last], [other_first, other_middle @ .., other_last]) =
        (&one_pieces[..], &other_pieces[..])
    else {
        return None;
    };

    let first = merge(one_first.iter(), other_first.iter())?;
    let mut last = merge(one_last.iter().rev(), other_last.iter().rev())?;
    last.reverse();
    Some([&[first][..], one_middle, other_middle, &[last][..]].concat().join(&PatternToken::Many))
}

/// The steps that match what both sequences match at their start.
fn merge<'a>(
    mut one: impl Iterator<Item = &'a PatternToken>,
    mut other: impl Iterator<Item = &'a PatternToken>,
) -> Option<Vec<PatternToken>> {
    let mut merged = Vec::new();
    loop {
        merged.push(match (one.next(), other.next()) {
            (None, None) => return Some(merged),
            (Some(step), None | Some(PatternToken::One)) | (None | Some(PatternToken::One), Some(step)) => *step,
            (Some(step), Some(same)) if step == same => *step,
            _ => return None,
        });
    }
}

fn folded(character: char, any_case: bool) -> char {
    if any_case { character.to_ascii_lowercase() } else { character }
}

/// Consumes one character for each step, and returns whether all of them match.
fn take<'a>(
    mut steps: impl Iterator<Item = &'a PatternToken>,
    text: &mut impl Iterator<Item = char>,
    any_case: bool,
) -> bool {
    steps.all(|step| match (step, text.next()) {
        (PatternToken::One, Some(_)) => true,
        (PatternToken::Char(wanted), Some(found)) => folded(*wanted, any_case) == folded(found, any_case),
        _ => false,
    })
}

/// The text after the first occurrence of `piece`.
fn after<'a>(piece: &[PatternToken], text: &'a str, any_case: bool) -> Option<&'a str> {
    if piece.len() > text.len() {
        return None;
    }
    if piece.len() > SHORT {
        return after_long(piece, text, any_case);
    }
    let mut from = text.chars();
    loop {
        let mut rest = from.clone();
        if take(piece.iter(), &mut rest, any_case) {
            return Some(rest.as_str());
        }
        from.next()?;
    }
}

/// The shift-and algorithm: bit `i` of the state is set if the first `i + 1` steps match the text that ends here.
fn after_long<'a>(piece: &[PatternToken], text: &'a str, any_case: bool) -> Option<&'a str> {
    let words = piece.len().div_ceil(64);
    // For each character, only the words in which it occurs are kept, so that memory is linear for any alphabet.
    let (mut wild, mut places) = (vec![0_u64; words], BTreeMap::<char, Vec<(usize, u64)>>::new());
    for (index, step) in piece.iter().enumerate() {
        let (word, bit) = (index / 64, 1 << (index % 64));
        match step {
            PatternToken::One => wild[word] |= bit,
            PatternToken::Char(wanted) => {
                let masks = places.entry(folded(*wanted, any_case)).or_default();
                match masks.last_mut() {
                    Some((last, mask)) if *last == word => *mask |= bit,
                    _ => masks.push((word, bit)),
                }
            }
            PatternToken::Many | PatternToken::Variable => return None,
        }
    }
    let (mut state, mut shifted) = (vec![0_u64; words], vec![0_u64; words]);
    let mut rest = text.chars();
    while (state[words - 1] >> ((piece.len() - 1) % 64)) & 1 == 0 {
        let found = folded(rest.next()?, any_case);
        let mut carry = 1;
        for word in 0..words {
            (shifted[word], carry) = ((state[word] << 1) | carry, state[word] >> 63);
            state[word] = shifted[word] & wild[word];
        }
        for &(word, mask) in places.get(&found).into_iter().flatten() {
            state[word] |= shifted[word] & mask;
        }
    }
    Some(rest.as_str())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tokens(pattern: &str) -> Vec<PatternToken> {
        let token = |character| match character {
            '*' => PatternToken::Many,
            '?' => PatternToken::One,
            other => PatternToken::Char(other),
        };
        pattern.chars().map(token).collect()
    }

    /// The definition, as a table of which prefixes of the text the steps so far can match.
    fn by_table(pattern: &str, text: &str) -> bool {
        let text: Vec<char> = text.chars().collect();
        let mut row: Vec<bool> = (0..=text.len()).map(|len| len == 0).collect();
        for step in pattern.chars() {
            let cell = |len: usize| match step {
                '*' => row[..=len].contains(&true),
                _ => len > 0 && row[len - 1] && (step == '?' || step == text[len - 1]),
            };
            row = (0..=text.len()).map(cell).collect();
        }
        row[text.len()]
    }

    fn agrees(pattern: &str, text: &str) -> bool {
        matches(&tokens(pattern), text, false) == by_table(pattern, text)
            && matches(&tokens(pattern), text, true)
                == by_table(&pattern.to_ascii_lowercase(), &text.to_ascii_lowercase())
    }

    proptest! {
        #[test]
        fn short_patterns_match_as_defined(pattern in "[aAö*?]{0,7}", text in "[aAö]{0,7}") {
            prop_assert!(agrees(&pattern, &text));
        }

        /// The pattern is made from the text, because random long patterns never match.
        #[test]
        fn long_patterns_match_as_defined(
            (before, inner, behind) in ("[aö]{0,9}", "[aaAö]{17,140}", "[aö]{0,9}"),
            changes in proptest::collection::vec((0..140_usize, proptest::sample::select(vec!['?', '?', '*', 'a'])), 0..4),
            end in "[aö]{0,2}",
        ) {
            let mut piece: Vec<char> = inner.chars().collect();
            let len = piece.len();
            changes.into_iter().for_each(|(at, step)| piece[at % len] = step);
            let (pattern, text) = (format!("*{}*{end}", String::from_iter(piece)), [before, inner, behind].concat());
            prop_assert!(agrees(&pattern, &text));
        }
    }
}
