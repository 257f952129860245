//! Checks against the newest available SDK model of S3 that each operation, parameter, header and XML element is either
//! supported or rejected. No new S3 feature may be mistaken for a listing or a plain object, or succeed without doing
//! what was requested.

use std::path::PathBuf;
use std::process::Command;

use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_protocol::operation::{Operation, OperationSupport};
use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_gateway_protocol::xml;
use http::request::{Builder, Parts};
use serde_json::{Map, Value};

use super::host::Domains;
use crate::guard;

/// Prints the version of botocore, and its model of S3.
const PRINT: &str = "import botocore, botocore.loaders, json\n\
                     print(botocore.__version__)\n\
                     print(json.dumps(botocore.loaders.Loader().load_service_model('s3', 'service-2')))";
/// Older names that the model has for operations, and their present ones.
const RENAMED: [(&str, &str); 4] = [
    ("GetBucketLifecycle", "GetBucketLifecycleConfiguration"),
    ("GetBucketNotification", "GetBucketNotificationConfiguration"),
    ("PutBucketLifecycle", "PutBucketLifecycleConfiguration"),
    ("PutBucketNotification", "PutBucketNotificationConfiguration"),
];

/// The newest model among all installed Python interpreters.
fn model() -> Value {
    let tools = std::env::var_os("TOOLS").map(PathBuf::from);
    let tools = tools.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cache/holdfast-tools")));
    let of_tools = tools.map(|tools| tools.join("clients/bin/python"));
    let mut found = Vec::new();
    for python in of_tools.into_iter().chain([PathBuf::from("python3")]) {
        let Ok(output) = Command::new(&python).args(["-c", PRINT]).output() else { continue };
        let text = String::from_utf8(output.stdout).expect("JSON is UTF-8");
        let Some((version, model)) = text.split_once('\n') else { continue };
        let version: Vec<u32> = version.split('.').filter_map(|number| number.parse().ok()).collect();
        found.push((version, model.to_owned()));
    }
    let (version, model) = found.into_iter().max().expect("a Python with botocore: make tools");
    println!("botocore {version:?}");
    serde_json::from_str(&model).expect("the model is JSON")
}

fn members(shape: &Value) -> impl Iterator<Item = (&str, &Value)> {
    shape["members"].as_object().into_iter().flat_map(Map::iter).map(|(name, member)| (name.as_str(), member))
}

/// The name on the wire.
fn named<'a>(name: &'a str, member: &'a Value) -> &'a str {
    member["locationName"].as_str().unwrap_or(name)
}

/// The members that an operation needs.
fn required(input: &Value) -> Vec<&str> {
    input["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// A request for an operation, with all that it needs.
fn request(operation: &Value, input: &Value, parameter: Option<&str>) -> Builder {
    let target = operation["http"]["requestUri"].as_str().expect("a target");
    let mut target = target.replace("{Bucket}", "bucket").replace("{Key+}", "key");
    let required = required(input);
    let mut headers = vec![("host", "s3.test"), ("content-length", "0")];
    let mut parameters: Vec<&str> = parameter.into_iter().collect();
    for (name, member) in members(input).filter(|(name, _)| required.contains(name)) {
        match member["location"].as_str() {
            Some("querystring") if Some(named(name, member)) != parameter => parameters.push(named(name, member)),
            Some("header") => headers.push((named(name, member), "1")),
            _ => {}
        }
    }
    for name in parameters {
        target += if target.contains('?') { "&" } else { "?" };
        target += &format!("{name}={}", if name == "select-type" { "2" } else { "1" });
    }
    let method = operation["http"]["method"].as_str().expect("a method");
    let request = http::Request::builder().method(method).uri(target);
    headers.into_iter().fold(request, |request, (name, value)| request.header(name, value))
}

fn inspect(request: Builder) -> Result<Operation, GuardRefusal> {
    let parts: Parts = request.body(()).expect("a request").into_parts().0;
    let domains = Domains::new(&[]).expect("no domains");
    guard::inspect(&parts, &domains, &Limits::default()).map(|inspected| inspected.operation)
}

/// The elements of a document, each with its path, as an example of the document.
fn documents(model: &Value, shape: &str, around: &[&str], found: &mut Vec<(String, String)>) {
    let shape = &model["shapes"][shape];
    for (name, member) in members(shape).filter(|(_, member)| member["xmlAttribute"].is_null()) {
        let name = named(name, member);
        let path: Vec<&str> = around.iter().copied().chain([name]).collect();
        // No S3 document is this deep, but some elements are recursive.
        if path.len() > 8 {
            continue;
        }
        let open: String = path.iter().map(|name| format!("<{name}>")).collect();
        let close: String = path.iter().rev().map(|name| format!("</{name}>")).collect();
        found.push((path[1..].join("/"), open + &close));
        let of = &model["shapes"][member["shape"].as_str().expect("a shape")];
        let (inner, path) = match of["type"].as_str() {
            Some("list") => {
                let item = named("member", &of["member"]);
                let flat = of["flattened"] == true || member["flattened"] == true;
                (of["member"]["shape"].as_str(), if flat { path } else { path.into_iter().chain([item]).collect() })
            }
            _ => (member["shape"].as_str(), path),
        };
        documents(model, inner.expect("a shape"), &path, found);
    }
}

#[test]
fn all_that_s3_has_is_known_or_refused() {
    let model = model();
    let (mut known, mut refused) = (0, Vec::new());
    for (name, operation) in model["operations"].as_object().expect("operations") {
        let input = operation["input"]["shape"].as_str().map_or(&Value::Null, |shape| &model["shapes"][shape]);
        let name = RENAMED.iter().find(|(old, _)| old == name).map_or(name.as_str(), |(_, new)| new);
        let found = match inspect(request(operation, input, None)) {
            Ok(found) => {
                // Only its host and `x-id`, which the model lacks, identify this operation.
                assert!(found.name() == name || name == "ListDirectoryBuckets", "{name} is taken for {}", found.name());
                known += 1;
                found
            }
            Err(refusal) => {
                assert_eq!(refusal.status, 501, "{name}: {refusal}");
                refused.push(name.to_owned());
                continue;
            }
        };
        let mut judge = |what: &str, result: Result<(), GuardRefusal>| match result {
            Ok(()) => {}
            Err(refusal) if refusal.status == 501 => refused.push(format!("{name} {what}")),
            Err(refusal) => panic!("{name} {what}: {refusal}"),
        };
        for (member, of) in members(input) {
            let wire = named(member, of);
            // Every request of the test has one already.
            if wire == "Content-Length" {
                continue;
            }
            match of["location"].as_str() {
                // Required members are already in every request of the operation.
                Some("header") if required(input).contains(&member) => {}
                Some("header") => judge(wire, inspect(request(operation, input, None).header(wire, "1")).map(drop)),
                Some("querystring") => {
                    let value = request(operation, input, Some(wire));
                    judge(wire, if wire == "list-type" { Ok(()) } else { inspect(value).map(drop) });
                }
                Some(_) => {}
                None if found.row().support == OperationSupport::Refused || of["streaming"] == true => {}
                None => {
                    let mut elements = Vec::new();
                    documents(&model, of["shape"].as_str().expect("a shape"), &[wire], &mut elements);
                    elements.iter().for_each(|(path, text)| judge(path, xml::plain(found, text.as_bytes()).map(drop)));
                }
            }
        }
    }
    println!("{known} operations are known; refused are {refused:#?}");
    assert!(known > 100, "the model was read");
}
