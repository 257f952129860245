//! Positions in a text, for error messages.

use std::fmt;

/// A position in a text. Both numbers count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextPosition {
    pub line: usize,
    /// The character within the line.
    pub character: usize,
}

impl fmt::Display for TextPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, character {}", self.line, self.character)
    }
}

impl TextPosition {
    /// The position of the byte at `offset`, or of the end if there is no such byte.
    pub fn of(text: &str, offset: usize) -> Self {
        let before = &text[..text.floor_char_boundary(offset)];
        let begin = before.rfind('\n').map_or(0, |at| at + 1);
        Self { line: before.matches('\n').count() + 1, character: before[begin..].chars().count() + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_counts_lines_and_characters() {
        assert_eq!(TextPosition::of("a\nöb", 99), TextPosition { line: 2, character: 3 });
        assert_eq!(TextPosition::of("ö", 1), TextPosition { line: 1, character: 1 }, "within a character");
    }
}
