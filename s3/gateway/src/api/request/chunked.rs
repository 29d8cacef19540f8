//! Decodes `aws-chunked` bodies, in constant memory whatever the size of a chunk. Pure.
//!
//! Data is passed on before its chunk's signature is verified, so nothing may be committed until
//! [`Decoder::finish`] has succeeded.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use dulse_s3_store::protocol::sha256::Sha256;

use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    signing::sigv4::ChunkVerifier,
};

/// The maximum size of a chunk header, and of the trailer.
const MAX_FRAMING_BYTES: usize = 4 << 10;

/// Trailing headers by their lowercase names.
pub(crate) type Trailer = BTreeMap<String, String>;

pub(crate) struct Decoder {
    state: State,
    /// The incomplete chunk header line, or the trailer received so far.
    framing: Vec<u8>,
    verifier: Option<ChunkVerifier>,
    /// The signature that the current chunk's header declares.
    signature: String,
    digest: Sha256,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Header,
    Data { remaining: u64 },
    DataEnd,
    Trailer,
}

impl Decoder {
    pub(crate) fn new(verifier: Option<ChunkVerifier>) -> Self {
        Self {
            state: State::Header,
            framing: Vec::new(),
            verifier,
            signature: String::new(),
            digest: Sha256::default(),
        }
    }

    /// Consumes `input` up to its next piece of payload, and returns that piece. `None` once
    /// `input` is used up.
    pub(crate) fn next(&mut self, input: &mut Bytes) -> S3Result<Option<Bytes>> {
        while !input.is_empty() {
            if let State::Data { remaining } = self.state {
                let data = input.split_to(remaining.min(input.len() as u64) as usize);
                self.state = match remaining - data.len() as u64 {
                    0 => State::DataEnd,
                    remaining => State::Data { remaining },
                };
                if self.verifier.is_some() {
                    self.digest.update(&data);
                }
                return Ok(Some(data));
            }
            if self.framing.len() == MAX_FRAMING_BYTES {
                return Err(invalid("a chunk header or the trailer exceeds 4 KiB"));
            }
            self.framing.push(input.get_u8());
            if self.state != State::Trailer && self.framing.ends_with(b"\r\n") {
                self.end_line()?;
                self.framing.clear();
            }
        }
        Ok(None)
    }

    fn end_line(&mut self) -> S3Result<()> {
        let line = String::from_utf8_lossy(&self.framing[..self.framing.len() - 2]);
        if self.state == State::DataEnd {
            if !line.is_empty() {
                return Err(invalid("a chunk is longer than its header says"));
            }
            self.state = State::Header;
            return self.verify_chunk();
        }
        let (size, extension) = line.split_once(';').unwrap_or((&line, ""));
        let size = u64::from_str_radix(size, 16)
            .map_err(|_| invalid("a chunk size is not hexadecimal"))?;
        extension
            .strip_prefix("chunk-signature=")
            .unwrap_or_default()
            .clone_into(&mut self.signature);
        if size == 0 {
            self.state = State::Trailer;
            return self.verify_chunk();
        }
        self.state = State::Data { remaining: size };
        Ok(())
    }

    fn verify_chunk(&mut self) -> S3Result<()> {
        let Some(verifier) = &mut self.verifier else { return Ok(()) };
        verifier.verify_chunk(std::mem::take(&mut self.digest), &self.signature)
    }

    /// Checks that the body is complete, and parses and verifies its trailer. Tolerates the
    /// different line endings and empty lines that clients send.
    pub(crate) fn finish(mut self) -> S3Result<Trailer> {
        if self.state != State::Trailer {
            return Err(invalid("it ends before its final chunk"));
        }
        let mut trailer = Trailer::new();
        for line in String::from_utf8_lossy(&self.framing).lines().filter(|line| !line.is_empty()) {
            let (name, value) =
                line.split_once(':').ok_or_else(|| invalid("data follows the final chunk"))?;
            if trailer.insert(name.to_ascii_lowercase(), value.trim().to_owned()).is_some() {
                return Err(invalid("a trailing header is given twice"));
            }
        }
        let signature = trailer.remove("x-amz-trailer-signature").unwrap_or_default();
        if let Some(verifier) = self.verifier.as_mut().filter(|_| !trailer.is_empty()) {
            let lines: String =
                trailer.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
            verifier.verify_trailer(&lines, &signature)?;
        }
        Ok(trailer)
    }
}

fn invalid(cause: &str) -> S3Error {
    s3_error!(IncompleteBody, "invalid aws-chunked body: {cause}")
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    pub(crate) fn decode(
        body: &[u8],
        step: usize,
        verifier: Option<ChunkVerifier>,
    ) -> Option<(Vec<u8>, Trailer)> {
        let mut decoder = Decoder::new(verifier);
        let mut data = Vec::new();
        for mut input in body.chunks(step).map(Bytes::copy_from_slice) {
            while let Some(next) = decoder.next(&mut input).ok()? {
                data.extend(next);
            }
        }
        Some((data, decoder.finish().ok()?))
    }

    #[test]
    fn endless_framing_is_refused_at_its_limit() {
        for start in ["", "0\r\n", "1\r\nx"] {
            let mut input = Bytes::from(start.to_owned() + &"0".repeat(MAX_FRAMING_BYTES + 1));
            let mut decoder = Decoder::new(None);
            assert!(decoder.next(&mut input).and_then(|_| decoder.next(&mut input)).is_err());
        }
    }

    proptest! {
        #[test]
        fn fuzz_chunked_bodies(
            chunks in vec(vec(prop_oneof![any::<u8>(), Just(b'\r'), Just(b'\n'), Just(b'0')], 1..24), 0..4),
            step in 1..40_usize,
            at: Index,
            junk in prop_oneof![vec(any::<u8>(), 0..4), "[0-9f;:\r\n+-]{0,20}".prop_map(String::into_bytes)],
        ) {
            let mut body = Vec::new();
            for chunk in &chunks {
                body.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
            }
            body.extend(b"0\r\n");
            prop_assert_eq!(decode(&body[..at.index(body.len())], step, None), None);
            body.extend(b"Name: value\r\n\r\n");
            let trailer = Trailer::from([("name".to_owned(), "value".to_owned())]);
            prop_assert_eq!(decode(&body, step, None), Some((chunks.concat(), trailer)));
            let at = at.index(body.len());
            body.splice(at..=at, junk);
            prop_assert_eq!(decode(&body, step, None), decode(&body, usize::MAX, None));
        }
    }
}
