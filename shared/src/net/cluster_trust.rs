//! Classifies connection errors that indicate mismatched cluster secrets, for the logs of both
//! sides. This module does no I/O.
//!
//! In TLS 1.3 the client finishes its handshake before the server verifies its certificate, so a
//! rejection may surface only on the first read. Handshake errors and read errors are therefore
//! both classified here.

use std::{error::Error, io};

use rustls::AlertDescription;

/// Why two servers cannot authenticate each other, from the client's point of view.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Distrust {
    /// The peer has a different secret.
    #[error("uses a different cluster secret: use the same --cluster-secret-file on both sides")]
    OtherSecret,
    /// This process has a secret, and the peer has none.
    #[error(
        "does not use TLS because it was started without a cluster secret: restart it with the \
         same --cluster-secret-file"
    )]
    PeerHasNoSecret,
    /// The peer has a secret, and this process has none.
    #[error("does not accept plain HTTP: pass the cluster's --cluster-secret-file")]
    NoSecretHere,
}

impl Distrust {
    /// Classifies an error on a TLS connection; `None` if it is unrelated to secrets.
    pub(super) fn of_secure(error: &(dyn Error + 'static)) -> Option<Self> {
        match find_tls(error)? {
            rustls::Error::InvalidCertificate(_) => Some(Self::OtherSecret),
            rustls::Error::AlertReceived(alert) if is_about_certificates(*alert) => {
                Some(Self::OtherSecret)
            }
            rustls::Error::InvalidMessage(_) => Some(Self::PeerHasNoSecret),
            _ => None,
        }
    }

    /// Classifies an error on a plaintext connection, where a TLS alert fails to parse as HTTP.
    pub(super) fn of_plain(error: &(dyn Error + 'static)) -> Option<Self> {
        let http = causes(error).find_map(|cause| cause.downcast_ref::<hyper::Error>())?;
        http.is_parse().then_some(Self::NoSecretHere)
    }
}

/// Whether a handshake failed because the client has a different secret, or none.
pub(super) fn is_about_secrets(error: &io::Error) -> bool {
    match find_tls(error) {
        Some(rustls::Error::AlertReceived(alert)) => is_about_certificates(*alert),
        Some(
            rustls::Error::InvalidCertificate(_)
            | rustls::Error::NoCertificatesPresented
            | rustls::Error::InvalidMessage(_),
        ) => true,
        _ => false,
    }
}

fn is_about_certificates(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateExpired
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError
    )
}

pub(super) fn find_tls<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    causes(error).find_map(|cause| match cause.downcast_ref::<io::Error>() {
        // `io::Error::source` skips the wrapped error itself.
        Some(error) => error.get_ref()?.downcast_ref(),
        None => cause.downcast_ref(),
    })
}

/// Iterates over an error and then its chain of sources.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    let mut next = Some(error);
    std::iter::from_fn(move || {
        let error = next?;
        next = error.source();
        Some(error)
    })
}
