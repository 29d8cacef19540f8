//! TLS on public ports: the server's certificate, and the CAs that it trusts when it calls such a port.

use std::{
    error::Error,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::RwLock;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
    version::{TLS12, TLS13},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use x509_cert::der::Decode;

use super::pem;
use super::{address::bare, cluster_identity::provider, cluster_trust::find_tls};
use crate::text_file;

/// The server and client TLS configuration for public ports. Cheap to clone; clones share the certificate.
#[derive(Clone, Debug)]
pub struct PublicTls {
    certificate: Arc<Certificate>,
    server_config: Arc<ServerConfig>,
    /// The CAs that issue the certificates of all servers.
    pub authorities: Authorities,
}

/// The error for a certificate file or key file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct CertificateError {
    path: PathBuf,
    reason: String,
}

fn unusable(path: &Path, reason: &dyn fmt::Display) -> CertificateError {
    CertificateError { path: path.to_owned(), reason: reason.to_string() }
}

/// The certificate in use, and the files to reload it from.
#[derive(Debug)]
struct Certificate {
    chain_file: PathBuf,
    key_file: PathBuf,
    /// The host name that the certificate must be valid for; `None` if the certificate is not
    /// verified.
    name: Option<String>,
    current: RwLock<Arc<CertifiedKey>>,
    expires_at_secs: RwLock<Option<u64>>,
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.read().clone())
    }
}

impl PublicTls {
    /// Loads a PEM certificate chain and its private key. The chain must verify against
    /// `authorities` for `name`, so that a misconfiguration fails here and not in other servers.
    pub fn read(
        (chain_file, key_file): (PathBuf, PathBuf),
        name: String,
        authorities: Authorities,
    ) -> Result<Self, CertificateError> {
        Self::load(chain_file, key_file, Some(name), authorities)
    }

    /// Loads a certificate chain and its key without verifying the chain. Use this for ports that
    /// no other server calls, where only clients verify it.
    pub fn read_unverified(
        chain_file: PathBuf,
        key_file: PathBuf,
    ) -> Result<Self, CertificateError> {
        let authorities = Authorities::read(&chain_file)?;
        Self::load(chain_file, key_file, None, authorities)
    }

    fn load(
        chain_file: PathBuf,
        key_file: PathBuf,
        name: Option<String>,
        authorities: Authorities,
    ) -> Result<Self, CertificateError> {
        let current = authorities.read_certificate(&chain_file, &key_file, name.as_deref())?;
        let current = RwLock::new(current);
        let expires_at_secs = RwLock::new(first_expiry(&current.read().cert));
        let certificate =
            Arc::new(Certificate { chain_file, key_file, name, current, expires_at_secs });
        let server_config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(|error| unusable(&certificate.chain_file, &error))?
            .with_no_client_auth()
            .with_cert_resolver(certificate.clone());
        Ok(Self { certificate, server_config: Arc::new(server_config), authorities })
    }

    /// Reloads the certificate and key for new connections. On an error, the current ones stay in use.
    pub fn read_again(&self) -> Result<(), CertificateError> {
        let Certificate { chain_file, key_file, name, current, expires_at_secs } =
            &*self.certificate;
        let read = self.authorities.read_certificate(chain_file, key_file, name.as_deref())?;
        *expires_at_secs.write() = first_expiry(&read.cert);
        *current.write() = read;
        Ok(())
    }

    /// The earliest expiry of the certificate in use and its intermediate certificates, in Unix
    /// time.
    pub fn expires_at_secs(&self) -> Option<u64> {
        *self.certificate.expires_at_secs.read()
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.server_config.clone().into()
    }
}

