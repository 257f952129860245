//! Sequences of IAM requests. Every result is well-formed XML, reads and refusals change nothing, the root group accepts
//! every change, and no record outlives its owner.

use std::sync::LazyLock;

use arbitrary::Unstructured;
use holdfast::iam_simulation::{actions, run as request};
use holdfast_gateway::iam::only_reads;
use holdfast_gateway::query_api::QueryForm;
use holdfast_gateway_iam::policy::Policy;
use holdfast_wire::identity::{Identities, RecordName};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::Reader;
use quick_xml::events::Event;

use super::{Edit, one, word};

const POLICY: &str = r#"{"Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#;
const TRUST: &str = r#"{"Statement":{"Effect":"Allow","Action":"sts:*","Principal":{"AWS":"arn:aws:iam:::user/a"}}}"#;
const ARNS: [&str; 3] =
    ["arn:aws:iam:::policy/a", "arn:aws:iam::000000000000:policy/p/b", "arn:aws:iam::aws:policy/AmazonS3FullAccess"];

/// The identities that every input starts from.
static INITIAL: LazyLock<Identities> = LazyLock::new(|| {
    let mut now = Identities::default();
    for text in [
        "Action=CreateUser&UserName=a".to_owned(),
        "Action=CreateGroup&GroupName=a".to_owned(),
        format!("Action=CreateRole&RoleName=a&AssumeRolePolicyDocument={TRUST}"),
        format!("Action=CreatePolicy&PolicyName=a&PolicyDocument={POLICY}"),
    ] {
        assert!(send(&mut now, &text), "{text}");
    }
    now
});

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

/// Returns whether the first generated request was accepted.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let mut now = INITIAL.clone();
    let (all, mut accepted) = (Vec::from_iter(actions()), None);
    while !u.is_empty() {
        let &(action, parameters) = one(u, &all)?;
        let mut text = format!("Action={action}");
        for parameter in parameters.split_whitespace() {
            text.push_str(&field(u, action, parameter)?);
        }
        let mut bytes = text.into_bytes();
        if u.ratio(1, 16)? {
            Edit::of(u, bytes.len())?.apply(&mut bytes);
        }
        let is_accepted = send(&mut now, &String::from_utf8_lossy(&bytes));
        accepted = accepted.or(Some(is_accepted));
    }
    Ok(accepted == Some(true))
}

/// One parameter, which usually has a plausible value.
fn field(u: &mut Unstructured<'_>, action: &str, parameter: &str) -> arbitrary::Result<String> {
    let (name, values): (&str, &[&str]) = match parameter {
        "PolicyArn" => (parameter, &ARNS),
        "PolicyDocument" if action != "UpdateAssumeRolePolicy" => (parameter, &[POLICY]),
        "PolicyDocument" | "AssumeRolePolicyDocument" => (parameter, &[TRUST]),
        "Path" | "NewPath" | "PathPrefix" => (parameter, &["/", "/p/", "/<&>/"]),
        "VersionId" => (parameter, &["v1", "v2"]),
        "SetAsDefault" | "OnlyAttached" => (parameter, &["true", "false"]),
        "Description" => (parameter, &["", "</Description>"]),
        "Tags" => ("Tags.member.1.Key", &["a", "b"]),
        "TagKeys" => ("TagKeys.member.1", &["a", "b"]),
        _ if parameter.ends_with("Name") => (parameter, &["a", "a", "a", "b"]),
        _ => return Ok(String::new()),
    };
    let value = if u.ratio(1, 16)? { word(u, 8, "")? } else { (*one(u, values)?).to_owned() };
    Ok(format!("&{name}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC)))
}

fn send(now: &mut Identities, text: &str) -> bool {
    let (Ok(form), before) = (QueryForm::parse(text), now.clone()) else { return false };
    let result = request(now, &form);
    if result.is_err() || form.value("Action").is_some_and(only_reads) {
        assert_eq!(*now, before, "{text}");
    }
    let has_changed = *now != before;
    for (name, document) in now.policies.iter().filter(|_| has_changed) {
        assert!(Policy::identity(document).is_ok(), "{text}: {name}");
        let record = RecordName::parse(name);
        assert!(!matches!(record, Some(RecordName::Unknown(_))), "{text}: {name}");
        if let Some(RecordName::Inline { kind, owner, .. } | RecordName::Details { kind, name: owner }) = record {
            let is_inline = matches!(record, Some(RecordName::Inline { .. }));
            assert!(now.has(kind, owner), "{text}: {name}");
            let holders = Vec::from_iter(now.holders_of(name).map(|(kind, holder)| (kind, holder.as_str())));
            assert_eq!(holders, Vec::from_iter(is_inline.then_some((kind, owner))), "{text}");
        }
    }
    let Ok(result) = result else { return false };
    let xml = format!("<Result>{result}</Result>");
    let mut reader = Reader::from_str(&xml);
    while !matches!(reader.read_event().unwrap_or_else(|error| panic!("{error}: {xml}")), Event::Eof) {}
    true
}
