//! The additional authenticated data (AAD) of a data key that is wrapped for SSE-KMS, or with a bucket key.
//!
//! ```text
//! SSE-S3:  "holdfast transit object key 1" | master key's name
//! SSE-KMS: "holdfast kms object key 1"     | master key's name | key | value | key | value …
//! ```
//! This is a stored format. Every field is preceded by its length, as 8 bytes big-endian, and the context is sorted by
//! key. The names of the bucket and the object are not included, so that renaming and restoring keep working.

use holdfast_wire::encryption::KmsChoice;

const SSE_S3: &str = "holdfast transit object key 1";
const SSE_KMS: &str = "holdfast kms object key 1";

/// The facts without which a wrapped data key cannot be unwrapped.
pub struct Binding(Vec<u8>);

impl Binding {
    /// `kms` is `None` for SSE-S3.
    pub fn new(master: &str, kms: Option<&KmsChoice>) -> Self {
        let label = if kms.is_some() { SSE_KMS } else { SSE_S3 };
        let context = kms.into_iter().flat_map(|choice| &choice.context);
        let fields = [label, master].into_iter().chain(context.flat_map(|(key, value)| [key.as_str(), value.as_str()]));
        let mut bytes = Vec::with_capacity(128);
        for field in fields {
            bytes.extend_from_slice(&(field.len() as u64).to_be_bytes());
            bytes.extend_from_slice(field.as_bytes());
        }
        Self(bytes)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_is_stable() {
        let choice = KmsChoice { context: [("a".to_owned(), "bc".to_owned())].into(), ..KmsChoice::default() };
        assert_eq!(
            Binding::new("k", Some(&choice)).as_bytes(),
            b"\0\0\0\0\0\0\0\x19holdfast kms object key 1\0\0\0\0\0\0\0\x01k\0\0\0\0\0\0\0\x01a\0\0\0\0\0\0\0\x02bc"
        );
        assert_eq!(
            Binding::new("k", None).as_bytes(),
            b"\0\0\0\0\0\0\0\x1dholdfast transit object key 1\0\0\0\0\0\0\0\x01k"
        );
    }
}
