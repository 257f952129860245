//! Checks that the support level of every S3 operation in docs/s3-compatibility.md matches the code.

use std::collections::BTreeMap;

use holdfast_gateway_protocol::operation::{Operation, OperationSupport};

use crate::s3s::operations::OPERATIONS;

const PAGE: &str = include_str!("../../../../docs/s3-compatibility.md");
/// The operations that s3s knows, MinIO's replication metrics, and Holdfast's `PullChanges` and `Replicate`.
const ALL: usize = 117;

/// Returns the documented support level of each operation: `yes`, `stub` or `refused`.
fn documented() -> BTreeMap<String, &'static str> {
    let table = PAGE.split_once("<!-- begin: operations -->").expect("the table begins").1;
    let table = table.split_once("<!-- end: operations -->").expect("the table ends").0;
    let mut found = BTreeMap::new();
    for line in table.lines() {
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").map(str::trim).collect();
        let [state, _, names] = cells[..] else { continue };
        let Some(state) = ["yes", "stub", "refused"].into_iter().find(|known| state.starts_with(known)) else {
            continue;
        };
        let counted = format!("{state} ({})", names.split(", ").count());
        assert_eq!(cells[0], counted, "in docs/s3-compatibility.md");
        for name in names.split(", ") {
            assert_eq!(found.insert(name.to_owned(), state), None, "{name} stands twice");
        }
    }
    found
}

/// `get_object` for `GetObject`.
fn method(operation: &str) -> String {
    let mut method = String::new();
    for (at, letter) in operation.chars().enumerate() {
        if letter.is_ascii_uppercase() && at > 0 {
            method.push('_');
        }
        method.push(letter.to_ascii_lowercase());
    }
    method
}

#[test]
fn every_operation_is_documented_as_it_is() {
    let documented = documented();
    assert_eq!(documented.len(), ALL);
    let mut carried_out = 0;
    let all = Operation::ALL.iter().filter(|operation| operation.row().support != OperationSupport::None);
    assert_eq!(all.clone().count(), ALL);
    for operation in all {
        let name = operation.name();
        let line = OPERATIONS.iter().find(|(method_name, ..)| *method_name == method(name));
        carried_out += usize::from(line.is_some());
        let actual = match line {
            None if operation.is_extension() || *operation == Operation::Replicate => OperationSupport::Served,
            None => OperationSupport::Refused,
            Some((_, "=" | "&", what)) if !what.starts_with("stubs") && !what.starts_with("unconfigured") => {
                OperationSupport::Served
            }
            Some(_) => OperationSupport::Stub,
        };
        assert_eq!(operation.row().support, actual, "{name}: stubs, and only they, are in `stubs` or `unconfigured`");
        let state = match actual {
            OperationSupport::Served => "yes",
            OperationSupport::Stub => "stub",
            OperationSupport::Refused | OperationSupport::None => "refused",
        };
        assert_eq!(documented.get(name), Some(&state), "{name} in docs/s3-compatibility.md");
    }
    assert_eq!(carried_out, OPERATIONS.len(), "an operation that the table does not know");
}
