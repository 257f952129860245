//! Derives the request ID of a write from the client's request, so that a retry through any gateway is applied once.
//!
//! The AWS SDKs send the same `amz-sdk-invocation-id` in each attempt. The client chooses it, so it is hashed together
//! with the caller and with everything that the request means: no other request gets the same ID.

use holdfast_gateway_protocol::body::ReceivedBody;
use holdfast_gateway_protocol::header::{ACK, READ, SEQ};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use holdfast_wire::id::RequestId;
use http::Extensions;
use sha2::{Digest, Sha256};

use super::{Call, SignedHead};
use crate::guard::version_2;

const INVOCATION_ID: &str = "amz-sdk-invocation-id";
/// Counts an SDK's attempts, as in `attempt=1; max=3`.
const SDK_REQUEST: &str = "amz-sdk-request";
/// A proxy may repeat an SDK's first attempt. A body up to this size is worth receiving to find that out.
const REPEATED_FIRST_ATTEMPT_BYTES: i64 = 16 << 20;
/// The idempotency token of RenameObject. An application may reuse it in another invocation.
const CLIENT_TOKEN: &str = "x-amz-client-token";
/// Marks the user agent of the AWS SDK for C++. A forked process inherits its generator of invocation IDs, so
/// different calls get the same ID.
const CPP_SDK: &str = "aws-sdk-cpp/";

/// The prefixes of the headers that S3 operations read. Proxies add others, which differ between attempts.
const MEANINGFUL: [&str; 7] = ["x-amz-", "x-holdfast-", "x-minio-", "content-", "if-", "cache-control", "expires"];
/// Headers and query parameters that belong to one attempt.
const PER_ATTEMPT: [&str; 13] = [
    "x-amz-algorithm",
    "x-amz-cf-id",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
    "x-amz-user-agent",
    "content-length",
    ACK,
    READ,
    SEQ,
];

/// One call of a client's SDK, which may take several attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// Covers everything except an uploaded body.
    id: RequestId,
    uploads_body: bool,
}

impl Invocation {
    /// Returns `None` if the client does not identify its retries, or the request has not been authorized.
    pub fn of(call: &Call) -> Option<Self> {
        let target = &call.permit().ok()?.intent().target;
        let caller = call.who()?.access_key().unwrap_or_default();
        Self::new(
            call.operation,
            &call.head,
            [caller, &target.bucket, &target.key, call.document().unwrap_or_default()],
        )
    }

    /// The [`request_id`](Self::request_id) of the request with these extensions.
    pub fn request_id_in(extensions: &Extensions) -> Option<RequestId> {
        Self::of(Call::of(extensions)?).map(Self::request_id)
    }

    /// Whether an upload of `length` bytes may repeat one that was applied. Only its body identifies it, so it must
    /// reach its shard even if a new upload would be refused.
    pub fn may_repeat_upload(extensions: &Extensions, length: Option<i64>) -> bool {
        let Some(call) = Call::of(extensions) else { return false };
        let header = |name: &str| call.head.headers.get(name).and_then(|value| value.to_str().ok());

        let is_first = Self::attempt(&call.head) == Some(1);
        let is_large = length.is_none_or(|length| length > REPEATED_FIRST_ATTEMPT_BYTES);
        header(INVOCATION_ID).is_some() && !(is_first && is_large)
    }

    /// The number of the attempt, from 1, if the client counts them.
    pub fn attempt(head: &SignedHead) -> Option<u32> {
        let fields = head.headers.get(SDK_REQUEST)?.to_str().ok()?;
        fields.split(';').find_map(|field| field.trim().strip_prefix("attempt="))?.parse().ok()
    }

    fn new(operation: Operation, head: &SignedHead, facts: [&str; 4]) -> Option<Self> {
        let header = |name: &str| head.headers.get(name).filter(|value| !value.is_empty());
        let agent = header("user-agent").map(|agent| String::from_utf8_lossy(agent.as_bytes()));
        let reuses_ids = agent.is_some_and(|agent| agent.contains(CPP_SDK));
        let invocation_id = header(INVOCATION_ID).filter(|_| !reuses_ids);
        let token = match operation {
            // The meaning of a form is in its fields, and no SDK sends one.
            Operation::PostObject => None,
            Operation::RenameObject => header(CLIENT_TOKEN).or(invocation_id),
            _ => invocation_id,
        }?;
        let is_stable = |name: &str| !PER_ATTEMPT.iter().any(|known| known.eq_ignore_ascii_case(name));
        let mut parameters: Vec<_> = query::pairs(head.uri.query().unwrap_or_default())
            .filter(|pair| is_stable(&pair.name) && !version_2::SIGNATURE.contains(&&*pair.name))
            .collect();
        parameters.sort_by(|one, other| one.name.cmp(&other.name));
        let mut headers: Vec<_> = head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
        headers.retain(|(name, _)| MEANINGFUL.iter().any(|prefix| name.starts_with(prefix)) && is_stable(name));
        headers.sort_by_key(|(name, _)| *name);

        let mut hash = Sha256::new();
        let mut add = |bytes: &[u8]| {
            hash.update((bytes.len() as u64).to_be_bytes());
            hash.update(bytes);
        };
        add(token.as_bytes());
        add(operation.name().as_bytes());
        facts.iter().for_each(|fact| add(fact.as_bytes()));
        add(&(parameters.len() as u64).to_be_bytes());
        for pair in &parameters {
            add(pair.name.as_bytes());
            add(pair.value.as_bytes());
        }
        for (name, value) in headers {
            add(name.as_bytes());
            add(value);
        }
        let uploads_body = matches!(operation, Operation::PutObject | Operation::UploadPart);
        Some(Self { id: RequestId::of_client(&hash.finalize().into()), uploads_body })
    }

