//! The content of the objects, and its verification.
//!
//! Each object is a window into one buffer of random bytes, at an offset of its own. So objects differ and
//! are incompressible, producing one costs nothing, and memory does not grow with the concurrency.

use axum::body::Bytes;

/// The number of distinct offsets into the random buffer. Two objects have the same content only if
/// their indexes differ by a multiple of this number.
const OFFSETS: u32 = 1 << 20;

pub(crate) struct Payload {
    buffer: Bytes,
    size_bytes: usize,
}

impl Payload {
    /// Generates random content for up to `count` objects of `size_bytes` each.
    pub(crate) fn new(size_bytes: usize, count: u32) -> Self {
        let mut buffer = vec![0_u8; size_bytes + count.min(OFFSETS) as usize];
        rand::fill(&mut buffer[..]);
        Self { buffer: buffer.into(), size_bytes }
    }

    pub(crate) fn content(&self, index: u32) -> Bytes {
        let offset = (index % OFFSETS) as usize;
        self.buffer.slice(offset..offset + self.size_bytes)
    }
}

/// Compares a download with what was written, as it arrives.
pub(crate) struct Verifier {
    expected: Bytes,
    offset: usize,
}

impl Verifier {
    pub(crate) fn new(expected: Bytes) -> Self {
        Self { expected, offset: 0 }
    }

    pub(crate) fn check(&mut self, chunk: &[u8]) -> Result<(), String> {
        let Some(expected) = self.expected.get(self.offset..self.offset + chunk.len()) else {
            let written = self.expected.len();
            return Err(format!("content mismatch: read more than the {written} bytes written"));
        };
        if expected != chunk {
            let equal = expected.iter().zip(chunk).take_while(|(a, b)| a == b).count();
            return Err(format!("content mismatch at byte {}", self.offset + equal));
        }
        self.offset += chunk.len();
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<(), String> {
        let read = self.offset;
        let written = self.expected.len();
        if read < written {
            return Err(format!("content mismatch: read {read} of the {written} bytes written"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verify(chunks: &[&str]) -> Result<(), String> {
        let mut verifier = Verifier::new(Bytes::from_static(b"abcdef"));
        chunks.iter().try_for_each(|chunk| verifier.check(chunk.as_bytes()))?;
        verifier.finish()
    }

    #[test]
    fn changed_short_and_long_content_is_a_mismatch() {
        assert_eq!(verify(&["ab", "", "cdef"]), Ok(()));
        assert!(verify(&["ab", "cXef"]).unwrap_err().ends_with("at byte 3"));
        assert!(verify(&["abcde"]).unwrap_err().contains("read 5 of the 6"));
        assert!(verify(&["abcdef", "g"]).unwrap_err().contains("more than the 6"));
    }

    #[test]
    fn objects_differ_and_have_the_requested_size() {
        let payload = Payload::new(64, 100);
        let contents: std::collections::BTreeSet<Bytes> =
            (0..100).map(|index| payload.content(index)).collect();
        assert_eq!(contents.len(), 100);
        assert!(contents.iter().all(|content| content.len() == 64));
    }
}
