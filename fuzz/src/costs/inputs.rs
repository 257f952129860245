//! An ordinary input for each parser, and the inputs that once had a quadratic cost. S3 requests pass through a whole
//! gateway.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use holdfast::fuzzing::{decrypt, provisioned_users, translate_policy};
use holdfast_gateway::call::FormFields;
use holdfast_gateway::form::policy::PostPolicy;
use holdfast_gateway::sts::jwt::{KeySet, claimed_issuer};
use holdfast_gateway_iam::policy::pattern::Pattern;
use holdfast_gateway_iam::policy::{ConditionFacts, Policy, PolicyKind};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml;
use holdfast_gateway_sync::replication::protocol::{SentContent, validate};
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use holdfast_wire::object::{Object, ObjectPart};
use serde_json::{Map, Value, json};

use super::Parser;
use crate::second::http::Request;
use crate::stand::{Answer, FuzzGateway, SECRET_KEY};
use crate::targets::configuration::within;
use crate::targets::{mc, notification, partner, scope, signed};

pub const PARSERS: &[Parser] = &[
    Parser {
        name: "DeleteObjects, unsigned",
        input: |scale| unsigned_delete(deletion("", 100 * scale)),
        run: status::<403>,
    },
    Parser {
        name: "Query with many parameters, unsigned",
        input: |scale| {
            unsigned("GET", &format!("/bucket/k?{}", each(200 * scale, |n| format!("p{n}=1&"))), &[], String::new())
        },
        run: status::<403>,
    },
    Parser {
        name: "Wrong signature that repeats a long header",
        input: |scale| {
            let (scope, names) = (scope(0), "a;".repeat(700 * scale));
            let target = format!(
                "/bucket/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={}/{}&X-Amz-Date={}&X-Amz-Expires=600\
                 &X-Amz-SignedHeaders={names}host&X-Amz-Signature={:064}",
                scope.access,
                scope.text(),
                scope.time,
                0
            );
            unsigned("GET", &target, &[("a", &"v".repeat(1500 * scale))], String::new())
        },
        run: status::<400>,
    },
    Parser {
        name: "XML with namespaces on every element, unsigned",
        input: |scale| {
            let object = format!("<Object{}><Key>k</Key></Object>", namespaces(16..32));
            unsigned_delete(format!("<Delete{}>{}</Delete>", namespaces(0..16), object.repeat(100 * scale)))
        },
        run: status::<403>,
    },
    Parser {
        name: "XML with too many namespaces, unsigned",
        input: |scale| unsigned_delete(deletion(&namespaces(0..6000 * scale), 1)),
        run: status::<400>,
    },
    Parser {
        name: "XML with too many levels, unsigned",
        input: |scale| unsigned_delete("<a>".repeat(40_000 * scale)),
        run: status::<400>,
    },
    Parser {
        name: "XML with character references, unsigned",
        input: |scale| {
            unsigned_delete(within("Delete", &within("Object", &within("Key", &"&#34;".repeat(4000 * scale)))))
        },
        run: status::<403>,
    },
    Parser {
        name: "CompleteMultipartUpload, unsigned",
        input: |scale| unsigned("POST", "/bucket/k?uploadId=1", &[], completion(1000 * scale)),
        run: status::<403>,
    },
    Parser { name: "Bucket tags", input: |scale| put("/bucket?tagging", tags(5 * scale, "v")), run: status::<204> },
    Parser {
        name: "ACL, unsigned",
        input: |scale| unsigned("PUT", "/bucket/k?acl", &[], acl(10 * scale)),
        run: status::<403>,
    },
    Parser { name: "CORS configuration", input: |scale| put("/bucket?cors", cors(10 * scale)), run: status::<200> },
    Parser {
        name: "Website configuration",
        input: |scale| put("/bucket?website", website(5 * scale)),
        run: status::<200>,
    },
    Parser {
        name: "Notification configuration",
        input: |scale| put("/bucket?notification", notifications(10 * scale)),
        run: status::<200>,
    },
    Parser {
        // The bucket is looked up after the rules have been validated.
        name: "Lifecycle configuration",
        input: |scale| put("/missing?lifecycle", lifecycle(100 * scale, "logs")),
        run: status::<404>,
    },
    Parser {
        name: "Replication configuration",
        input: |scale| replication(100 * scale).into(),
        run: |input| {
            ReplicationRules::parse(&xml::plain(Operation::PutBucketReplication, input).unwrap()).unwrap();
        },
    },
    Parser {
        name: "Bucket policy",
        input: |scale| put("/bucket?policy", policy(14 * scale).to_string()),
        run: status::<204>,
    },
    Parser {
        name: "Policy with many condition keys",
        input: |scale| {
            let keys: Map<_, _> = (0..140 * scale).map(|n| (format!("a:{n}"), json!(1))).collect();
            let statement =
                json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": { "NumericEquals": keys } });
            json!({ "Statement": statement }).to_string().into()
        },
        run: |input| {
            let text = str::from_utf8(input).unwrap();
            Policy::parse_replacing(text, PolicyKind::Identity, "", Some(text)).unwrap();
        },
    },
    Parser {
        name: "Wildcard and header that both grow",
        input: |scale| format!("*{}b {}", "a".repeat(800 * scale), "a".repeat(1600 * scale)).into(),
        run: mismatch,
    },
    Parser {
        name: "Header against 1,000 characters between two stars",
        input: |scale| format!("*{}b* {}", "a?".repeat(500), "a".repeat(1600 * scale)).into(),
        run: mismatch,
    },
    Parser {
        name: "Policy variables and header that both grow",
        input: |scale| format!("{} {}", "${aws:referer}".repeat(140 * scale), "a".repeat(1600 * scale)).into(),
        run: mismatch,
    },
    Parser {
        name: "POST form with tags, unsigned",
        input: |scale| form(&[("key", "k"), ("x-amz-tagging", &each(1000 * scale, |n| format!("{n}&")))], "f"),
        run: status::<403>,
    },
    Parser {
        name: "POST form that repeats a long file name, unsigned",
        input: |scale| form(&[("key", &"${filename}".repeat(500 * scale))], &"f".repeat(6000 * scale)),
        run: status::<400>,
    },
    Parser {
        name: "POST policy",
        input: |scale| {
            let conditions = vec![json!(["starts-with", "$content-type", "a"]); 100 * scale];
            STANDARD
                .encode(json!({ "expiration": "2100-01-01T00:00:00Z", "conditions": conditions }).to_string())
                .into()
        },
        run: |input| {
            let types = "a,".repeat(input.len() / 2) + "a";
            let fields = FormFields::from([("content-type", types.as_str())]);
            PostPolicy::parse(str::from_utf8(input).unwrap()).unwrap().judge(&fields, "bucket", 0, 0).unwrap();
        },
    },
    Parser {
        name: "STS form, unsigned",
        input: |scale| token_request(each(600 * scale, |n| format!("p{n}=1&"))),
        run: status::<400>,
    },
    Parser {
        name: "Web identity token",
        input: |scale| {
            let audiences: Vec<_> = (0..200 * scale).map(|n| format!("audience-{n}")).collect();
            let claims = json!({ "iss": "https://idp.test", "sub": "ann", "aud": audiences, "exp": 1 });
            format!("e30.{}.", URL_SAFE_NO_PAD.encode(claims.to_string())).into()
        },
        run: |input| assert!(claimed_issuer(str::from_utf8(input).unwrap()).is_ok()),
    },
    Parser {
        name: "Key set of an identity provider",
        input: |scale| {
            let key = json!({ "kty": "RSA", "n": URL_SAFE_NO_PAD.encode([0xab; 256]), "e": "AQAB" });
            json!({ "keys": vec![key; 20 * scale] }).to_string().into()
        },
        run: |input| assert!(KeySet::parse(input).is_some()),
    },
    Parser {
        name: "Request between paired buckets",
        input: |scale| {
            let mut object = Object::default();
            let part = |number| ObjectPart { number, size: 5 << 20, checksum: None, salt: None };
            object.detail.parts = (1..=1000 * scale as u16).map(part).collect();
            object.summary.size = object.detail.parts.iter().map(|part| part.size).sum();
            partner::frame(partner::apply(object, SentContent::Staged), &[]).1
        },
        run: |input| {
            let (request, _) = partner::receive(input, &partner::digest_of(input), 16 << 10).unwrap();
            validate::request(&request, 0).unwrap();
        },
    },
    Parser {
        name: "XML of a remote store's listing",
        input: |scale| {
            let entry = |n| format!("<Contents><Key>logs/{n}</Key><ETag>\"{n:032}\"</ETag><Size>1</Size></Contents>");
            within("ListBucketResult", &each(100 * scale, entry)).into()
        },
        run: |input| assert!(xml::shape::response(str::from_utf8(input).unwrap()).is_some()),
    },
    Parser {
        name: "Provisioning through the admin API",
        input: |scale| {
            let users: Vec<_> =
                (0..120 * scale).map(|n| json!({ "name": format!("user-{n}"), "policies": ["read"] })).collect();
            json!({ "users": users }).to_string().into()
        },
        run: |input| assert!(provisioned_users(input).is_some()),
    },
    Parser {
        name: "Policy of `mc admin`",
        input: |scale| policy(5 * scale).to_string().into(),
        run: |input| drop(translate_policy(input).unwrap()),
    },
    Parser {
        name: "Encrypted body of `mc admin`, with PBKDF2",
        input: |scale| mc::encrypt_body(&vec![b' '; 6000 * scale]),
        run: |input| drop(decrypt(SECRET_KEY.as_bytes(), input).unwrap()),
    },
];

