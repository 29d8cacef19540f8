//! The encrypted stream format of MinIO's stored documents and admin API.
//!
//! A stream consists of 16 KiB fragments, each with an authentication tag. A fragment's nonce ends
//! with its number. Its associated data says whether it is the last, so truncation is detected.

use ring::aead::{
    AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, Nonce, UnboundKey,
};

pub const NONCE_BYTES: usize = 8;
const FRAGMENT_BYTES: usize = 16 << 10;

/// The AEAD cipher of a stream. MinIO uses ChaCha20 on processors without AES instructions.
#[derive(Clone, Copy)]
pub enum Cipher {
    Aes256,
    ChaCha20,
}

impl Cipher {
    pub(crate) fn with_key(self, key: &[u8]) -> Option<LessSafeKey> {
        let algorithm = match self {
            Self::Aes256 => &AES_256_GCM,
            Self::ChaCha20 => &CHACHA20_POLY1305,
        };
        UnboundKey::new(algorithm, key).ok().map(LessSafeKey::new)
    }
}

pub struct Stream {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
    /// The authentication tag of an empty fragment number 0, which is part of every fragment's
    /// associated data.
    binding: Vec<u8>,
}

impl Stream {
    pub fn new(cipher: Cipher, key: &[u8], nonce: [u8; NONCE_BYTES]) -> Option<Self> {
        let mut stream = Self { key: cipher.with_key(key)?, nonce, binding: Vec::new() };
        let mut binding = Vec::new();
        stream.key.seal_in_place_append_tag(stream.nonce(0)?, Aad::empty(), &mut binding).ok()?;
        stream.binding = binding;
        Some(stream)
    }

    fn nonce(&self, number: usize) -> Option<Nonce> {
        let number = u32::try_from(number).ok()?.to_le_bytes();
        Nonce::try_assume_unique_for_key(&[&self.nonce[..], &number].concat()).ok()
    }

    fn associated_data(&self, is_last: bool) -> Aad<Vec<u8>> {
        Aad::from([&[if is_last { 0x80 } else { 0 }], &self.binding[..]].concat())
    }

    pub fn seal(&self, plaintext: &[u8]) -> Option<Vec<u8>> {
        let fragments = fragments(plaintext, FRAGMENT_BYTES);
        let mut sealed = Vec::new();
        for (fragment, number) in fragments.iter().zip(1..) {
            let mut buffer = fragment.to_vec();
            let data = self.associated_data(number == fragments.len());
            self.key.seal_in_place_append_tag(self.nonce(number)?, data, &mut buffer).ok()?;
            sealed.extend(buffer);
        }
        Some(sealed)
    }

    /// Decrypts a whole stream. None if it fails authentication.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let fragments = fragments(sealed, FRAGMENT_BYTES + MAX_TAG_LEN);
        let mut plaintext = Vec::new();
        for (fragment, number) in fragments.iter().zip(1..) {
            let mut buffer = fragment.to_vec();
            let data = self.associated_data(number == fragments.len());
            plaintext.extend_from_slice(
                self.key.open_in_place(self.nonce(number)?, data, &mut buffer).ok()?,
            );
        }
        Some(plaintext)
    }
}

/// Splits `bytes` into fragments of `size` bytes. Empty input yields one empty fragment.
fn fragments(bytes: &[u8], size: usize) -> Vec<&[u8]> {
    if bytes.is_empty() { vec![bytes] } else { bytes.chunks(size).collect() }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    proptest! {
        #[test]
        fn fuzz_a_stream_opens_only_unchanged(
            is_aes: bool,
            size in prop_oneof![0..40_usize, 16_380..16_390_usize, 32_766..32_770_usize],
            position in any::<Index>(),
            flip in 1..=255_u8,
        ) {
            let cipher = if is_aes { Cipher::Aes256 } else { Cipher::ChaCha20 };
            let stream = Stream::new(cipher, &[7; 32], [9; NONCE_BYTES]).unwrap();
            let text = vec![flip; size];
            let mut sealed = stream.seal(&text).unwrap();
            prop_assert_eq!(stream.open(&sealed), Some(text));
            let at = position.index(sealed.len());
            for length in [at, FRAGMENT_BYTES + MAX_TAG_LEN].into_iter().filter(|it| *it < sealed.len()) {
                prop_assert_eq!(stream.open(&sealed[..length]), None);
            }
            sealed[at] ^= flip;
            prop_assert_eq!(stream.open(&sealed), None);
        }
    }
}
