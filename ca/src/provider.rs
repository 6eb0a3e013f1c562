//! The cryptographic provider for TLS, signing and encryption.

use std::sync::{Arc, OnceLock};

use rustls::{CipherSuite, crypto::CryptoProvider};

/// Returns the process's provider (aws-lc-rs). It also becomes rustls's default on first use, so
/// that other libraries use it too.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    let provider = PROVIDER.get_or_init(|| {
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        // Prefer AES-128-GCM with SHA-256, as Docker Engines do. It is as strong as the P-256 keys,
        // and processors compute SHA-256 in hardware.
        provider
            .cipher_suites
            .sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        // Keep an existing default: only the embedding program can have set it.
        let _ = provider.clone().install_default();
        Arc::new(provider)
    });
    Arc::clone(provider)
}