/// Resets the gateway for the next request. This is not part of a parser's cost.
pub fn prepare() {
    FuzzGateway::with(notification::add_target);
}

pub fn ask(request: &[u8]) -> Answer {
    prepare();
    send(request)
}

fn send(request: &[u8]) -> Answer {
    FuzzGateway::resume(|stand| stand.ask([Bytes::copy_from_slice(request)]))
}

fn status<const EXPECTED: u16>(request: &[u8]) {
    let answer = send(request);
    assert_eq!(answer.status, EXPECTED, "{}", answer.text());
}

/// Matches a pattern against the header that follows it, which is also the value of every variable.
fn mismatch(input: &[u8]) {
    struct Header<'a>(&'a str);

    impl ConditionFacts for Header<'_> {
        fn values(&self, _: &str) -> Option<Vec<Cow<'_, str>>> {
            Some(vec![self.0.into()])
        }
    }

    let (pattern, header) = str::from_utf8(input).unwrap().split_once(' ').unwrap();
    assert_eq!(Pattern::new(pattern, true, true).unwrap().matches(header, &Header(header)), Some(false));
}

pub fn each(count: usize, piece: impl Fn(usize) -> String) -> String {
    (0..count).map(piece).collect()
}

pub fn put(target: &str, body: String) -> Vec<u8> {
    signed("PUT", target, body.into()).into()
}

