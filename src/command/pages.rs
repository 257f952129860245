//! Prints a list of any length page by page, as one table or one JSON array.

use serde::Serialize;

use super::output::{OutputArgs, plain};
use super::print::Stream::Stdout;
use super::{CommandError, failed};
use crate::text::printable_value;

pub struct PagePrinter {
    output: OutputArgs,
    has_rows: bool,
}

impl PagePrinter {
    pub fn new(output: OutputArgs) -> Self {
        Self { output, has_rows: false }
    }

    pub fn has_rows(&self) -> bool {
        self.has_rows
    }

    pub fn print(&mut self, rows: &[impl Serialize]) -> Result<(), CommandError> {
        if rows.is_empty() {
            return Ok(());
        }
        let rows = serde_json::to_value(rows).map_err(failed)?;
        if self.output.is_json() {
            let array = format!("{rows:#}");
            Stdout.json_part(if self.has_rows { "," } else { "[" });
            Stdout.json_part(array[1..array.len() - 1].trim_end());
        } else {
            let table = plain(&printable_value(&rows));
            Stdout.lines(table.split_once('\n').filter(|_| self.has_rows).map_or(&table, |(_header, body)| body));
        }
        self.has_rows = true;
        Ok(())
    }

    pub fn finish(self) {
        if self.output.is_json() {
            Stdout.json_part(if self.has_rows { "\n]\n" } else { "[]\n" });
        }
    }
}
