//! Recognizes what releases without SSE-KMS would fail to decode, or would misread.

use crate::configuration::Document;
use crate::encryption::SealedBy;
use crate::migration::MigrationChange;
use crate::request::Write;

/// Whether a stored document makes SSE-KMS the bucket's default. An older gateway would apply SSE-S3 instead.
pub fn is_kms_default(kind: Document, text: Option<&str>) -> bool {
    kind == Document::Encryption && text.is_some_and(|text| text.contains("<SSEAlgorithm>aws:kms"))
}

impl Write {
    /// Whether the write requires [`KMS_FORMAT`](crate::format::KMS_FORMAT) because of its keys.
    pub fn needs_kms_format(&self) -> bool {
        matches!(self, Self::Rewrap(_))
            || self.seal().is_some_and(|seal| matches!(seal.by, SealedBy::Transit(_) | SealedBy::Kms(_)))
    }
}

impl MigrationChange {
    pub fn needs_kms_format(&self) -> bool {
        match self {
            Self::Save(next) | Self::Progress(next) => {
                is_kms_default(Document::Encryption, next.settings.encryption.as_deref())
            }
            Self::BeginWrite(..) | Self::EndWrite(..) => false,
        }
    }
}
