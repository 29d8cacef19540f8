//! TLS to the database, with the meaning that libpq gives to `sslmode` and its files.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::text_file;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

/// The value of `sslrootcert` that names the operating system's certificates.
const SYSTEM_ROOTS: &str = "system";

/// What is checked of the server's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verification {
    None,
    Chain,
    ChainAndName,
}

#[derive(Clone)]
pub(super) struct TlsSettings {
    pub(super) mode: SslMode,
    pub(super) verification: Verification,
    /// None for the operating system's.
    pub(super) root_certificates: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

impl TlsSettings {
    /// Whoever names root certificates wants them used, so they imply TLS and verification.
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
        // Anybody can get a certificate from a public CA.
        if self.root_certificates.is_none() && self.verification == Verification::Chain {
            self.verification = Verification::ChainAndName;
        }
        Ok(self)
    }

    /// Reads the files, so that a new connection uses renewed certificates.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect, String> {
        let provider = Arc::new(crypto::ring::default_provider());
        let trusted = match (&self.root_certificates, self.verification) {
            (_, Verification::None) => Vec::new(),
            (Some(path), _) => read_certificates("sslrootcert", path)?,
            (None, _) => rustls_native_certs::load_native_certs().certs,
        };
        let verifier =
            Verifier::new(self.verification, trusted, provider.signature_verification_algorithms);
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

/// Explains the two errors of rustls that people meet, which it names only by their variants.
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
    let text = read(parameter, path)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    certificates
        .ok()
        .filter(|certificates| !certificates.is_empty())
        .ok_or_else(|| format!("{parameter} {} is not a PEM file of certificates", path.display()))
}

fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(read("sslkey", path)?.as_bytes())
        .map_err(|_| format!("sslkey {} is not an unencrypted private key in PEM", path.display()))
}

#[derive(Debug)]
struct Verifier {
    verification: Verification,
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(
        verification: Verification,
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self { verification, trusted, roots, algorithms }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification == Verification::None {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        // A self-signed certificate is usually a CA, which rustls does not accept as the end of a chain.
        if !self.trusted.contains(certificate) {
            let (roots, algorithms) = (&self.roots, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        if self.verification == Verification::ChainAndName {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    fn params(is_ca: bool) -> CertificateParams {
        let mut params = CertificateParams::new(["db.example".to_owned()]).unwrap();
        if is_ca {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params
    }

    #[test]
    fn each_mode_checks_what_libpq_does() {
        let [key, other_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let (ca, stranger) = (
            params(true).self_signed(&key).unwrap(),
            params(false).self_signed(&other_key).unwrap(),
        );
        let issued = params(false).signed_by(&other_key, &Issuer::new(params(true), key)).unwrap();
        let accepts = |verification, certificate: &rcgen::Certificate, name: &'static str| {
            let algorithms = crypto::ring::default_provider().signature_verification_algorithms;
            let verifier = Verifier::new(verification, vec![ca.der().clone()], algorithms);
            let name = ServerName::try_from(name).unwrap();
            verifier.verify_server_cert(certificate.der(), &[], &name, &[], UnixTime::now()).is_ok()
        };
        for (certificate, name, expected) in [
            (&issued, "db.example", [true, true, true]),
            (&issued, "other.example", [true, true, false]),
            (&ca, "db.example", [true, true, true]),
            (&ca, "other.example", [true, true, false]),
            (&stranger, "db.example", [true, false, false]),
        ] {
            let modes = [Verification::None, Verification::Chain, Verification::ChainAndName];
            assert_eq!(modes.map(|mode| accepts(mode, certificate, name)), expected, "{name}");
        }
    }
}
