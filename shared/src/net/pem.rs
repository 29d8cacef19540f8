//! Reads certificates and keys from PEM text, as people join and paste it.

use rustls::pki_types::{
    CertificateDer, PrivateKeyDer,
    pem::{Error, PemObject},
};

/// Parses all certificates in `text`. Fails if it contains no certificate.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&tidied(text)).collect();
    let chain = chain.map_err(|error| error.to_string())?;
    if chain.is_empty() {
        return Err("the file contains no PEM certificate".to_owned());
    }
    Ok(chain)
}

/// The first unencrypted private key in `text`.
pub fn private_key(text: &str) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(&tidied(text))
}

/// Removes indentation and byte order marks, behind which the parser would skip a section in silence.
/// A bundle that an earlier release has stored in the catalog may still have such marks.
fn tidied(text: &str) -> Vec<u8> {
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    lines.flat_map(|line| [line, "\n"]).collect::<String>().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_joined_or_indented_bundle_is_read() {
        let part = "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
        let bundle = format!("\u{feff}{part}\u{feff}{part}  {}", part.replace('\n', "\n  "));
        assert_eq!(certificates(&bundle).unwrap().len(), 3);
        assert!(certificates("# nothing\n").is_err());
    }
}
