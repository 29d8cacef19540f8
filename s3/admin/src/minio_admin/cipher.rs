//! The encrypted bodies of MinIO's admin API, whose password is the caller's secret key. Pure.
//!
//! A body is a salt, an algorithm, a nonce, and fragments of 16 KiB with a tag each. A fragment's nonce ends with
//! its number. Its associated data says whether it is the last, so truncation fails.

use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use ring::{
    aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, Nonce, UnboundKey},
    pbkdf2,
};

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
const FRAGMENT_BYTES: usize = 16 << 10;
const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(8_191);
const ARGON2_MEMORY_KIB: u32 = 64 << 10;
const ARGON2_LANES: u32 = 4;

struct Stream {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
    /// The tag of an empty message with the number 0.
    binding: Vec<u8>,
}

/// None if it is malformed or fails authentication. It can take 64 MiB and a tenth of a second.
pub(crate) fn open(password: &str, body: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = body.split_first_chunk::<SALT_BYTES>()?;
    let (algorithm, rest) = rest.split_first()?;
    let (nonce, sealed) = rest.split_first_chunk()?;
    Stream::new(*algorithm, derive(password, salt, *algorithm)?, *nonce)?.open(sealed)
}

/// With the algorithm that costs least.
pub(crate) fn seal(password: &str, plaintext: &[u8]) -> Option<Vec<u8>> {
    let (salt, nonce): ([u8; SALT_BYTES], _) = rand::random();
    let sealed =
        Stream::new(PBKDF2_AES, derive(password, &salt, PBKDF2_AES)?, nonce)?.seal(plaintext)?;
    Some([&salt[..], &[PBKDF2_AES], &nonce, &sealed].concat())
}

fn derive(password: &str, salt: &[u8], algorithm: u8) -> Option<[u8; 32]> {
    let mut key = [0; 32];
    match algorithm {
        ARGON2_AES | ARGON2_CHACHA => {
            let parameters = Params::new(ARGON2_MEMORY_KIB, 1, ARGON2_LANES, None).ok()?;
            let memory = vec![Block::default(); parameters.block_count()];
            let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, parameters);
            argon2
                .hash_password_into_with_memory(password.as_bytes(), salt, &mut key, memory)
                .ok()?;
        }
        PBKDF2_AES => pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            PBKDF2_ROUNDS,
            salt,
            password.as_bytes(),
            &mut key,
        ),
        _ => return None,
    }
    Some(key)
}

impl Stream {
    fn new(algorithm: u8, key: [u8; 32], nonce: [u8; NONCE_BYTES]) -> Option<Self> {
        let cipher = if algorithm == ARGON2_CHACHA { &CHACHA20_POLY1305 } else { &AES_256_GCM };
        let key = LessSafeKey::new(UnboundKey::new(cipher, &key).ok()?);
        let (mut stream, mut binding) = (Self { key, nonce, binding: Vec::new() }, Vec::new());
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

    fn seal(&self, plaintext: &[u8]) -> Option<Vec<u8>> {
        let (fragments, mut sealed) = (fragments(plaintext, FRAGMENT_BYTES), Vec::new());
        for (fragment, number) in fragments.iter().zip(1..) {
            let (mut buffer, data) =
                (fragment.to_vec(), self.associated_data(number == fragments.len()));
            self.key.seal_in_place_append_tag(self.nonce(number)?, data, &mut buffer).ok()?;
            sealed.extend(buffer);
        }
        Some(sealed)
    }

    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (fragments, mut plaintext) =
            (fragments(sealed, FRAGMENT_BYTES + MAX_TAG_LEN), Vec::new());
        for (fragment, number) in fragments.iter().zip(1..) {
            let (mut buffer, data) =
                (fragment.to_vec(), self.associated_data(number == fragments.len()));
            plaintext.extend_from_slice(
                self.key.open_in_place(self.nonce(number)?, data, &mut buffer).ok()?,
            );
        }
        Some(plaintext)
    }
}

/// An empty text has one.
fn fragments(bytes: &[u8], size: usize) -> Vec<&[u8]> {
    if bytes.is_empty() { vec![bytes] } else { bytes.chunks(size).collect() }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    #[test]
    fn only_the_right_password_opens_a_body() {
        let body = seal("secret", b"text").unwrap();
        assert_eq!(open("secret", &body).unwrap(), b"text");
        assert_eq!(open("other", &body), None);
    }

    proptest! {
        #[test]
        fn fuzz_an_encrypted_body_opens_only_unchanged(
            algorithm in 0..3_u8,
            size in prop_oneof![0..40_usize, 16_380..16_390_usize, 32_766..32_770_usize],
            position in any::<Index>(),
            flip in 1..=255_u8,
            noise in vec(any::<u8>(), 0..80),
        ) {
            let (stream, text) = (Stream::new(algorithm, [7; 32], [9; NONCE_BYTES]).unwrap(), vec![flip; size]);
            let mut sealed = stream.seal(&text).unwrap();
            prop_assert_eq!(stream.open(&sealed), Some(text));
            let at = position.index(sealed.len());
            for length in [at, FRAGMENT_BYTES + MAX_TAG_LEN].into_iter().filter(|it| *it < sealed.len()) {
                prop_assert_eq!(stream.open(&sealed[..length]), None);
            }
            sealed[at] ^= flip;
            prop_assert_eq!(stream.open(&sealed), None);
            // Not with an algorithm whose key takes long.
            prop_assume!(noise.get(SALT_BYTES).is_none_or(|algorithm| *algorithm > PBKDF2_AES));
            prop_assert_eq!(open("secret", &noise), None);
        }
    }
}
