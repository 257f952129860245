//! Checks that the table in `docs/limits.md` is that of the code.

use holdfast_gateway_protocol::document_limits::{ALL, DocumentLimit};

fn amount(value: usize, measure: &str) -> String {
    match value {
        _ if measure.starts_with("bytes") && value.is_multiple_of(1 << 20) => format!("{} MiB", value >> 20),
        _ if measure.starts_with("bytes") && value.is_multiple_of(1 << 10) => format!("{} KiB", value >> 10),
        0..1000 => value.to_string(),
        _ => format!("{},{:03}", value / 1000, value % 1000),
    }
}

#[test]
fn the_documented_limits_are_those_of_the_code() {
    let row = |&DocumentLimit { document, measure, max, aws }: &DocumentLimit| {
        let aws = aws.map(|aws| amount(aws, measure)).unwrap_or_default();
        format!("| {document} | {measure} | {} | {aws} |\n", amount(max, measure))
    };
    let rows: String = ALL.iter().map(row).collect();
    let table = format!("\n| Document | What is counted | Limit | AWS |\n|---|---|---|---|\n{rows}\n");
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/limits.md")).unwrap();
    assert!(page.contains(&table), "docs/limits.md must contain this table:\n{table}");
}
