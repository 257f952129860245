//! The only code that writes a command's output, so that all of it is [printable]. The log has its own
//! [formatter](crate::process::logging).

use std::fmt::Display;
use std::io::{self, Write};

use crate::text::{printable, printable_json};

/// An output stream of the process.
#[derive(Clone, Copy)]
pub enum Stream {
    /// Results.
    Stdout,
    /// Errors, questions and progress.
    Stderr,
}

impl Stream {
    /// Prints exactly one line.
    pub fn line(self, text: impl Display) {
        self.verbatim(&(printable(&text.to_string()) + "\n"));
    }

    /// Prints text with its line breaks. Any part that others have chosen must be [printable] already.
    pub fn lines(self, text: &str) {
        self.verbatim(&with_line_breaks(text));
    }

    /// Prints a JSON document and a line break.
    pub fn json(self, json: impl Display) {
        self.verbatim(&(printable_json(&json.to_string()) + "\n"));
    }

    /// Prints a part of a JSON document.
    pub fn json_part(self, json: &str) {
        self.verbatim(&printable_json(json));
    }

    /// Like [`lines`](Self::lines), for a caller that outlives a closed stream.
    pub fn try_lines(self, text: &str) -> io::Result<()> {
        self.write(&with_line_breaks(text))
    }

    /// Like [`json`](Self::json), for a caller that outlives a closed stream.
    pub fn try_json(self, json: impl Display) -> io::Result<()> {
        self.write(&(printable_json(&json.to_string()) + "\n"))
    }

    /// Prints text that is part of the program, such as a completion script. Like all methods without a result, it
    /// panics if the stream is closed, so that a command whose output is lost does not succeed.
    pub fn verbatim(self, text: &str) {
        self.write(text).expect("failed to print");
    }

    fn write(self, text: &str) -> io::Result<()> {
        let mut stream: Box<dyn Write> = match self {
            Self::Stdout => Box::new(io::stdout().lock()),
            Self::Stderr => Box::new(io::stderr().lock()),
        };
        stream.write_all(text.as_bytes())?;
        stream.flush()
    }
}

fn with_line_breaks(text: &str) -> String {
    text.split('\n').map(printable).collect::<Vec<_>>().join("\n")
}
