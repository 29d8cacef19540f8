//! Verifies the certificates of other programs' servers: databases, event targets and S3 stores.

use rustls::{
    DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

const EMPTY_TRUST_STORE: &str = "this machine's trust store is empty: install the package ca-certificates, \
    or name a file of CA certificates in SSL_CERT_FILE";

/// The cryptography of all TLS connections.
pub fn crypto_provider() -> CryptoProvider {
    #[expect(
        deprecated,
        reason = "aws-lc-rs, its successor, would be a second cryptography library"
    )]
    crypto::ring::default_provider()
}

/// How strictly a server's certificate is verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Verification {
    /// No verification: the connection is only encrypted.
    None,
    /// The certificate must be trusted itself, or chain to a trusted one.
    Chain,
    /// The certificate must have a trusted chain, and match the server's host name.
    ChainAndName,
}

/// A certificate verifier that checks a chain as rustls does, but also accepts a certificate that
/// is itself trusted, whatever its validity dates.
#[derive(Debug)]
pub struct ServerVerifier {
    verification: Verification,
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    /// Creates a verifier that trusts the certificates in `trusted`. Those that cannot be parsed
    /// are not used as roots.
    pub fn new(verification: Verification, trusted: Vec<CertificateDer<'static>>) -> Self {
        let algorithms = crypto_provider().signature_verification_algorithms;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self { verification, trusted, roots, algorithms }
    }
}

impl ServerCertVerifier for ServerVerifier {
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
        if self.trusted.is_empty() {
            return Err(Error::General(EMPTY_TRUST_STORE.to_owned()));
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        // A self-signed certificate is usually a CA, which rustls does not accept as the end of a chain.
        if !self.trusted.contains(certificate) {
            let roots = &self.roots;
            let algorithms = self.algorithms.all;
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
        let ca = params(true).self_signed(&key).unwrap();
        let stranger = params(false).self_signed(&other_key).unwrap();
        let issued = params(false).signed_by(&other_key, &Issuer::new(params(true), key)).unwrap();
        let accepts = |verification, certificate: &rcgen::Certificate, name: &'static str| {
            let verifier = ServerVerifier::new(verification, vec![ca.der().clone()]);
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
