//! Decides which operations on a remote bucket are proxied. Everything about objects is. Access control stays local.
//! Pure.

use holdfast_gateway_protocol::operation::Operation;

/// Where an operation is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationSite {
    Local,
    Remote,
    /// The response is 501.
    Unsupported,
}

impl OperationSite {
    /// Returns where an operation on a remote bucket is executed.
    pub fn of(operation: Operation) -> Self {
        use Operation as Op;
        match operation {
            Op::AbortMultipartUpload
            | Op::CompleteMultipartUpload
            | Op::CopyObject
            | Op::CreateMultipartUpload
            | Op::DeleteBucket
            | Op::DeleteBucketEncryption
            | Op::DeleteBucketLifecycle
            | Op::DeleteObject
            | Op::DeleteObjects
            | Op::DeleteObjectTagging
            | Op::GetBucketEncryption
            | Op::GetBucketLifecycleConfiguration
            | Op::GetBucketVersioning
            | Op::GetObject
            | Op::GetObjectAttributes
            | Op::GetObjectLegalHold
            | Op::GetObjectLockConfiguration
            | Op::GetObjectRetention
            | Op::GetObjectTagging
            | Op::HeadObject
            | Op::ListMultipartUploads
            | Op::ListObjects
            | Op::ListObjectsV2
            | Op::ListObjectVersions
            | Op::ListParts
            | Op::PostObject
            | Op::PutBucketEncryption
            | Op::PutBucketLifecycleConfiguration
            | Op::PutBucketVersioning
            | Op::PutObject
            | Op::PutObjectLegalHold
            | Op::PutObjectLockConfiguration
            | Op::PutObjectRetention
            | Op::PutObjectTagging
            | Op::UploadPart
            | Op::UploadPartCopy => Self::Remote,
            // Ordinary AWS buckets cannot rename, and object ACLs never apply to a remote bucket.
            Op::GetObjectAcl | Op::PutObjectAcl | Op::RenameObject => Self::Unsupported,
            _ => Self::Local,
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::operation::{OperationGroup, OperationSupport, PathKind};

    use super::*;

    #[test]
    fn nothing_of_an_object_is_looked_for_here() {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
            let operations = OperationGroup::of(method, PathKind::Object).unwrap().operations.iter();
            for operation in operations.filter(|operation| operation.row().support == OperationSupport::Served) {
                assert_ne!(OperationSite::of(*operation), OperationSite::Local, "{}", operation.name());
            }
        }
    }
}
