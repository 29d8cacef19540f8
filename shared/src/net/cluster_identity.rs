//! A process's certificate and TLS configuration for mutual authentication within its cluster.
//!
//! Every member derives the same CA from the cluster secret, and issues itself a certificate for an
//! ephemeral key. Both sides of a connection require one, so a non-member is rejected before any
//! HTTP is exchanged. All certificates have the same name: they prove knowledge of the secret, not
//! an address. Validation uses a fixed time, so clock skew cannot break it.

use std::{fmt, sync::Arc, time::Duration};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, date_time_ymd,
};
use rustls::{
    CipherSuite, ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime},
    server::WebPkiClientVerifier,
    time_provider::TimeProvider,
    version::TLS13,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::cluster_secret::ClusterSecret;

/// The subject alternative name of every member certificate. It is never resolved.
const MEMBER_NAME: &str = "member.dulse.internal";
/// The PKCS#8 encoding (RFC 8410) of an Ed25519 key is this prefix followed by the seed.
const PKCS8_BEFORE_SEED: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];
/// The fixed time for certificate validation. It is within every member certificate's validity period.
const ASSUMED_TIME: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1 << 30));
const FIRST_YEAR: i32 = 1970;
const LAST_YEAR: i32 = 9999;

/// The TLS credentials of a cluster member. Cheap to clone; clones share the certificate.
#[derive(Clone)]
pub struct ClusterIdentity {
    client_config: Arc<ClientConfig>,
    server_config: Arc<ServerConfig>,
    name: ServerName<'static>,
    fingerprint: Arc<str>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot derive a certificate from the cluster secret: {0}")]
pub struct IdentityError(String);

fn failed(error: impl fmt::Display) -> IdentityError {
    IdentityError(error.to_string())
}

impl ClusterIdentity {
    /// Issues a member certificate from the CA that is derived from `secret`.
    pub fn new(secret: &ClusterSecret) -> Result<Self, IdentityError> {
        Self::accepting(secret, &[])
    }

    /// Like [`Self::new`], but also trusts members with one of the `others`, for secret rotation.
    pub fn accepting(
        secret: &ClusterSecret,
        others: &[ClusterSecret],
    ) -> Result<Self, IdentityError> {
        let mut minted = Credentials::new(secret).map_err(failed)?;
        for other in others {
            minted.authorities.extend(Credentials::new(other).map_err(failed)?.authorities);
        }
        Ok(Self {
            client_config: Arc::new(minted.client_config().map_err(failed)?),
            server_config: Arc::new(minted.server_config()?),
            name: ServerName::try_from(MEMBER_NAME).map_err(failed)?,
            fingerprint: secret.fingerprint().into(),
        })
    }

    /// The [`ClusterSecret::fingerprint`] of the secret that this identity was derived from.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    pub(super) fn connector(&self) -> TlsConnector {
        self.client_config.clone().into()
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.server_config.clone().into()
    }

    /// The server name to verify, whatever address is called.
    pub(super) fn expected_name(&self) -> ServerName<'static> {
        self.name.clone()
    }
}

impl fmt::Debug for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterIdentity(fingerprint {})", self.fingerprint)
    }
}

#[cfg(test)]
impl ClusterIdentity {
    /// A client that trusts one cluster's CA, but presents a certificate of another.
    pub(super) fn of_another_cluster(trusted: &ClusterSecret, own: &ClusterSecret) -> Self {
        let authorities = Credentials::new(trusted).unwrap().authorities;
        let config =
            Credentials { authorities, ..Credentials::new(own).unwrap() }.client_config().unwrap();
        Self { client_config: Arc::new(config), ..Self::new(own).unwrap() }
    }

    /// A client that trusts a cluster's CA, but presents no certificate.
    pub(super) fn without_certificate(trusted: &ClusterSecret) -> Self {
        let roots = Credentials::new(trusted).unwrap().roots().unwrap();
        let builder = ClientConfig::builder_with_details(provider(), Arc::new(NoClock));
        let builder = builder.with_protocol_versions(&[&TLS13]).unwrap();
        let config = builder.with_root_certificates(roots).with_no_client_auth();
        Self { client_config: Arc::new(config), ..Self::new(trusted).unwrap() }
    }
}

/// The certificates of the trusted CAs, and a member's own certificate and private key.
struct Credentials {
    authorities: Vec<CertificateDer<'static>>,
    member: CertificateDer<'static>,
    member_key: PrivatePkcs8KeyDer<'static>,
}

impl Credentials {
    fn new(secret: &ClusterSecret) -> Result<Self, rcgen::Error> {
        let seed = secret.authority_seed();
        let pkcs8 = PrivatePkcs8KeyDer::from([&PKCS8_BEFORE_SEED[..], &seed].concat());
        let key = KeyPair::try_from(&pkcs8)?;
        let params = authority_params(&secret.fingerprint())?;
        let authority = params.self_signed(&key)?;
        let member_key = KeyPair::generate_for(&PKCS_ED25519)?;
        let member =
            member_params()?.signed_by(&member_key, &Issuer::from_params(&params, &key))?;
        Ok(Self {
            authorities: vec![authority.der().clone()],
            member: member.der().clone(),
            member_key: member_key.into(),
        })
    }

    fn client_config(&self) -> Result<ClientConfig, rustls::Error> {
        let builder = ClientConfig::builder_with_details(provider(), Arc::new(NoClock));
        let mut config = builder
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(self.chain(), self.key())?;
        // Connections are pooled, so resumption would save little. Each new one authenticates in full.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn server_config(&self) -> Result<ServerConfig, IdentityError> {
        let roots = Arc::new(self.roots().map_err(failed)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let builder = ServerConfig::builder_with_details(provider(), Arc::new(NoClock));
        let mut config = builder
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_client_cert_verifier(verifier.build().map_err(failed)?)
            .with_single_cert(self.chain(), self.key())
            .map_err(failed)?;
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    fn roots(&self) -> Result<RootCertStore, rustls::Error> {
        let mut roots = RootCertStore::empty();
        self.authorities.iter().try_for_each(|authority| roots.add(authority.clone()))?;
        Ok(roots)
    }

    fn chain(&self) -> Vec<CertificateDer<'static>> {
        vec![self.member.clone()]
    }

    fn key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.member_key.clone_key())
    }
}

/// Returns the parameters of the cluster's CA certificate. The CA's name includes the fingerprint,
/// so that another cluster's certificate fails with an unknown issuer rather than a bad signature.
fn authority_params(fingerprint: &str) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = named(&format!("dulse cluster {fingerprint}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(with_unlimited_validity(params))
}

fn member_params() -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(vec![MEMBER_NAME.to_owned()])?;
    params.distinguished_name = named("dulse cluster member");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(with_unlimited_validity(params))
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn with_unlimited_validity(mut params: CertificateParams) -> CertificateParams {
    params.not_before = date_time_ymd(FIRST_YEAR, 1, 1);
    params.not_after = date_time_ymd(LAST_YEAR, 12, 31);
    params
}

/// Returns the TLS crypto provider. It prefers AES-128, which takes less CPU time than AES-256 and
/// is as strong as the key exchange.
pub(super) fn provider() -> Arc<CryptoProvider> {
    let mut provider = super::server_verifier::crypto_provider();
    provider.cipher_suites.sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// A TLS time source that always returns [`ASSUMED_TIME`], because a cluster secret does not
/// expire.
#[derive(Debug)]
struct NoClock;

impl TimeProvider for NoClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(ASSUMED_TIME)
    }
}
