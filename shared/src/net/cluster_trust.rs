//! What a failed handshake between two servers says about their secrets, in words for the logs of
//! both. Pure.
//!
//! With TLS 1.3 a caller is done before the other side has looked at its certificate, so it may hear
//! of a refusal only when it reads. Both places come here.

use std::{error::Error, io};

use rustls::AlertDescription;

/// Why two servers do not belong together, as the one that calls sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Distrust {
    /// The other has a secret too.
    #[error("uses a different cluster secret: use the same --cluster-secret-file on both sides")]
    OtherSecret,
    /// The other has none, and this one does.
    #[error(
        "does not use TLS because it was started without a cluster secret: restart it with the \
         same --cluster-secret-file"
    )]
    PeerHasNoSecret,
    /// This one has none, and the other does.
    #[error(
        "does not accept plain HTTP: pass the cluster's --cluster-secret-file, or use a public \
         port (9333 by default on a master)"
    )]
    NoSecretHere,
}

impl Distrust {
    /// What an error on a connection with TLS means; `None` if it is about something else.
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

    /// The same on a connection without TLS.
    pub(super) fn of_plain(error: &(dyn Error + 'static)) -> Option<Self> {
        let http = causes(error).find_map(|cause| cause.downcast_ref::<hyper::Error>())?;
        http.is_parse().then_some(Self::NoSecretHere)
    }
}

/// Whether a handshake failed because the one that calls has another secret, or none.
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
        // An I/O error names what it was made from as no cause of its own.
        Some(error) => error.get_ref()?.downcast_ref(),
        None => cause.downcast_ref(),
    })
}

/// An error, what caused it, and so on.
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
