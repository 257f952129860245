//! Writes and reads the XML of bucket configurations that are stored with a bucket.

use s3s::xml::{Deserialize, Deserializer, Serialize, Serializer};
use s3s::{S3Result, s3_error};

/// Serializes a configuration to the XML that is stored.
pub fn write(configuration: &impl Serialize) -> S3Result<String> {
    let mut xml = Vec::new();
    let written = configuration.serialize(&mut Serializer::new(&mut xml));
    let text = String::from_utf8(xml).ok().filter(|_| written.is_ok());
    text.ok_or_else(|| s3_error!(MalformedXML))
}

/// The inverse of [`write`].
pub fn read<T: for<'xml> Deserialize<'xml>>(text: &str) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(text.as_bytes())).map_err(|error| {
        tracing::error!(%error, "failed to parse a stored bucket configuration; the request fails");
        s3_error!(InternalError)
    })
}
