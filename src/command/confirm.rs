//! Confirmation of irreversible actions. Scripts pass a flag instead.

use std::io::{self, BufRead, IsTerminal};

use crate::command::print::Stream::Stderr;

/// Asks whether to continue. Without a terminal, the answer is no.
pub fn confirm(question: &str) -> bool {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return false;
    }
    let asked = Stderr.try_lines(&format!("{question} [y/N] "));
    let mut answer = String::new();
    asked.is_ok() && io::stdin().lock().read_line(&mut answer).is_ok() && is_yes(&answer)
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_confirms() {
        assert!(is_yes("Yes\n") && is_yes(" y \r\n"));
        assert!(["", "\n", "no", "yess", "j"].iter().all(|answer| !is_yes(answer)));
    }
}
