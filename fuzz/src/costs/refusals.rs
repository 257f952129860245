//! A request at a limit is accepted, and the refusal of one past it names the limit.

use holdfast_gateway_protocol::document_limits as limits;

use super::inputs::{
    ask, completion, cors, deletion, each, form, lifecycle, namespaces, notifications, policy, put, tags,
    token_request, unsigned, unsigned_delete, website,
};
use crate::targets::configuration::within;
use crate::targets::signed;

/// A limit, the status of a request that reaches it, the code of one that exceeds it, and a request of a given size.
type Case = (usize, u16, &'static str, fn(usize) -> Vec<u8>);

const TOO_LARGE: &str = "MaxMessageLengthExceeded";
const FORM_TOO_LARGE: &str = "MaxPostPreDataLengthExceededError";

const CASES: &[Case] = &[
    (limits::BODY_BYTES, 403, TOO_LARGE, |len| unsigned_delete(padded(deletion("", 1), len))),
    (limits::COMPLETION_BYTES, 403, TOO_LARGE, |len| {
        unsigned("POST", "/bucket/k?uploadId=1", &[], padded(completion(1), len))
    }),
    (limits::SETTING_BYTES, 204, TOO_LARGE, |len| put("/bucket?tagging", padded(tags(1, "v"), len))),
    (limits::CORS_BYTES, 200, TOO_LARGE, |len| put("/bucket?cors", padded(cors(1), len))),
    (limits::WEBSITE_BYTES, 200, TOO_LARGE, |len| put("/bucket?website", padded(website(1), len))),
    (limits::XML_ATTRIBUTES, 403, "MalformedXML", |count| unsigned_delete(deletion(&namespaces(0..count), 1))),
    (limits::BODY_ELEMENTS, 403, "MalformedXML", |count| {
        unsigned_delete(deletion("", 1) + &*"<!---->".repeat(count - 3))
    }),
    (limits::DELETE_KEYS, 403, "MalformedXML", |count| unsigned_delete(deletion("", count))),
    (limits::COMPLETION_PARTS, 404, "MalformedXML", |count| {
        signed("POST", &format!("/bucket/k?uploadId={}", "0".repeat(32)), completion(count).into()).into()
    }),
    (limits::COMPLETION_PARTS, 403, "MalformedXML", |count| {
        unsigned("POST", "/bucket/k?uploadId=1", &[], within("CompleteMultipartUpload", &"<Part/>".repeat(count)))
    }),
    (limits::BUCKET_TAGS, 204, "BadRequest", |count| put("/bucket?tagging", tags(count, "v"))),
    (limits::TAG_VALUE_CHARS, 204, "InvalidTag", |len| put("/bucket?tagging", tags(1, &"é".repeat(len)))),
    (limits::CORS_RULES, 200, "MalformedXML", |count| put("/bucket?cors", cors(count))),
    (limits::PREFLIGHT_HEADERS, 403, "BadRequest", |count| {
        let names = each(count, |n| format!("h{n},"));
        let (origin, method) = (("origin", "https://site.test"), ("access-control-request-method", "GET"));
        unsigned("OPTIONS", "/bucket/k", &[origin, method, ("access-control-request-headers", &names)], String::new())
    }),
    (limits::WEBSITE_RULES, 200, "InvalidRequest", |count| put("/bucket?website", website(count))),
    (limits::NOTIFICATION_RULES, 200, "InvalidArgument", |count| put("/bucket?notification", notifications(count))),
    (limits::RULES, 404, "MalformedXML", |count| put("/missing?lifecycle", lifecycle(count, "logs"))),
    (limits::RULE_PREFIX_BYTES, 404, "InvalidRequest", |len| {
        put("/missing?lifecycle", lifecycle(1, &"p".repeat(len - 1)))
    }),
    (limits::BLOCKED_ENCRYPTION_TYPES, 200, "MalformedXML", |count| {
        let blocked = within("BlockedEncryptionTypes", &within("EncryptionType", "SSE-C").repeat(count));
        put("/bucket?encryption", within("ServerSideEncryptionConfiguration", &within("Rule", &blocked)))
    }),
    // The indentation does not count.
    (limits::POLICY_BYTES, 204, "MalformedPolicy", |len| {
        let mut policy = policy(1);
        policy["Id"] = "".into();
        policy["Id"] = "i".repeat(len - policy.to_string().len()).into();
        put("/bucket?policy", format!("{policy:#}"))
    }),
    (limits::JSON_DEPTH, 400, "MalformedPolicy", |depth| {
        put("/bucket?policy", "[".repeat(depth) + &*"]".repeat(depth))
    }),
    (limits::STS_FORM_BYTES, 400, "ValidationError", |len| token_request("a".repeat(len))),
    (limits::FORM_FIELD_BYTES, 403, FORM_TOO_LARGE, |len| form(&[("key", "k"), ("x-ignore-a", &"a".repeat(len))], "f")),
    (limits::FORM_FIELDS, 403, FORM_TOO_LARGE, |count| form(&vec![("key", "k"); count - 1], "f")),
];

fn padded(document: String, len: usize) -> String {
    let padding = " ".repeat(len - document.len());
    document + padding.as_str()
}

#[test]
fn each_limit_is_exact_and_named() {
    let mut failed = Vec::new();
    for &(max, status, code, request) in CASES {
        let [at, past] = [max, max + 1].map(|size| ask(&request(size)));
        let names_limit = |message: Option<String>| message.is_some_and(|text| text.contains(&format!(" {max}")));
        if at.status != status || names_limit(at.element("Message")) {
            failed.push(format!("at {max}: {} {}", at.status, at.text()));
        }
        if past.status != 400 || past.code() != code || !names_limit(past.element("Message")) {
            failed.push(format!("past {max}: {} {}", past.status, past.text()));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
