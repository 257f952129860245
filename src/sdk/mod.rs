//! The object layer on top of the AWS SDK, for commands that use an S3 store directly: `import` and `backup`.

mod endpoint;
mod error;
mod raw;
mod sink;
mod store;

pub use self::endpoint::{MissingCredentials, S3Endpoint};
pub use self::error::{read_error, status, write_error};
pub use self::sink::SdkSink;
pub use self::store::{SdkBucket, bucket_names};
