//! TLS settings for a secured test cluster.

use kindred_client::{Certificate, ClientTlsConfig, Identity};

/// Returns the TLS configuration from the files that the environment names, or `None` if `KINDRED_CA` is not set.
pub(crate) fn own_tls() -> Option<ClientTlsConfig> {
    let ca = std::env::var("KINDRED_CA").ok()?;
    let read = |name: &str| {
        let path = std::env::var(name).expect("KINDRED_CA requires KINDRED_CERT and KINDRED_KEY");
        std::fs::read(path).expect("the certificate and key files should be readable")
    };
    let ca_certificate =
        Certificate::from_pem(std::fs::read(ca).expect("the CA file should be readable"));
    let identity = Identity::from_pem(read("KINDRED_CERT"), read("KINDRED_KEY"));
    Some(
        ClientTlsConfig::new()
            .ca_certificate(ca_certificate)
            .identity(identity),
    )
}
