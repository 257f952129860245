//! A use of a master key, which the caller's policies must allow.

use holdfast_gateway_iam::policy::kms::{DECRYPT, GENERATE_DATA_KEY};
use holdfast_wire::encryption::KmsChoice;

/// What a request does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAction {
    /// It encrypts an object.
    GenerateDataKey,
    /// It decrypts an object, or the data key of an upload.
    Decrypt,
}

impl KeyAction {
    /// The action as policies spell it.
    pub fn name(self) -> &'static str {
        match self {
            Self::GenerateDataKey => GENERATE_DATA_KEY,
            Self::Decrypt => DECRYPT,
        }
    }
}

/// One use of a master key for one object.
#[derive(Clone, Copy, Debug)]
pub struct KeyUse<'a> {
    pub action: KeyAction,
    /// The [name](crate::encryption::key_name) of the master key.
    pub name: &'a str,
    pub choice: &'a KmsChoice,
    pub bucket: &'a str,
    /// The object key.
    pub key: &'a str,
}
