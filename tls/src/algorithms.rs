//! The choice of the cipher and the key exchange. Every algorithm of the library stays available, and the cheapest one
//! that both sides support is used.

use std::sync::Arc;

use holdfast_wire::seam::Clock;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, cipher_suite, kx_group};
use rustls::server::ClientHello;
use rustls::{ConfigBuilder, NamedGroup, ServerConfig, SupportedCipherSuite, WantsVerifier};

use super::{SeamTime, VERSIONS};

/// The key exchanges for which `ring` has fast code. P-384 takes many times as long.
const FAST_GROUPS: [NamedGroup; 2] = [NamedGroup::X25519, NamedGroup::secp256r1];

/// The cryptography provider, with its algorithms in the order of their speed on this CPU.
#[expect(
    deprecated,
    reason = "key exchange that resists quantum computers comes with aws-lc-rs, whose C takes minutes to build"
)]
pub fn provider() -> Arc<CryptoProvider> {
    let cipher_suites = cipher_suites(has_aes_instructions());
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { cipher_suites, kx_groups, ..ring::default_provider() })
}

fn cipher_suites(has_aes_instructions: bool) -> Vec<SupportedCipherSuite> {
    let aes = [
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    ];

    if has_aes_instructions {
        aes.into_iter().chain(chacha_suites()).collect()
    } else {
        chacha_suites().into_iter().chain(aes).collect()
    }
}

fn chacha_suites() -> [SupportedCipherSuite; 3] {
    [
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ]
}

#[cfg(target_arch = "x86_64")]
pub(super) fn has_aes_instructions() -> bool {
    is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq")
}

#[cfg(target_arch = "aarch64")]
pub(super) fn has_aes_instructions() -> bool {
    std::arch::is_aarch64_feature_detected!("aes")
}

/// `ring` has no AES assembly for other architectures.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
pub(super) fn has_aes_instructions() -> bool {
    false
}

/// The configurations of one listener. A rustls server that supports P-384 demands it from every client that does too,
/// whatever either side prefers, and usually at the cost of a round trip. Only clients that need it therefore get it.
pub(super) struct ServerConfigs {
    fast_groups: Arc<ServerConfig>,
    all_groups: Arc<ServerConfig>,
}

impl ServerConfigs {
    /// `finish` adds the certificates and the listener's other settings.
    pub fn new(
        clock: &Arc<dyn Clock>,
        finish: impl Fn(ConfigBuilder<ServerConfig, WantsVerifier>) -> ServerConfig,
    ) -> Self {
        let build = |provider: Arc<CryptoProvider>| {
            let builder = ServerConfig::builder_with_details(provider, Arc::new(SeamTime(clock.clone())))
                .with_protocol_versions(VERSIONS)
                .expect("the provider has suites for both versions");
            let mut config = finish(builder);
            config.ignore_client_order = true;
            Arc::new(config)
        };

        let mut fast = Arc::unwrap_or_clone(provider());
        fast.kx_groups.retain(|group| FAST_GROUPS.contains(&group.name()));
        Self { fast_groups: build(Arc::new(fast)), all_groups: build(provider()) }
    }

    /// The configuration for the client that has sent `hello`.
    pub fn for_client(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let groups = hello.named_groups().unwrap_or_default();
        let has_fast_group = groups.iter().any(|group| FAST_GROUPS.contains(group));
        let mut config = if has_fast_group { self.fast_groups.clone() } else { self.all_groups.clone() };

        // A client that prefers ChaCha20 has no AES instructions.
        let supported = &config.crypto_provider().cipher_suites;
        let preferred =
            hello.cipher_suites().iter().find_map(|offered| supported.iter().find(|suite| suite.suite() == *offered));
        if preferred.is_some_and(|suite| chacha_suites().contains(suite)) {
            Arc::make_mut(&mut config).ignore_client_order = false;
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_ciphers_depends_on_the_cpu_and_leaves_none_out() {
        let fastest =
            [(true, cipher_suite::TLS13_AES_128_GCM_SHA256), (false, cipher_suite::TLS13_CHACHA20_POLY1305_SHA256)];
        for (has_aes_instructions, first) in fastest {
            let suites = cipher_suites(has_aes_instructions);
            assert_eq!(suites[0], first);
            assert!(ring::DEFAULT_CIPHER_SUITES.iter().all(|suite| suites.contains(suite)));
        }
    }
}
