//! One kind of request that a gateway accepts because of its settings.

use std::fmt;

use holdfast_wire::site::GatewayProfile;

/// The entry of `other-regions` that stands for every region.
const ANY_REGION: &str = "*";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature<'a> {
    Region(&'a str),
    S3Domain(&'a str),
    Websites,
    WebsiteDomain(&'a str),
    SignatureV2,
    Oidc { issuer: &'a str, audience: &'a str },
    LdapUsers(&'a str),
    LdapGroups(&'a str),
}

impl<'a> Feature<'a> {
    pub fn all_of(profile: &'a GatewayProfile) -> Vec<Self> {
        let mut all = vec![Self::Region(&profile.region)];
        all.extend(profile.other_regions.iter().map(|region| Self::Region(region)));
        all.extend(profile.s3_domains.iter().map(|domain| Self::S3Domain(domain)));
        all.extend(profile.website_domains.is_some().then_some(Self::Websites));
        all.extend(profile.website_domains.iter().flatten().map(|domain| Self::WebsiteDomain(domain)));
        all.extend(profile.signature_v2.then_some(Self::SignatureV2));
        all.extend(profile.oidc.iter().map(|(issuer, audience)| Self::Oidc { issuer, audience }));
        all.extend(profile.ldap_user_bases.iter().map(|base| Self::LdapUsers(base)));
        all.extend(profile.ldap_group_bases.iter().map(|base| Self::LdapGroups(base)));
        all
    }

    pub fn is_offered_by(self, profile: &GatewayProfile) -> bool {
        match self {
            Self::Region(region) => {
                profile.region == region || profile.other_regions.iter().any(|it| it == region || it == ANY_REGION)
            }
            Self::S3Domain(domain) => profile.s3_domains.contains(domain),
            Self::Websites => profile.website_domains.is_some(),
            Self::WebsiteDomain(domain) => profile.website_domains.as_ref().is_some_and(|all| all.contains(domain)),
            Self::SignatureV2 => profile.signature_v2,
            Self::Oidc { issuer, audience } => profile.oidc.iter().any(|it| it.0 == issuer && it.1 == audience),
            Self::LdapUsers(base) => profile.ldap_user_bases.iter().any(|outer| is_within(base, outer)),
            Self::LdapGroups(base) => profile.ldap_group_bases.iter().any(|outer| is_within(base, outer)),
        }
    }

    /// Whether clients can do the same under another domain. They may change their endpoint in a failover anyway.
    pub fn has_substitute_in(self, profile: &GatewayProfile) -> bool {
        match self {
            Self::S3Domain(_) => !profile.s3_domains.is_empty(),
            Self::WebsiteDomain(_) => profile.website_domains.as_ref().is_some_and(|all| !all.is_empty()),
            Self::Region(_) | Self::Websites | Self::SignatureV2 | Self::Oidc { .. } => false,
            Self::LdapUsers(_) | Self::LdapGroups(_) => false,
        }
    }

    /// The setting that enables it.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Region(_) => "other-regions",
            Self::S3Domain(_) => "s3-domains",
            Self::Websites => "website-listen",
            Self::WebsiteDomain(_) => "website-domains",
            Self::SignatureV2 => "signature-v2",
            Self::Oidc { .. } => "oidc-issuer",
            Self::LdapUsers(_) => "ldap-user-base",
            Self::LdapGroups(_) => "ldap-group-base",
        }
    }
}

impl fmt::Display for Feature<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Region(ANY_REGION) => f.write_str("signatures and presigned URLs for every region"),
            Self::Region(region) => write!(f, "signatures and presigned URLs for the region {region:?}"),
            Self::S3Domain(domain) => write!(f, "virtual-hosted requests under the domain {domain:?}"),
            Self::Websites => f.write_str("requests for websites"),
            Self::WebsiteDomain(domain) => write!(f, "requests for websites under the domain {domain:?}"),
            Self::SignatureV2 => f.write_str("Signature Version 2"),
            Self::Oidc { issuer, audience } => {
                write!(f, "OIDC tokens of the identity provider {issuer:?} for the audience {audience:?}")
            }
            Self::LdapUsers(base) => write!(f, "users of the LDAP identity provider under {base:?}"),
            Self::LdapGroups(base) => write!(f, "groups of the LDAP identity provider under {base:?}"),
        }
    }
}

/// Whether a search under `outer` covers everything under `base`. Both names are normalized.
fn is_within(base: &str, outer: &str) -> bool {
    base.strip_suffix(outer).is_some_and(|rest| rest.is_empty() || rest.ends_with(','))
}