pub fn unsigned(method: &str, target: &str, headers: &[(&str, &str)], body: String) -> Vec<u8> {
    let mut request =
        Request { method: method.to_owned(), target: target.to_owned(), body: body.into(), ..Request::default() };
    request.add("host", "stand");
    headers.iter().for_each(|(name, value)| request.add(name, value));
    request.bytes()
}

pub fn unsigned_delete(body: String) -> Vec<u8> {
    unsigned("POST", "/bucket?delete", &[], body)
}

pub fn token_request(body: String) -> Vec<u8> {
    unsigned("POST", "/", &[("content-type", "application/x-www-form-urlencoded")], body)
}

pub fn form(fields: &[(&str, &str)], file_name: &str) -> Vec<u8> {
    let start = "--edge\r\ncontent-disposition: form-data; name=";
    let fields = each(fields.len(), |n| format!("{start}\"{}\"\r\n\r\n{}\r\n", fields[n].0, fields[n].1));
    let body = format!("{fields}{start}\"file\"; filename=\"{file_name}\"\r\n\r\ndata\r\n--edge--\r\n");
    unsigned("POST", "/bucket", &[("content-type", "multipart/form-data; boundary=edge")], body)
}

pub fn namespaces(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|n| format!(" xmlns:a{n}=\"{n}\"")).collect()
}

