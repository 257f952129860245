//! Which operations on a bucket elsewhere are carried out there: all that concerns objects. Who may do what is decided here, so what says it is kept
//! here. Pure.

use crate::operation::Operation;

/// Who carries an operation out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationSite {
    /// This cluster.
    Here,
    /// The store that has the bucket.
    There,
    /// Nobody: 501.
    Nobody,
}

impl OperationSite {
    /// Of an operation on a bucket elsewhere.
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
            | Op::UploadPartCopy => Self::There,
            // Renaming is no operation of ordinary buckets on AWS, and lists of objects count for nothing there.
            Op::GetObjectAcl | Op::PutObjectAcl | Op::RenameObject => Self::Nobody,
            _ => Self::Here,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::{OperationGroup, OperationSupport, PathKind};

    #[test]
    fn nothing_of_an_object_is_looked_for_here() {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
            let operations = OperationGroup::of(method, PathKind::Object).unwrap().operations.iter();
            for operation in operations.filter(|operation| operation.row().fate == OperationSupport::Served) {
                assert_ne!(OperationSite::of(*operation), OperationSite::Here, "{}", operation.name());
            }
        }
    }
}
