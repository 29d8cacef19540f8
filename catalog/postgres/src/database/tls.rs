//! TLS to the database, with the meaning that libpq gives to `sslmode` and its files.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::net::pem;
pub(super) use dulse_shared::net::server_verifier::Verification;
use dulse_shared::{
    net::server_verifier::{ServerVerifier, crypto_provider},
    text_file,
};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

/// The value of `sslrootcert` that names the operating system's certificates.
const SYSTEM_ROOTS: &str = "system";

#[derive(Clone)]
pub(super) struct TlsSettings {
    pub(super) mode: SslMode,
    pub(super) verification: Verification,
    /// The file of trusted CA certificates. `None` means the operating system's trust store.
    pub(super) root_certificates: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

impl TlsSettings {
    /// Rejects contradictory settings, and applies implied ones: `sslrootcert` implies TLS and
    /// certificate verification.
    pub(super) fn validated(mut self) -> Result<Self, String> {
        if self.certificate.is_some() != self.key.is_some() {
            return Err("sslcert and sslkey must be given together".to_owned());
        }
        if self.mode == SslMode::Disable && (self.root_certificates.is_some() || self.key.is_some())
        {
            return Err("sslmode=disable cannot be combined with certificates".to_owned());
        }
        if self.root_certificates.is_some() && self.verification == Verification::None {
            (self.mode, self.verification) = (SslMode::Require, Verification::Chain);
        }
        self.root_certificates.take_if(|path| path == Path::new(SYSTEM_ROOTS));
        // Anyone can get a certificate from a public CA, so the host name must be verified too.
        if self.root_certificates.is_none() && self.verification == Verification::Chain {
            self.verification = Verification::ChainAndName;
        }
        Ok(self)
    }

    /// Builds a TLS connector. Each call reads the files again, so that a new connection uses
    /// renewed certificates.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect, String> {
        let provider = Arc::new(crypto_provider());
        let trusted = match (&self.root_certificates, self.verification) {
            (_, Verification::None) => Vec::new(),
            (Some(path), _) => read_certificates("sslrootcert", path)?,
            (None, _) => rustls_native_certs::load_native_certs().certs,
        };
        let verifier = ServerVerifier::new(self.verification, trusted);
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match self.certificate.as_ref().zip(self.key.as_ref()) {
            Some((certificate, key)) => builder
                .with_client_auth_cert(read_certificates("sslcert", certificate)?, read_key(key)?)
                .map_err(|error| with_advice(format!("cannot use sslcert with sslkey: {error}")))?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(MakeRustlsConnect::new(config))
    }
}

/// Adds advice to two common rustls errors, whose messages are only variant names. The text is
/// matched because the driver has boxed the error, and nothing but the advice depends on it.
pub(super) fn with_advice(error: String) -> String {
    if error.contains("UnsupportedCertVersion") {
        format!(
            "{error}: X.509 version 1 is not supported, so issue it again with a subjectAltName extension"
        )
    } else if error.contains("UnknownIssuer") {
        format!("{error}: pass the certificate of its CA as sslrootcert")
    } else {
        error
    }
}

fn read(parameter: &str, path: &Path) -> Result<String, String> {
    text_file::read(path)
        .map_err(|error| format!("cannot read {parameter} {}: {error}", path.display()))
}

fn read_certificates(parameter: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    pem::certificates(&read(parameter, path)?)
        .map_err(|_| format!("{parameter} {} is not a PEM file of certificates", path.display()))
}

fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    pem::private_key(&read("sslkey", path)?)
        .map_err(|_| format!("sslkey {} is not an unencrypted private key in PEM", path.display()))
}
