//! SHA-256 by `ring`, which has vector code for processors without SHA instructions.

use ring::digest::{Context, Digest, SHA256};

pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub fn of(bytes: impl AsRef<[u8]>) -> Self {
        let mut hash = Self::default();
        hash.update(bytes);
        hash
    }

    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    pub fn finish(self) -> Digest {
        self.0.finish()
    }

    /// Returns the digest in lowercase hexadecimal.
    pub fn hex(self) -> String {
        hex_simd::encode_to_string(self.finish(), hex_simd::AsciiCase::Lower)
    }
}
