//! The settings of a restore.

use super::ConfigError;
use super::reader::ConfigReader;

/// Which backup empty nodes restore, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSettings {
    /// A directory or `s3://BUCKET/PREFIX`; `None` if nothing is to be restored.
    pub from: Option<String>,
    /// `None` selects the newest backup.
    pub backup: Option<String>,
    pub endpoint: Option<String>,
    /// `None` keeps the backup's state of erasure coding.
    pub erasure: Option<bool>,
    pub allow_shared_zones: bool,
    pub skip_damaged: bool,
}

impl RestoreSettings {
    pub(super) fn read(from: &ConfigReader<'_>) -> Result<Self, ConfigError> {
        let checked = |key: &str, expected, is_valid: fn(&str) -> bool| match from.set(key) {
            None | Some((_, "")) => Ok(None),
            Some((_, found)) if is_valid(found) => Ok(Some(found.to_owned())),
            Some((name, found)) => Err(ConfigError::Choice { name, expected, found: found.to_owned() }),
        };
        let erasure = checked("restore-erasure", "backup, on or off", |mode| matches!(mode, "backup" | "on" | "off"))?;
        Ok(Self {
            from: checked("restore-from", "a directory or s3://BUCKET/PREFIX", is_location)?,
            backup: checked("restore-backup", "the name of a backup", |name| !name.contains('/'))?,
            endpoint: checked("restore-endpoint", "an http:// or https:// URL", |url| {
                url.starts_with("http://") || url.starts_with("https://")
            })?,
            erasure: erasure.filter(|mode| mode != "backup").map(|mode| mode == "on"),
            allow_shared_zones: from.switch("restore-allow-shared-zones")?,
            skip_damaged: from.switch("restore-skip-damaged")?,
        })
    }
}

fn is_location(text: &str) -> bool {
    text.split_once("://").is_none_or(|(scheme, rest)| scheme == "s3" && !rest.is_empty() && !rest.starts_with('/'))
}
