//! What outgoing connections to targets and other stores have in common: URLs, TLS, the timeout,
//! and error messages.

use std::{error::Error, fmt::Display, sync::Arc, time::Duration};

use axum::body::HttpBody;
use dulse_shared::net::pem;
use dulse_shared::net::server_verifier::{ServerVerifier, Verification, crypto_provider};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{ClientConfig, RootCertStore, pki_types::CertificateDer};
use url::Url;

pub const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
pub const MAX_URL_BYTES: usize = 2_048;
/// The most headers in a response: those of the largest request to the S3 port, and a store's own.
const MAX_RESPONSE_HEADERS: usize = 1_300;
/// The maximum length of an error message, which can quote the peer and is stored and printed.
const MAX_ERROR_CHARS: usize = 300;

pub type HttpClient<B> = Client<HttpsConnector<HttpConnector>, B>;

/// Parses a URL that has one of the two given schemes and no credentials. Error messages do not
/// quote the URL, which may contain a password.
pub fn parse_url(text: &str, [plain, secure]: [&str; 2]) -> Result<Url, String> {
    if text.len() > MAX_URL_BYTES || text.contains(|it: char| it.is_whitespace() || it.is_control())
    {
        return Err(format!("a URL can have at most {MAX_URL_BYTES} bytes, and no white space"));
    }
    let expected = format!("the URL must begin with {plain}://HOST or {secure}://HOST");
    let url = Url::parse(text).map_err(|cause| format!("{expected}: {cause}"))?;
    if ![plain, secure].contains(&url.scheme()) || !url.has_host() {
        return Err(expected);
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("the URL must not contain credentials: use --token-file".to_owned());
    }
    Ok(url)
}

/// Builds a TLS configuration that trusts `certificates`. Without them it trusts the operating
/// system's CAs if `needs_roots`, and otherwise none.
pub fn tls_config(certificates: Option<&str>, needs_roots: bool) -> Result<ClientConfig, String> {
    let trusted = match certificates {
        Some(pem) => parse_certificates(pem)?,
        None if needs_roots => rustls_native_certs::load_native_certs().certs,
        None => Vec::new(),
    };
    let verifier = Arc::new(ServerVerifier::new(Verification::ChainAndName, trusted));
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let builder =
        builder.with_safe_default_protocol_versions().map_err(|error| describe(&error))?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

fn parse_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let invalid = |cause: &dyn Display| format!("invalid CA file: {cause}");
    if text.contains("PRIVATE KEY") {
        return Err("the CA file must contain PEM certificates, and no private key".to_owned());
    }
    let certificates = pem::certificates(text).map_err(|it| invalid(&it))?;
    for certificate in &certificates {
        RootCertStore::empty().add(certificate.clone()).map_err(|it| invalid(&it))?;
    }
    Ok(certificates)
}

/// Builds an HTTP client for `url` that keeps connections alive. It follows no redirect and uses no
/// proxy.
pub fn http_client<B: HttpBody<Data: Send> + Send>(
    url: &Url,
    certificates: Option<&str>,
) -> Result<HttpClient<B>, String> {
    let is_tls = url.scheme() == "https";
    if certificates.is_some() && !is_tls {
        return Err("a CA file needs a URL that begins with https://".to_owned());
    }
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(RESPONSE_LIMIT));
    let connector = HttpsConnector::from((tcp, tls_config(certificates, is_tls)?));
    let mut builder = Client::builder(TokioExecutor::new());
    Ok(builder
        .pool_timer(TokioTimer::new())
        .http1_max_headers(MAX_RESPONSE_HEADERS)
        .build(connector))
}

/// Formats an error with its causes, on one line of limited length.
pub fn describe(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.extend([": ", &cause]);
        }
    }
    text.chars().filter(|char| !char.is_control()).take(MAX_ERROR_CHARS).collect()
}
