//! Decrypts the documents that MinIO has encrypted with `MINIO_KMS_SECRET_KEY`, as FORMAT.md
//! describes them.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use ring::{
    aead::{Aad, NONCE_LEN, Nonce},
    hmac,
};
use serde_json::Value;

use crate::stream::{Cipher, Stream};

const DOCUMENT_FORMAT: u8 = 1;
const IV_BYTES: usize = 16;

/// The only key of MinIO's built-in KMS.
#[derive(Clone)]
pub struct KmsKey {
    pub name: String,
    pub secret: [u8; 32],
}

impl fmt::Debug for KmsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KmsKey(..)")
    }
}

/// A document's data key, encrypted with a key that is derived from the KMS key and `iv`.
struct SealedKey {
    cipher: Cipher,
    iv: [u8; IV_BYTES],
    nonce: [u8; NONCE_LEN],
    bytes: Vec<u8>,
}

impl KmsKey {
    /// Parses a key in the form `NAME:BASE64`. None if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, secret) = text.trim().split_once(':')?;
        Some(Self { name: name.to_owned(), secret: BASE64.decode(secret).ok()?.try_into().ok()? })
    }

    /// Decrypts the document stored at `path`, which begins with `.minio.sys/`. None unless this
    /// key encrypted it for that path.
    pub(crate) fn decrypt(&self, document: &[u8], path: &str) -> Option<Vec<u8>> {
        let (length, rest) = document.strip_prefix(&[DOCUMENT_FORMAT])?.split_first_chunk()?;
        let (header, sealed) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let header: Value = serde_json::from_slice(header).ok()?;
        let key = SealedKey::parse(&bytes_of(&header["kmskey"])?)?;
        let (system_dir, relative) = path.split_once('/')?;
        // Older MinIO releases bound some documents to the relative path.
        let key =
            [path, relative].iter().find_map(|it| self.open(&key, &context(system_dir, it)))?;
        let nonce = bytes_of(&header["nonce"])?.try_into().ok()?;
        Stream::new(cipher_of(&header["algorithm"])?, &key, nonce)?.open(sealed)
    }

    fn open(&self, sealed: &SealedKey, context: &str) -> Option<Vec<u8>> {
        let derived = match sealed.cipher {
            Cipher::Aes256 => {
                let key = hmac::Key::new(hmac::HMAC_SHA256, &self.secret);
                hmac::sign(&key, &sealed.iv).as_ref().to_vec()
            }
            Cipher::ChaCha20 => hchacha20(&self.secret, &sealed.iv),
        };
        let key = sealed.cipher.with_key(&derived)?;
        let nonce = Nonce::assume_unique_for_key(sealed.nonce);
        let mut bytes = sealed.bytes.clone();
        Some(key.open_in_place(nonce, Aad::from(context), &mut bytes).ok()?.to_vec())
    }
}

impl SealedKey {
    /// Parses a sealed key: JSON from MinIO releases until 2024, or the concatenated values from
    /// later ones.
    fn parse(stored: &[u8]) -> Option<Self> {
        if let Ok(json) = serde_json::from_slice::<Value>(stored) {
            return Some(Self {
                cipher: cipher_of(&json["aead"])?,
                iv: bytes_of(&json["iv"])?.try_into().ok()?,
                nonce: bytes_of(&json["nonce"])?.try_into().ok()?,
                bytes: bytes_of(&json["bytes"])?,
            });
        }
        let (rest, nonce) = stored.split_last_chunk()?;
        let (bytes, iv) = rest.split_last_chunk()?;
        Some(Self { cipher: Cipher::Aes256, iv: *iv, nonce: *nonce, bytes: bytes.to_vec() })
    }
}

fn bytes_of(field: &Value) -> Option<Vec<u8>> {
    BASE64.decode(field.as_str()?).ok()
}

fn cipher_of(field: &Value) -> Option<Cipher> {
    match field.as_str()? {
        "AES-256-GCM" | "AES-256-GCM-HMAC-SHA-256" => Some(Cipher::Aes256),
        "ChaCha20-Poly1305" | "ChaCha20Poly1305" => Some(Cipher::ChaCha20),
        _ => None,
    }
}

/// Builds the associated data of a sealed key: a JSON object with one member, encoded as Go does,
/// with HTML characters escaped.
fn context(name: &str, value: &str) -> String {
    let mut json = format!("{{{}:{}}}", Value::from(name), Value::from(value));
    for escaped in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
        json = json.replace(escaped, &format!("\\u{:04x}", u32::from(escaped)));
    }
    json
}

/// The key derivation of XChaCha20: ChaCha20's rounds without the final addition.
fn hchacha20(key: &[u8; 32], input: &[u8; IV_BYTES]) -> Vec<u8> {
    let bytes = [&b"expand 32-byte k"[..], key, input].concat();
    let mut state: Vec<u32> = bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
    for round in 0..20 {
        // Even rounds mix the columns, and odd ones the diagonals.
        let shift = round % 2;
        for column in 0..4 {
            let [a, b, c, d] = [0, 1, 2, 3].map(|row| 4 * row + (column + shift * row) % 4);
            for (sum, addend, mixed, bits) in
                [(a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)]
            {
                state[sum] = state[sum].wrapping_add(state[addend]);
                state[mixed] = (state[mixed] ^ state[sum]).rotate_left(bits);
            }
        }
    }
    state[..4].iter().chain(&state[12..]).flat_map(|word| word.to_le_bytes()).collect()
}
