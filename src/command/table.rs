//! Tables without borders, so that `grep` and `awk` can read them.

use comfy_table::Table;
use comfy_table::presets::NOTHING;

use crate::text::printable;

/// Formats left-aligned columns that are two spaces apart. Rows may be shorter than the header.
pub fn table(header: impl IntoIterator<Item = impl ToString>, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    let header: Vec<String> = header.into_iter().map(|title| title.to_string()).collect();
    let rows = rows.into_iter().map(|row| row.iter().map(|cell| printable(cell)).collect::<Vec<_>>());
    table.load_style(NOTHING).set_header(header).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt() + "\n"
}
