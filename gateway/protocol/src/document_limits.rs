//! The limits of the documents that Holdfast parses or stores. `docs/limits.md` has the same table, and a test compares
//! the two.
//!
//! A limit is checked when a document arrives. Lowering one must not affect the reading of what is already stored.

use holdfast_wire::acl::Acl;
use holdfast_wire::feed::READERS_MAX;
use holdfast_wire::id::KEY_BYTES_MAX;

use crate::operation::Operation;

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DocumentLimit {
    pub document: &'static str,
    /// What is counted.
    pub measure: &'static str,
    /// The largest value that is accepted.
    pub max: usize,
    /// The corresponding limit of AWS, if it is known.
    pub aws: Option<usize>,
}

macro_rules! limits {
    ($($document:literal { $($name:ident = $max:expr, $measure:literal $(, aws $aws:expr)?;)* })*) => {
        $($(
            #[doc = concat!($document, ": ", $measure, ".")]
            pub const $name: usize = $max;
        )*)*

        /// All limits, in the order of the documentation.
        pub const ALL: &[DocumentLimit] = &[$($(
            DocumentLimit { document: $document, measure: $measure, max: $name, aws: limits!(@aws $($aws)?) },
        )*)*];
    };
    (@aws) => { None };
    (@aws $aws:expr) => { Some($aws) };
}

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

limits! {
    "Signature" {
        // The header's value is hashed, and shown in an error, once for each occurrence.
        SIGNED_HEADER_REPEATS = 4, "occurrences of one name in SignedHeaders";
    }
    "Any XML" {
        XML_DEPTH = 32, "levels of nesting";
        XML_ATTRIBUTES = 16, "attributes of one element";
        XML_NAMESPACES = 32, "different namespace declarations";
        XML_NAME_BYTES = 512, "bytes of an element's name, or of one attribute";
    }
    "Any JSON" {
        // This is the fixed limit of serde_json.
        JSON_DEPTH = 127, "levels of nesting";
    }
    "S3 request body, unless listed below" {
        BODY_BYTES = 2 * MIB, "bytes", aws 2 * MIB;
        BODY_ELEMENTS = 10_000, "XML elements";
    }
    "CompleteMultipartUpload" {
        COMPLETION_BYTES = 2560 * KIB, "bytes", aws 2560 * KIB;
        // Some clients write an element for every checksum algorithm, even if it is empty.
        COMPLETION_ELEMENTS = 140_000, "XML elements";
        COMPLETION_PARTS = 10_000, "parts", aws 10_000;
    }
    "DeleteObjects" {
        DELETE_KEYS = 1000, "keys", aws 1000;
    }
    "Tags, ACL, CreateBucket" {
        SETTING_BYTES = 256 * KIB, "bytes", aws 200 * KIB;
        SETTING_ELEMENTS = 2000, "XML elements";
    }
    "Tags" {
        OBJECT_TAGS = 10, "tags of an object", aws 10;
        BUCKET_TAGS = 50, "tags of a bucket", aws 50;
        TAG_KEY_CHARS = 128, "characters of a key", aws 128;
        TAG_VALUE_CHARS = 256, "characters of a value", aws 256;
    }
    "ACL" {
        ACL_GRANTS = Acl::GRANTS_MAX, "grants", aws 100;
    }
    "CORS configuration" {
        CORS_BYTES = 64 * KIB, "bytes", aws 64 * KIB;
        CORS_RULES = 100, "rules", aws 100;
    }
    "CORS preflight" {
        PREFLIGHT_HEADERS = 256, "requested headers";
    }
    "Website configuration" {
        WEBSITE_BYTES = 128 * KIB, "bytes", aws 128 * KIB;
        WEBSITE_RULES = 50, "routing rules", aws 50;
    }
    "Lifecycle or replication configuration" {
        RULE_ELEMENTS = 100_000, "XML elements";
        RULES = 1000, "rules", aws 1000;
        RULE_ID_CHARS = 255, "characters of a rule's ID", aws 255;
        RULE_PREFIX_BYTES = KEY_BYTES_MAX, "bytes of a prefix", aws 1024;
    }
    "Encryption or replication configuration" {
        KMS_KEY_ID_BYTES = 2048, "bytes of a KMS key ID", aws 2048;
    }
    "Encryption configuration" {
        BLOCKED_ENCRYPTION_TYPES = 16, "blocked encryption types";
    }
    "Notification configuration" {
        // Stored rules are validated again when they are read, so a released gateway would reject more than this.
        NOTIFICATION_BYTES = 64 * KIB, "bytes as stored";
        NOTIFICATION_RULES = 100, "rules", aws 100;
        NOTIFICATION_TARGETS = READERS_MAX, "different targets";
        NOTIFICATION_ID_BYTES = 255, "bytes of a rule's ID";
        NOTIFICATION_FILTER_BYTES = KEY_BYTES_MAX, "bytes of a prefix or suffix", aws 1024;
    }
    "Policy" {
        // Stored policies are parsed with this limit too.
        POLICY_BYTES = 20 * KIB, "bytes", aws 20 * KIB;
    }
    "User, group, role or policy" {
        // AWS allows 64 characters for users and roles.
        IDENTITY_NAME_CHARS = 128, "characters of the name", aws 128;
        IDENTITY_PATH_CHARS = 512, "characters of the path", aws 512;
        IDENTITY_DESCRIPTION_CHARS = 1000, "characters of the description", aws 1000;
        IDENTITY_TAGS = 50, "tags", aws 50;
        POLICY_VERSIONS = 5, "versions of a policy", aws 5;
    }
    "Session policy" {
        SESSION_POLICY_BYTES = 2048, "bytes", aws 2048;
    }
    "STS request, with its web identity token" {
        STS_FORM_BYTES = 64 * KIB, "bytes";
    }
    "IAM request" {
        // A policy and 50 tags, all percent-encoded.
        IAM_FORM_BYTES = 256 * KIB, "bytes";
    }
    "POST form" {
        // Session tokens are long.
        FORM_BYTES = 256 * KIB, "bytes before the file", aws 20 * KIB;
        FORM_FIELD_BYTES = 64 * KIB, "bytes of one field, such as the policy", aws 20 * KIB;
        FORM_IGNORED_BYTES = 16 * MIB, "bytes after the file";
        FORM_FIELDS = 100, "fields";
        POST_POLICY_CONDITIONS = 1000, "conditions of the policy";
    }
    "Archive that is extracted" {
        // It is held in memory until it has been verified.
        ARCHIVE_VERIFIED_BYTES = 128 * MIB, "bytes, if only a checksum of the whole protects it";
        ARCHIVE_HEADER_BYTES = 16 * KIB, "bytes of one extended header";
    }
    "User metadata" {
        METADATA_BYTES = 2 * KIB, "bytes", aws 2 * KIB;
    }
    "SSE-KMS encryption context" {
        ENCRYPTION_CONTEXT_BYTES = 4 * KIB, "bytes";
    }
    "Request between paired buckets" {
        // The record of an object with 10,000 parts takes about a third of it.
        REPLICA_HEAD_BYTES = 4 * MIB, "bytes before the object's data";
    }
    "Message between paired sites" {
        // A snapshot has all replicated identities, and before format 5 the settings of all buckets.
        // With its secrets encrypted, it must fit one batch of log entries at the standby, which is limited to 64 MiB.
        SITE_BYTES = 32 * MIB, "bytes";
    }
    "Admin API request" {
        ADMIN_BYTES = 64 * KIB, "bytes";
    }
    "`mc admin` request" {
        MC_ADMIN_BYTES = 64 * KIB, "bytes";
    }
    "Console sign-in" {
        SIGN_IN_BYTES = 8 * KIB, "bytes";
    }
    "Other console request, unless it goes to S3" {
        // A request to undelete objects lists their keys.
        CONSOLE_BYTES = MIB, "bytes";
    }
    "Response of a remote store" {
        REMOTE_BYTES = 8 * MIB, "bytes";
        REMOTE_ELEMENTS = 500_000, "XML elements";
    }
    "Response of an identity provider" {
        PROVIDER_BYTES = 256 * KIB, "bytes";
    }
}

