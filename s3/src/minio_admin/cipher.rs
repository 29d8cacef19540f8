//! Encrypts and decrypts the bodies of MinIO's admin API, with the caller's secret key as the
//! password.
//!
//! A body is a salt, an algorithm, a nonce, and an encrypted [`Stream`].

use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use dulse_s3_minio::{Cipher, NONCE_BYTES, Stream};
use ring::pbkdf2;

const SALT_BYTES: usize = 32;
const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(8_191);
const ARGON2_MEMORY_KIB: u32 = 64 << 10;
const ARGON2_LANES: u32 = 4;

/// Decrypts a body. None if it is malformed or fails authentication. Deriving the key can take 64
/// MiB and a tenth of a second.
pub(crate) fn open(password: &str, body: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = body.split_first_chunk::<SALT_BYTES>()?;
    let (algorithm, rest) = rest.split_first()?;
    let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>()?;
    let cipher = if *algorithm == ARGON2_CHACHA { Cipher::ChaCha20 } else { Cipher::Aes256 };
    Stream::new(cipher, &derive(password, salt, *algorithm)?, *nonce)?.open(sealed)
}

/// Encrypts a body with PBKDF2 and AES-256, the cheapest algorithm that the format allows.
pub(crate) fn seal(password: &str, plaintext: &[u8]) -> Option<Vec<u8>> {
    let (salt, nonce): ([u8; SALT_BYTES], _) = rand::random();
    let sealed = Stream::new(Cipher::Aes256, &derive(password, &salt, PBKDF2_AES)?, nonce)?
        .seal(plaintext)?;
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

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn only_the_right_password_opens_a_body() {
        let body = seal("secret", b"text").unwrap();
        assert_eq!(open("secret", &body).unwrap(), b"text");
        assert_eq!(open("other", &body), None);
    }

    proptest! {
        #[test]
        fn fuzz_random_bytes_do_not_decrypt(noise in vec(any::<u8>(), 0..80)) {
            // Not with an algorithm whose key takes long.
            prop_assume!(noise.get(SALT_BYTES).is_none_or(|algorithm| *algorithm > PBKDF2_AES));
            prop_assert_eq!(open("secret", &noise), None);
        }
    }
}
