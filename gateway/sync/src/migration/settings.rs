//! The source bucket's configuration: what a migration adopts, what it leaves behind, and what prevents it.

use holdfast_gateway_protocol::document::lock;
use holdfast_gateway_protocol::error_xml::escape;
use holdfast_gateway_protocol::xml::{shape, stored};
use holdfast_gateway_store::migration::MigrationError;
use holdfast_gateway_store::remote::Product;
use holdfast_gateway_store::{KmsKeyMap, RemoteError, RemoteRequestError};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::migration::{KeySelection, Migration, SourceSettings};

use super::Migrator;
use super::source::{BucketSettings, CopyTime, configuration};

/// The note of a migration that also copies the bucket's policy, CORS rules, tags and lifecycle rules. It is stored in
/// the record and tells the worker so, and therefore must not change.
pub const WITH_SETTINGS: &str =
    "bucket settings are copied; lifecycle rules and quotas follow when the migration is finished";

/// The note of such a migration if it was finished without the source.
pub const WITHOUT_LAST_SETTINGS: &str = "not copied: lifecycle rules and the quota, if there are any";

/// The subresources that a migration does not adopt: name, an element that only a non-empty configuration has,
/// description, and whether [`WITH_SETTINGS`] covers it.
const LEFT_BEHIND: [(&str, &str, &str, bool); 8] = [
    ("policy", "Statement", "the bucket policy", true),
    ("publicAccessBlock", ">true<", "the Block Public Access settings", true),
    ("cors", "<CORSRule>", "CORS rules", true),
    ("tagging", "<Tag>", "bucket tags", true),
    ("lifecycle", "<Rule>", "lifecycle rules", true),
    ("replication", "<Rule>", "replication rules, so replication stops", false),
    ("website", "<WebsiteConfiguration", "the website configuration", true),
    ("acl", "<URI>", "ACL grants to groups", false),
];

