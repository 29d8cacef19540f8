//! The cluster secret, 32 random bytes that all servers of a cluster share, and the values derived
//! from it.
//!
//! The secret's text form has a prefix and a checksum, to distinguish a truncated or mistyped file
//! from another cluster's secret. Any other long text, such as one that a secret manager generates,
//! is hashed to a secret, unless it resembles that text form. Derivation is one-way, and the secret
//! is never sent over the network. File I/O is left to the caller.

use std::{fmt, str::FromStr};

use ring::{
    hmac,
    rand::{SecureRandom, SystemRandom},
};

const SECRET_BYTES: usize = 32;
/// The output size of SHA-256.
const HASH_BYTES: usize = 32;
/// The size of the checksum in a secret's text form. A typo goes undetected with a probability of
/// 2⁻³².
const CHECK_BYTES: usize = 4;
/// The size of a secret's fingerprint. Two secrets have the same fingerprint with a probability of
/// 2⁻⁴⁸.
const FINGERPRINT_BYTES: usize = 6;
/// The prefix of a secret's text form. Its number is the version of both the text format and the
/// key derivation.
const PREFIX: &str = "dulse-cluster-secret-1-";
/// The beginning that the prefixes of all format versions share.
const FORMAT_NAME: &str = "dulse-cluster-secret-";
/// The minimum length of a free-form text that is hashed to a secret. In hex digits, this length
/// gives 128 bits.
const MIN_TEXT_BYTES: usize = 32;
/// The maximum length of a free-form text that is hashed to a secret. Two such lines fit in the
/// part of a secret file that is read.
const MAX_TEXT_BYTES: usize = 1024;
const REMEDY: &str = "copy the file from another server in the cluster, or run `dulse cluster \
                      new-secret` for a new cluster";

const SALT: &[u8] = b"dulse cluster secret 1";
const TEXT_SALT: &[u8] = b"dulse cluster secret from text 1";
const CHECK_LABEL: &[u8] = b"check of the text";
const AUTHORITY_LABEL: &[u8] = b"certificate authority: Ed25519 seed";
const FINGERPRINT_LABEL: &[u8] = b"fingerprint";

/// The shared secret by which the servers of a cluster authenticate each other.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret([u8; SECRET_BYTES]);

impl ClusterSecret {
    /// Generates a new secret with the operating system's random number generator.
    pub fn generate() -> Result<Self, GenerateSecretError> {
        let mut bytes = [0; SECRET_BYTES];
        SystemRandom::new().fill(&mut bytes).map_err(|_| GenerateSecretError)?;
        Ok(Self(bytes))
    }

    /// Formats the secret as the one line of a secret file.
    pub fn to_text(&self) -> String {
        format!("{PREFIX}{}-{}\n", hex(&self.0), hex(&self.check()))
    }

    /// A short hash that lets operators compare secrets without revealing them.
    pub fn fingerprint(&self) -> String {
        let hash = self.derive(FINGERPRINT_LABEL);
        hex(&hash[..FINGERPRINT_BYTES])
    }

    /// Parses the hex digits and the checksum that follow the prefix. Returns `None` if they are
    /// malformed or do not match.
    fn from_digits(digits: &str) -> Option<Self> {
        let (bytes, check) = digits.split_once('-')?;
        let secret = Self(unhex(bytes)?);
        (unhex(check) == Some(secret.check())).then_some(secret)
    }

    fn check(&self) -> [u8; CHECK_BYTES] {
        let hash = self.derive(CHECK_LABEL);
        std::array::from_fn(|at| hash[at])
    }

    /// The Ed25519 seed of the cluster's CA.
    pub(super) fn authority_seed(&self) -> [u8; HASH_BYTES] {
        self.derive(AUTHORITY_LABEL)
    }

