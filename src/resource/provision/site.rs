//! The `[site]` table of a provision file, and the part of a file that applies at a site that follows another.
//!
//! The table only says how a pair begins. Provisioning never changes the role of a paired site, so the same files still
//! apply after a failover.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use holdfast_wire::bucket::Bucket;
use holdfast_wire::site::{SiteMember, SiteScope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::error::ProvisionError;
use super::{BucketEntry, Provision};
use crate::resource::site::pairing::StartSiteRequest;
use crate::resource::site::partner::PartnerSpec;
use crate::text::{ReadFile, TextFileError, pem, secret};

/// The other cluster of a pair of sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteEntry {
    /// The role of this site when the pair begins.
    pub begins_as: InitialRole,
    /// The name of the other site, which becomes a remote.
    pub partner: String,
    /// The other site's S3 endpoint: `https://HOST:PORT`, or HTTP on loopback.
    pub endpoint: String,
    /// The secret that both sites share, of at least 32 characters.
    pub secret: Option<String>,
    /// A file with that value, relative to the provision file.
    pub secret_file: Option<PathBuf>,
    /// The CA bundle (PEM) for verifying the other site.
    pub ca: Option<String>,
    /// A file with that value, relative to the provision file.
    pub ca_file: Option<PathBuf>,
    /// The other site's region. The default is that of this site.
    pub region: Option<String>,
    /// The buckets that are not replicated when the pair begins. `*` stands for any text.
    #[serde(default)]
    pub exclude: BTreeSet<String>,
    /// The users, groups, roles and policies that are not replicated when the pair begins, in the same form.
    #[serde(default)]
    pub local: BTreeSet<String>,
    /// Whether existing pairs of buckets are taken over.
    #[serde(default)]
    pub adopt: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InitialRole {
    Primary,
    Standby,
}

impl SiteEntry {
    /// Replaces the names of files with their contents. `beside` resolves relative names.
    pub(super) fn read_files(
        &mut self,
        beside: impl Fn(&Path) -> PathBuf,
        read: ReadFile<'_>,
    ) -> Result<(), TextFileError> {
        if let Some(file) = self.secret_file.take() {
            self.secret = Some(secret::required(&beside(&file), "secret", read)?);
        }
        if let Some(file) = self.ca_file.take() {
            self.ca = Some(pem::certificates(&beside(&file), read)?);
        }
        Ok(())
    }

    pub(super) fn request(&self) -> Result<StartSiteRequest, ProvisionError> {
        let Self { partner: name, endpoint, secret, ca, region, exclude, local, adopt, .. } = self.clone();
        if self.secret_file.is_some() || self.ca_file.is_some() {
            return Err(ProvisionError::UnreadFiles(name));
        }
        if secret.is_none() {
            return Err(ProvisionError::Incomplete { what: "site", name, element: "secret" });
        }
        let partner = PartnerSpec { name, endpoint: Some(endpoint), secret, ca, region, key: None };
        Ok(StartSiteRequest { partner, exclude, local, adopt, dry_run: false })
    }

    pub(super) fn scope(&self) -> SiteScope {
        SiteScope { excluded: self.exclude.clone(), local: self.local.clone() }
    }
}

/// The entries of a file that a site applies while it follows another.
pub(super) struct OwnPart {
    pub spec: Provision,
    /// The buckets that have local settings in the file, but have not arrived from the primary.
    pub awaited: Vec<String>,
}

impl OwnPart {
    /// `known` are the site's buckets.
    pub fn of(spec: &Provision, scope: &SiteScope, known: &[Bucket]) -> Self {
        let (mut own, mut awaited) = (spec.clone(), Vec::new());
        own.policies.retain(|entry| scope.is_local(&entry.name));
        own.users.retain(|entry| scope.is_local(&entry.name));
        own.groups.retain(|entry| scope.is_local(&entry.name));
        own.roles.retain(|entry| scope.is_local(&entry.name));
        own.keys.retain(|entry| scope.is_local(&entry.user));
        own.tenants.clear();
        own.buckets.retain_mut(|entry| {
            let bucket = known.iter().find(|bucket| bucket.name.as_str() == entry.name);
            let is_own = |bucket: &Bucket| SiteMember::of(bucket).is_none() && !SiteMember::is_detached(bucket);
            if bucket.map_or_else(|| scope.excludes(&entry.name), is_own) {
                return true;
            }
            let (name, events, keep_changes) = (entry.name.clone(), entry.events.take(), entry.keep_changes.take());
            let history_days = entry.history_days;
            let has_local_settings = events.is_some() || keep_changes.is_some() || history_days.is_some();
            awaited.extend((has_local_settings && bucket.is_none()).then(|| name.clone()));
            *entry = BucketEntry { name, events, keep_changes, history_days, ..BucketEntry::default() };
            has_local_settings && bucket.is_some()
        });
        Self { spec: own, awaited }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::{BucketId, ClusterId};
    use holdfast_wire::replication::SiteId;

    use super::*;
    use crate::cluster::status::feeds::tests::photos;

    const SITE: &str = "[site]\nbegins_as='standby'\npartner='east'\nendpoint='https://east.example'\n";

    fn parsed(text: &str) -> Provision {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn a_standby_applies_only_what_is_its_own() {
        let local = "[[users]]\nname='ops-1'\n[[keys]]\nuser='ops-1'\naccess_key='B'\n\
                     [[buckets]]\nname='tmp'\nversioning=true\n[[buckets]]\nname='photos'\nkeep_changes='7d'\n";
        let replicated = "versioning=true\n[[buckets]]\nname='logs'\n[[buckets]]\nname='docs'\nkeep_changes='1d'\n\
                          [[users]]\nname='ann'\n[[keys]]\nuser='ann'\naccess_key='A'\n";
        let scope = SiteScope { excluded: ["tmp".to_owned()].into(), local: ["ops-*".to_owned()].into() };
        let (mut member, origin) = (photos(), SiteId { cluster: ClusterId(2), bucket: BucketId(9) });
        member.configuration.relations.site = Some(SiteMember { origin, offset: 0, detached: false });
        let own = OwnPart::of(&parsed(&format!("{local}{replicated}")), &scope, &[member]);
        assert_eq!((own.spec, own.awaited), (parsed(local), vec!["docs".to_owned()]));
    }

    #[test]
    fn the_secret_is_read_by_the_command_and_never_by_the_server() {
        let error = |text: &str| parsed(text).site.unwrap().request().err().unwrap().to_string();
        assert!(error(SITE).contains("needs secret or secret_file"));
        let text = format!("{SITE}secret_file='s'");
        assert!(error(&text).contains("reads no files"));
        let read = |path: &Path| Ok(Some(if path.ends_with("s") { b"shared\n".to_vec() } else { text.clone().into() }));
        let site = Provision::load(Path::new("/etc/p.toml"), &read).unwrap().site.unwrap();
        assert_eq!(site.request().unwrap().partner.secret.as_deref(), Some("shared"));
    }
}