/// The reason why a migration does not begin.
#[derive(Debug, thiserror::Error)]
pub(super) enum MigrationStartError {
    #[error("lifecycle rules are enabled in the source, which must not change during a migration; disable them first")]
    Lifecycle,
    #[error("the source bucket is encrypted, and this cluster has no encryption-keys or kms-sse-s3-key")]
    NoKeys,
    #[error("the key of the source bucket's default encryption cannot be used: {0}")]
    DefaultKey(String),
    #[error("the copies of an aborted migration are still being removed; try again shortly")]
    Leftovers,
    #[error("{0} writes to the source did not end in time; try again")]
    Writes(usize),
    #[error("cannot read the {0} of the source bucket: {1}")]
    Unreadable(&'static str, String),
    #[error("{0}")]
    Failed(String),
}

impl From<MigrationError> for MigrationStartError {
    fn from(error: MigrationError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Migrator {
    /// Reads the settings that the bucket adopts at the cutover.
    pub(super) async fn settings(&self, record: &Migration) -> Result<SourceSettings, MigrationStartError> {
        if !has_settings(record) && self.expires_objects().await? {
            return Err(MigrationStartError::Lifecycle);
        }
        let versioning = match self.values("versioning", "Status").await?.first().map(String::as_str) {
            Some("Enabled") => Versioning::Enabled,
            Some("Suspended") => Versioning::Suspended,
            Some(_) | None => Versioning::Off,
        };
        let encryption = self.default_encryption().await?;
        let lock = self.configuration("object-lock").await?.filter(|text| text.contains(">Enabled<"));
        let lock = lock.map(|text| lock::bucket_lock(Some(stored::read(&text)?))).transpose();
        let lock = lock.map_err(|_| malformed("object-lock"))?;
        Ok(SourceSettings { versioning, lock, encryption })
    }

    /// The source's default encryption, as a document for the local bucket. Without its key, every write would fail
    /// from the cutover on.
    async fn default_encryption(&self) -> Result<Option<String>, MigrationStartError> {
        let kms = match self.values("encryption", "SSEAlgorithm").await?.first().map(String::as_str) {
            None => return Ok(None),
            Some("AES256") => None,
            Some(_) => {
                let key_id = self.values("encryption", "KMSMasterKeyID").await?.pop();
                let bucket_key = self.values("encryption", "BucketKeyEnabled").await? == ["true"];
                KmsKeyMap::of(&self.bucket).choice(&KmsChoice { key_id, bucket_key, ..KmsChoice::default() })
            }
        };
        let document = encryption_document(kms.as_ref());
        match kms {
            Some(choice) => {
                self.check_key(choice).await.map_err(|error| MigrationStartError::DefaultKey(error.to_string()))?;
            }
            None if self.local.master_name(None).is_err() => return Err(MigrationStartError::NoKeys),
            None => {}
        }
        Ok(Some(document))
    }

    /// Copies the settings that had to wait until the migration was finished.
    pub(super) async fn copy_last_settings(&self, record: &mut Migration, day_ms: u64) -> Result<(), MigrationError> {
        if record.accepted == ["*"] {
            record.notes.push(WITHOUT_LAST_SETTINGS.to_owned());
            return Ok(());
        }
        let settings = BucketSettings::read(&*self.store().await?, &self.origin.at.bucket, day_ms).await?;
        record.notes.extend(settings.notes.clone());
        for change in settings.due(&self.bucket, CopyTime::Finish) {
            self.local.router.change_bucket(self.bucket.name.clone(), change).await?;
        }
        Ok(())
    }

    async fn expires_objects(&self) -> Result<bool, MigrationStartError> {
        Ok(self.values("lifecycle", "Status").await?.iter().any(|status| status == "Enabled"))
    }

    /// Checks that the migration can begin, and notes what needs the operator's attention.
    pub(super) async fn examine(&self, record: &mut Migration) -> Result<(), MigrationStartError> {
        let any = KeySelection::Page { prefix: String::new(), after: String::new(), limit: 1 };
        if !self.local.router.key_states(&self.bucket, any).await.map_err(MigrationError::from)?.states.is_empty() {
            return Err(MigrationStartError::Leftovers);
        }
        let mut lister = self.lister(true).await.map_err(MigrationError::from)?;
        lister.versions = self.settings(record).await?.versioning != Versioning::Off;
        lister.page("", None, "", 1).await.map_err(|error| unreadable("listing", error))?;
        let uploads = lister.uploads().await.map_err(|error| unreadable("uploads", error))?;
        let with_settings = has_settings(record);
        let mut notes = Vec::from_iter(with_settings.then(|| WITH_SETTINGS.to_owned()));
        if with_settings && self.expires_objects().await? {
            notes.push(
                "objects that the source's lifecycle rules expire from now on may show as differences".to_owned(),
            );
        }
        if let Some(first) = uploads.first() {
            let count = uploads.len();
            notes.push(format!(
                "{count} keys had open uploads in the source when the migration began, such as {first:?}"
            ));
        }
        for (name, evidence, description, covered) in LEFT_BEHIND {
            match self.configuration(name).await {
                _ if covered && with_settings => {}
                Ok(text) => notes
                    .extend(text.filter(|text| text.contains(evidence)).map(|_| format!("not copied: {description}"))),
                // Credentials that may not read it can still migrate the objects.
                Err(error) => notes.push(format!("not copied, if there is any: {error}")),
            }
        }
        let hidden = match lister.store.identify(&self.origin.at.bucket).await.unwrap_or_default() {
            Product::MinIo => Some(
                "MinIO does not list a key such as a/b while an object a exists; a hidden key is copied only if a client \
                 reads it before the migration is finished, and then without its older versions",
            ),
            Product::SeaweedFs => {
                Some("SeaweedFS does not list keys in folders named .uploads or NAME.versions, so those are not copied")
            }
            Product::Unknown | Product::Aws | Product::Holdfast => None,
        };
        notes.extend(hidden.map(str::to_owned));
        record.notes = notes;
        Ok(())
    }

    /// Returns the texts of all elements with one name in a configuration.
    async fn values(&self, name: &'static str, element: &str) -> Result<Vec<String>, MigrationStartError> {
        let Some(text) = self.configuration(name).await? else { return Ok(Vec::new()) };
        let parsed = shape::response(&text);
        let parsed =
            parsed.filter(|parsed| !matches!(parsed.root_element().tag_name().name(), "html" | "HTML" | "Error"));
        let parsed = parsed.ok_or_else(|| malformed(name))?;
        let found = parsed.descendants().filter(|node| node.tag_name().name() == element);
        Ok(found.filter_map(|node| node.text()).map(str::to_owned).collect())
    }

    async fn configuration(&self, name: &'static str) -> Result<Option<String>, MigrationStartError> {
        let store = self.store().await.map_err(MigrationError::from)?;
        configuration(&store, &self.origin.at.bucket, name).await.map_err(|error| unreadable(name, error))
    }
}

/// Whether the migration also copies the settings in [`WITH_SETTINGS`].
pub(super) fn has_settings(record: &Migration) -> bool {
    record.notes.iter().any(|note| note == WITH_SETTINGS)
}

/// The configuration that encrypts new objects with SSE-KMS, or otherwise with SSE-S3.
fn encryption_document(kms: Option<&KmsChoice>) -> String {
    let mut default = format!("<SSEAlgorithm>{}</SSEAlgorithm>", if kms.is_some() { "aws:kms" } else { "AES256" });
    if let Some(id) = kms.and_then(|choice| choice.key_id.as_deref()) {
        default += "<KMSMasterKeyID>";
        escape(&mut default, id);
        default += "</KMSMasterKeyID>";
    }
    let has_bucket_key = kms.is_some_and(|choice| choice.bucket_key);
    let bucket_key = if has_bucket_key { "<BucketKeyEnabled>true</BucketKeyEnabled>" } else { "" };
    format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>{default}\
         </ApplyServerSideEncryptionByDefault>{bucket_key}</Rule></ServerSideEncryptionConfiguration>"
    )
}

fn unreadable(name: &'static str, error: RemoteRequestError) -> MigrationStartError {
    MigrationStartError::Unreadable(name, error.to_string())
}

fn malformed(name: &'static str) -> MigrationStartError {
    unreadable(name, RemoteError::invalid_response("unexpected document").into())
}