    /// Derives a value for `label` by HKDF (RFC 5869) with SHA-256. Only the first output block is
    /// needed.
    fn derive(&self, label: &[u8]) -> [u8; HASH_BYTES] {
        let extracted = hmac(SALT, &[&self.0]);
        hmac(&extracted, &[label, &[1]])
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterSecret(fingerprint {})", self.fingerprint())
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot generate a cluster secret: the system random number generator failed")]
pub struct GenerateSecretError;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseSecretError {
    #[error("the cluster secret is empty: {REMEDY}")]
    Empty,
    /// The prefix has an unknown version, or a text without the prefix is too short, is too long,
    /// or has characters that are not allowed.
    #[error(
        "invalid cluster secret (expected on each line the prefix {PREFIX}, or {MIN_TEXT_BYTES} to \
         {MAX_TEXT_BYTES} random printable ASCII characters without spaces): {REMEDY}"
    )]
    Other,
    /// The text is truncated or malformed, or its checksum does not match.
    #[error("the cluster secret is truncated or corrupt: {REMEDY}")]
    Damaged,
}

impl FromStr for ClusterSecret {
    type Err = ParseSecretError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if text.is_empty() {
            return Err(ParseSecretError::Empty);
        }
        if let Some(digits) = text.strip_prefix(PREFIX) {
            return Self::from_digits(digits).ok_or(ParseSecretError::Damaged);
        }
        if text.starts_with(FORMAT_NAME) && !PREFIX.starts_with(text) {
            return Err(ParseSecretError::Other);
        }
        if is_damaged_text_form(text) {
            return Err(ParseSecretError::Damaged);
        }
        // Forbid spaces, so that no comment or error message in the file can become a guessable
        // secret.
        let is_usable = (MIN_TEXT_BYTES..=MAX_TEXT_BYTES).contains(&text.len())
            && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_usable {
            return Err(ParseSecretError::Other);
        }
        Ok(Self(hmac(TEXT_SALT, &[text.as_bytes()])))
    }
}

/// Whether a text without the full prefix looks like a damaged copy of a secret's text form,
/// because it has that form's beginning or end. Hashing it would start a server with a secret that
/// no other server has.
fn is_damaged_text_form(text: &str) -> bool {
    let has_checksum = text.rsplit_once('-').is_some_and(|(rest, check)| {
        let digits = rest.bytes().rev().take_while(u8::is_ascii_hexdigit).count();
        digits >= MIN_TEXT_BYTES / 2 && unhex::<CHECK_BYTES>(check).is_some()
    });
    PREFIX.starts_with(text) || text.contains(FORMAT_NAME) || has_checksum
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; HASH_BYTES] {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    parts.iter().for_each(|part| context.update(part));
    let tag = context.sign();
    let mut hash = [0; HASH_BYTES];
    hash.iter_mut().zip(tag.as_ref()).for_each(|(to, from)| *to = *from);
    hash
}

fn hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower)
}

fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    hex_simd::decode_to_vec(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vectors for this secret come from an independent implementation. If they change,
    /// servers of different releases can no longer authenticate each other.
    fn fixed() -> ClusterSecret {
        ClusterSecret(std::array::from_fn(|n| u8::try_from(n).unwrap()))
    }

    #[test]
    fn the_text_format_and_derived_values_are_stable() {
        assert_eq!(
            fixed().to_text(),
            "dulse-cluster-secret-1-\
             000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f-58953ef7\n"
        );
        assert_eq!(
            hex(&fixed().authority_seed()),
            "d1a301db11c1949c4325c6538a7e558efd8308adc3bb873bc5cc0e534ec87ab4"
        );
        assert_eq!(fixed().fingerprint(), "9e58386b4609");
    }

    #[test]
    fn generated_secrets_round_trip_and_are_unique() {
        let one = ClusterSecret::generate().unwrap();
        let other = ClusterSecret::generate().unwrap();
        assert_eq!(one.to_text().parse(), Ok(one.clone()));
        assert_eq!(one.to_text().replace('\n', "\r\n\r\n").parse(), Ok(one.clone()));
        assert_ne!(one, other);
        assert_ne!(one.authority_seed(), other.authority_seed());
        assert_ne!(one.fingerprint(), other.fingerprint());
    }

    #[test]
    fn truncation_and_corruption_are_detected() {
        let text = fixed().to_text();
        let text = text.trim();
        for length in 1..text.len() {
            let parsed = text[..length].parse::<ClusterSecret>();
            assert_eq!(parsed, Err(ParseSecretError::Damaged), "{length}");
        }
        for (at, letter) in text.char_indices().skip(PREFIX.len()) {
            let changed = if letter == '7' { '8' } else { '7' };
            let changed = format!("{}{changed}{}", &text[..at], &text[at + 1..]);
            assert_eq!(changed.parse::<ClusterSecret>(), Err(ParseSecretError::Damaged), "{at}");
        }
    }

    const RANDOM_TEXT: &str = "q3Zr+8LkT0w/Vn5xHs7BfYc2Jd9MgE1uAo4PiW6eRtU=";

    #[test]
    fn a_long_text_is_the_same_secret_however_it_was_saved() {
        for (before, after) in [("", ""), ("", "\n"), (" ", "\r\n\r\n")] {
            let parse = |text: &str| format!("{before}{text}{after}").parse::<ClusterSecret>();
            assert_eq!(parse(RANDOM_TEXT).unwrap().fingerprint(), "788da4394527");
            assert_eq!(parse(fixed().to_text().trim()), Ok(fixed()));
        }
    }

    #[test]
    fn a_text_has_32_to_1024_printable_characters_which_all_count() {
        let parse = |text: &str| text.parse::<ClusterSecret>();
        let long = RANDOM_TEXT.repeat(30);
        let uuid = "0b9f6c1e-52d7-4a83-9e41-7c05d2f8a6b3";
        for text in [&long[..32], &long[..1024], &hex(&fixed().0), uuid] {
            let changed = format!("{}!", &text[..text.len() - 1]);
            assert_ne!(parse(text).unwrap(), parse(&changed).unwrap(), "{text}");
        }
        let comment = "# the secret of the production cluster";
        let invisible = format!("{RANDOM_TEXT}\u{200b}");
        let two_lines = format!("{RANDOM_TEXT}\r{RANDOM_TEXT}");
        for text in [&long[..31], &long[..1025], comment, &invisible, &two_lines] {
            assert_eq!(parse(text), Err(ParseSecretError::Other), "{text}");
        }
    }

    #[test]
    fn a_damaged_text_form_is_not_taken_for_a_random_text() {
        let text = fixed().to_text();
        let text = text.trim();
        let mut damaged = vec![
            text.to_uppercase(),
            format!("\"{text}\""),
            format!("{RANDOM_TEXT}{text}"),
            format!("{text}{RANDOM_TEXT}"),
        ];
        for at in 0..text.len() {
            let before = &text[..at];
            let after = &text[at + 1..];
            damaged.extend([after.into(), format!("{before}{after}"), format!("{before}x{after}")]);
        }
        for text in damaged {
            assert!(text.parse::<ClusterSecret>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_invalid_secret_gets_a_one_line_error_with_the_remedy() {
        let parse = |text: &str| text.parse::<ClusterSecret>().unwrap_err();
        assert_eq!(parse(" \n"), ParseSecretError::Empty);
        assert_eq!(parse("-----BEGIN CERTIFICATE-----"), ParseSecretError::Other);
        assert_eq!(parse("dulse-cluster-secret-2-00"), ParseSecretError::Other);
        for error in [ParseSecretError::Empty, ParseSecretError::Other, ParseSecretError::Damaged] {
            let text = error.to_string();
            assert!(text.contains("new-secret") && !text.contains('\n'), "{text}");
        }
    }

    #[test]
    fn a_secret_is_not_printed_for_debugging() {
        let text = format!("{:?}", fixed());
        assert!(!text.contains("0001020304"), "{text}");
    }
}