/// The limits of a request body that is a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyLimit {
    pub bytes: usize,
    /// Comments, CDATA sections and processing instructions count as elements.
    pub elements: usize,
}

impl BodyLimit {
    /// The limits for `operation`, whose body must not be [streamed](Operation::streams).
    pub fn of(operation: Operation) -> Self {
        use Operation as O;
        let (bytes, elements) = match operation {
            O::CompleteMultipartUpload => (COMPLETION_BYTES, COMPLETION_ELEMENTS),
            O::CreateBucket | O::PutBucketAcl | O::PutBucketTagging | O::PutObjectAcl | O::PutObjectTagging => {
                (SETTING_BYTES, SETTING_ELEMENTS)
            }
            O::IdentityManagement => (IAM_FORM_BYTES, BODY_ELEMENTS),
            O::PutBucketCors => (CORS_BYTES, BODY_ELEMENTS),
            O::PutBucketWebsite => (WEBSITE_BYTES, BODY_ELEMENTS),
            O::PutBucketLifecycleConfiguration | O::PutBucketReplication => (BODY_BYTES, RULE_ELEMENTS),
            _ => (BODY_BYTES, BODY_ELEMENTS),
        };
        Self { bytes, elements }
    }
}

/// A message that names [`JSON_DEPTH`], if that is what `error` is about.
pub fn json_too_deep(error: &serde_json::Error) -> Option<String> {
    let is_too_deep = error.is_syntax() && error.to_string().starts_with("recursion limit exceeded");
    is_too_deep.then(|| format!("JSON can have at most {JSON_DEPTH} levels of nesting"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_limit_is_below_that_of_aws() {
        for limit in ALL {
            assert!(limit.aws.is_none_or(|aws| limit.max >= aws), "{limit:?}");
        }
    }

    #[test]
    fn the_stated_depth_of_json_is_that_of_the_parser() {
        let nested = |depth| serde_json::from_str::<serde_json::Value>(&("[".repeat(depth) + &*"]".repeat(depth)));
        assert!(nested(JSON_DEPTH).is_ok());
        assert!(json_too_deep(&nested(JSON_DEPTH + 1).unwrap_err()).unwrap().contains("127 levels"));
        assert_eq!(json_too_deep(&nested(0).unwrap_err()), None);
    }
}
