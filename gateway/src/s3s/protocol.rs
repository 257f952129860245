//! Configures s3s for this gateway.

use std::sync::Arc;

use holdfast_gateway_protocol::document_limits::{COMPLETION_BYTES, FORM_BYTES, FORM_FIELD_BYTES, FORM_FIELDS};
use s3s::config::S3Config;
use s3s::region::Region;
use s3s::service::{S3Service, S3ServiceBuilder};

use super::route::Routes;
use super::rules::Rules;
use crate::auth::{AccessChecker, Keyring, SecretProvider};
use crate::guard::host::Domains;
use crate::iam::Iam;
use crate::sts::Sts;

const MAX_PUT: u64 = 5 << 30;

/// The components of the S3 service.
pub struct ProtocolConfig {
    /// The region that signatures must name.
    pub region: String,
    /// The domains for virtual-hosted-style requests.
    pub domains: Domains,
    /// The token service, on the same port.
    pub sts: Sts,
    pub iam: Arc<Iam>,
    pub keyring: Arc<Keyring>,
    pub access: AccessChecker,
}

impl ProtocolConfig {
    /// Builds the protocol layer in front of `s3`; `None` if the region name is invalid.
    pub fn build(self, s3: impl s3s::S3) -> Option<S3Service> {
        let mut rules = S3Config::default();
        rules.expected_region = Some(Region::new(self.region.into()).ok()?);
        rules.sig_v4_allowed_services = vec!["s3".to_owned(), "sts".to_owned()];
        rules.enable_sig_v2 = false;
        rules.put_object_max_size = Some(MAX_PUT);
        rules.post_object_max_file_size = MAX_PUT;
        // s3s gets a document that has passed our limits. Normalization can turn one byte into the six of `&quot;`.
        rules.xml_max_body_size = 6 * COMPLETION_BYTES;
        // The form that s3s receives has passed our own limits, and contains renamed fields twice.
        rules.form_max_fields_size = 2 * FORM_BYTES;
        rules.form_max_field_size = 4 * FORM_FIELD_BYTES;
        rules.form_max_parts = 2 * FORM_FIELDS;
        // `x-id` is an undocumented parameter, and must not select an operation that bypasses the allow-list.
        rules.operation_id_routing = false;
        let mut builder = S3ServiceBuilder::new(s3);
        builder.set_config(Arc::new(Rules(Arc::new(rules))));
        builder.set_host(self.domains.clone());
        builder.set_route(Routes { sts: self.sts, iam: self.iam, access: self.access.clone(), domains: self.domains });
        builder.set_auth(SecretProvider(self.keyring));
        builder.set_access(self.access);
        Some(builder.build())
    }
}
