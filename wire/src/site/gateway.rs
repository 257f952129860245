//! The settings of a gateway on which applications depend. Each site has its own, so `site check` compares them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// It contains no secret. Gateways report it to their cluster, and sites send it to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GatewayProfile {
    pub region: String,
    /// The entries of `other-regions`, where `*` stands for all.
    pub other_regions: BTreeSet<String>,
    /// In lower case, without a final dot.
    pub s3_domains: BTreeSet<String>,
    /// `None` if the gateway serves no websites.
    pub website_domains: Option<BTreeSet<String>>,
    /// Whether it accepts Signature Version 2.
    pub signature_v2: bool,
    /// Each issuer of OIDC tokens, with each of its audiences.
    pub oidc: BTreeSet<(String, String)>,
    /// The normalized names under which it searches an LDAP directory for users.
    pub ldap_user_bases: BTreeSet<String>,
    pub ldap_group_bases: BTreeSet<String>,
    /// Whether it runs replication, event delivery and migrations.
    pub background: bool,
}