pub fn deletion(attributes: &str, keys: usize) -> String {
    format!("<Delete{attributes}>{}</Delete>", each(keys, |n| format!("<Object><Key>logs/2026/{n:040}</Key></Object>")))
}

pub fn completion(parts: usize) -> String {
    let part = |n| format!("<Part><PartNumber>{}</PartNumber><ETag>\"{n:032}\"</ETag></Part>", n + 1);
    within("CompleteMultipartUpload", &each(parts, part))
}

pub fn tags(count: usize, value: &str) -> String {
    within(
        "Tagging",
        &within("TagSet", &each(count, |n| format!("<Tag><Key>key-{n}</Key><Value>{value}</Value></Tag>"))),
    )
}

fn acl(grants: usize) -> String {
    let grantee = "<Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\">";
    let grant = |n| format!("<Grant>{grantee}<ID>{n:064}</ID></Grantee><Permission>READ</Permission></Grant>");
    within("AccessControlPolicy", &within("AccessControlList", &each(grants, grant)))
}

pub fn cors(rules: usize) -> String {
    let rule = |n| format!("<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://*.site-{n}.test</AllowedOrigin>");
    within("CORSConfiguration", &each(rules, |n| within("CORSRule", &rule(n))))
}

pub fn website(rules: usize) -> String {
    let redirect = "<Redirect><ReplaceKeyPrefixWith>new/</ReplaceKeyPrefixWith></Redirect>";
    let rule = |n| {
        format!("<RoutingRule><Condition><KeyPrefixEquals>{n}/</KeyPrefixEquals></Condition>{redirect}</RoutingRule>")
    };
    let index = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
    within("WebsiteConfiguration", &format!("{index}<RoutingRules>{}</RoutingRules>", each(rules, rule)))
}

pub fn notifications(rules: usize) -> String {
    let rule = |n| {
        let filter = format!("<S3Key><FilterRule><Name>prefix</Name><Value>{n}/</Value></FilterRule></S3Key>");
        format!("<Queue>arn:minio:sqs::hook:webhook</Queue><Event>s3:ObjectCreated:*</Event><Filter>{filter}</Filter>")
    };
    within("NotificationConfiguration", &each(rules, |n| within("QueueConfiguration", &rule(n))))
}

pub fn lifecycle(rules: usize, prefix: &str) -> String {
    let action = "<Status>Enabled</Status><Expiration><Days>30</Days></Expiration>";
    let rule = |n| format!("<Rule><ID>{n}</ID><Filter><Prefix>{prefix}{n}</Prefix></Filter>{action}</Rule>");
    within("LifecycleConfiguration", &each(rules, rule))
}

fn replication(rules: usize) -> String {
    let destination = "<Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination>";
    let rule = |n| format!("<Rule><ID>{n}</ID><Status>Enabled</Status><Prefix>{n}/</Prefix>{destination}</Rule>");
    within("ReplicationConfiguration", &format!("<Role></Role>{}", each(rules, rule)))
}

pub fn policy(statements: usize) -> Value {
    let statement = |n| {
        let (sid, resource) = (format!("S{n}"), format!("arn:aws:s3:::bucket/{n}/*"));
        json!({ "Sid": sid, "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": resource })
    };
    json!({ "Version": "2012-10-17", "Statement": (0..statements).map(statement).collect::<Vec<_>>() })
}