    /// The ID of a write that brings no data.
    pub fn request_id(self) -> RequestId {
        self.id
    }

    /// The ID of a write that stores `body`. The data of a copy does not count, because its source may change between
    /// two attempts.
    pub fn request_id_with(self, body: &ReceivedBody) -> RequestId {
        match self.uploads_body {
            true => self.id.derive(format!("{} {} {}", body.len, body.etag, body.checksum.value).as_bytes()),
            false => self.id,
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::checksum::full;
    use holdfast_wire::object::ChecksumAlgorithm;

    use super::*;

    const FACTS: [&str; 4] = ["ann", "bucket", "key", ""];
    const SDK: (&str, &str) = (INVOCATION_ID, "1");

    fn of(operation: Operation, uri: &str, headers: &[(&str, &str)], facts: [&str; 4]) -> Option<Invocation> {
        let request =
            headers.iter().fold(http::Request::put(uri), |request, (name, value)| request.header(*name, *value));
        Invocation::new(operation, &SignedHead::of(&request.body(()).unwrap().into_parts().0), facts)
    }

    fn put(uri: &str, headers: &[(&str, &str)]) -> Option<Invocation> {
        of(Operation::PutObject, uri, headers, FACTS)
    }

    #[test]
    fn attempts_differ_in_signature_route_and_order() {
        let first = put("/?a=1&b=2", &[SDK, ("if-match", "x"), ("x-amz-meta-a", "1")]).unwrap();
        let added = [("x-amz-date", "2"), ("amz-sdk-request", "attempt=2"), ("host", "b"), ("x-forwarded-for", "c")];
        let headers = [&[("x-amz-meta-a", "1"), ("if-match", "x"), SDK][..], &added].concat();
        assert_eq!(put("/?b=2&a=1&X-Amz-Signature=s", &headers), Some(first));
    }

    #[test]
    fn every_difference_in_meaning_is_another_request() {
        let mut all = vec![put("/", &[SDK]), put("/", &[(INVOCATION_ID, "2")]), put("/?versionId=1", &[SDK])];
        for name in ["if-none-match", "content-type", "cache-control", "expires", "x-amz-tagging", "x-amz-meta-a"] {
            all.extend(["1", "2"].map(|value| put("/", &[SDK, (name, value)])));
        }
        for at in 0..FACTS.len() {
            let mut facts = FACTS;
            facts[at] = "other";
            all.push(of(Operation::PutObject, "/", &[SDK], facts));
        }
        all.push(of(Operation::PutObject, "/", &[SDK], ["an", "nbucket", "key", ""]));
        all.push(of(Operation::DeleteObject, "/", &[SDK], FACTS));
        let ids: std::collections::BTreeSet<_> = all.iter().map(|one| one.unwrap().request_id()).collect();
        assert_eq!(ids.len(), all.len());
    }

    #[test]
    fn the_body_counts_for_an_upload_and_not_for_a_copy() {
        let body = |etag: &str, sum: u8| ReceivedBody {
            len: 1,
            etag: etag.to_owned(),
            checksum: full(ChecksumAlgorithm::Crc32, &[sum; 4]),
        };
        let (upload, copy) = (put("/", &[SDK]).unwrap(), of(Operation::CopyObject, "/", &[SDK], FACTS).unwrap());
        assert_ne!(upload.request_id_with(&body("a", 0)), upload.request_id_with(&body("b", 0)));
        assert_ne!(upload.request_id_with(&body("a", 0)), upload.request_id_with(&body("a", 1)));
        assert_eq!(copy.request_id_with(&body("a", 0)), copy.request_id());
    }

    #[test]
    fn the_ids_of_the_cpp_sdk_do_not_identify_a_call() {
        assert_eq!(put("/", &[SDK, ("user-agent", "app/1 aws-sdk-cpp/1.11.920 ua/2.1")]), None);
        assert!(put("/", &[SDK, ("user-agent", "aws-sdk-java/2.31.0")]).is_some());
    }

    #[test]
    fn only_a_rename_is_identified_by_its_token() {
        assert_eq!(put("/", &[(CLIENT_TOKEN, "t"), (INVOCATION_ID, "")]), None);
        let rename = |id| of(Operation::RenameObject, "/", &[(CLIENT_TOKEN, "t"), (INVOCATION_ID, id)], FACTS).unwrap();
        assert_eq!(rename("1"), rename("2"));
    }
}
