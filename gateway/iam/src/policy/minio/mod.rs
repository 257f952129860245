//! MinIO's dialect of policies. [`translate()`] gives a policy that decides as MinIO would, and [`MinioBucketPolicy`] only
//! corrects the grammar of a bucket policy.

mod actions;
mod bucket_policy;
mod condition;
mod directory_policy;
mod resource;
mod services;
#[cfg(test)]
mod tests;
mod translate;

pub use self::bucket_policy::MinioBucketPolicy;
pub use self::directory_policy::{translate_for_directory, uses_sign_in_name};
pub use self::translate::{ELEMENTS, Translation, translate, translate_bucket_policy};