/// Returns the earliest expiry in a chain, in Unix time. Ignores intermediate certificates that
/// have already expired, because a chain may work without them, but never ignores the leaf.
fn first_expiry(chain: &[CertificateDer<'_>]) -> Option<u64> {
    let parsed = chain.iter().filter_map(|der| {
        x509_cert::Certificate::from_der(der)
            .inspect_err(|error| tracing::warn!("cannot read a certificate's expiry: {error}"))
            .ok()
    });
    let ends =
        parsed.map(|one| one.tbs_certificate().validity().not_after.to_unix_duration().as_secs());
    let is_needed =
        |(index, secs): &(usize, u64)| *index == 0 || *secs >= UnixTime::now().as_secs();
    ends.enumerate().filter(is_needed).map(|(_, secs)| secs).min()
}

fn read_pem(path: &Path) -> Result<String, CertificateError> {
    Ok(text_file::read_lossy(path).map_err(|error| unusable(path, &error))?.0)
}

/// Reads all certificates in a PEM file. Fails if there is none.
fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    pem::certificates(&read_pem(path)?).map_err(|error| unusable(path, &error))
}

/// The CAs that are trusted to issue the certificates of public ports.
#[derive(Clone, Debug)]
pub struct Authorities {
    verifier: Arc<WebPkiServerVerifier>,
    client_config: Arc<ClientConfig>,
}

impl Authorities {
    /// Loads a PEM bundle of CA certificates.
    pub fn read(path: &Path) -> Result<Self, CertificateError> {
        let mut roots = RootCertStore::empty();
        if roots.add_parsable_certificates(read_chain(path)?).0 == 0 {
            return Err(unusable(path, &"the file contains no valid CA certificate"));
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider());
        let verifier = verifier.build().map_err(|error| unusable(path, &error))?;
        let config = ClientConfig::builder_with_provider(provider());
        let config = config.with_protocol_versions(&[&TLS13, &TLS12]);
        let config = config.map_err(|error| unusable(path, &error))?;
        let client_config = config.with_webpki_verifier(verifier.clone()).with_no_client_auth();
        Ok(Self { verifier, client_config: Arc::new(client_config) })
    }

    fn read_certificate(
        &self,
        chain_file: &Path,
        key_file: &Path,
        name: Option<&str>,
    ) -> Result<Arc<CertifiedKey>, CertificateError> {
        let key = pem::private_key(&read_pem(key_file)?);
        let key = key.map_err(|error| {
            unusable(key_file, &format!("cannot read a PEM private key: {error}"))
        })?;
        let refused = |error: &dyn fmt::Display| unusable(chain_file, error);
        let chain = read_chain(chain_file)?;
        if let Some(name) = name {
            let name_of_server = name_of(name).map_err(|error| refused(&error))?;
            let now = UnixTime::now();
            let others = chain.get(1..).unwrap_or_default();
            self.verifier
                .verify_server_cert(&chain[0], others, &name_of_server, &[], now)
                .map_err(|error| refused(&format!("{error}: {RULES} (this server is {name})")))?;
        }
        let certified = CertifiedKey::from_der(chain, key, &provider());
        certified.map(Arc::new).map_err(|error| {
            refused(&format!("{error}: check that {} holds its private key", key_file.display()))
        })
    }

    pub(super) fn connector(&self) -> TlsConnector {
        self.client_config.clone().into()
    }
}

/// The hint for a certificate verification failure, which covers the usual causes.
const RULES: &str = "the certificate must be unexpired, valid for the server's host name, signed by a CA in \
                     --tls-ca-file, and not a CA itself (CA:FALSE)";

/// The server name to verify for `host`.
pub(super) fn name_of(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(bare(host).to_owned()).map_err(io::Error::other)
}

/// The error message for a failed TLS handshake with a public port.
pub(super) fn explain(error: &(dyn Error + 'static)) -> String {
    match find_tls(error) {
        Some(rustls::Error::InvalidCertificate(reason)) => {
            format!("certificate verification failed ({reason}): {RULES}")
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            "the server does not use TLS: omit --tls-ca-file, or start it with --tls-cert-file"
                .to_owned()
        }
        _ => format!("TLS handshake failed: {error}"),
    }
}
