//! Compresses and decompresses single blocks of a needle's gzip data.
//!
//! A block refers to no other, so both directions begin each block with an empty state.

use std::io;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::format::GZIP_BLOCK_BYTES;

/// Level 1 stores a quarter more, and higher levels take much longer for little gain.
const LEVEL: Compression = Compression::new(2);
/// More than deflate produces for any block.
const MAX_DEFLATED_BYTES: usize = GZIP_BLOCK_BYTES + GZIP_BLOCK_BYTES / 4;

pub(super) struct Inflater(Decompress);

impl Inflater {
    pub(super) fn new() -> Self {
        Self(Decompress::new(false))
    }

    /// Decompresses a block. Fails unless it fills `output` exactly.
    pub(super) fn inflate(&mut self, block: &[u8], output: &mut [u8]) -> io::Result<()> {
        self.0.reset(false);
        self.0.decompress(block, output, FlushDecompress::None)?;
        let is_full = self.0.total_out() == output.len() as u64;
        // What is left of the block must end it, and produce nothing.
        let rest = &block[self.0.total_in() as usize..];
        self.0.decompress(rest, &mut [0], FlushDecompress::None)?;
        let has_ended = self.0.total_in() == block.len() as u64;
        if is_full && has_ended && self.0.total_out() == output.len() as u64 {
            return Ok(());
        }
        Err(io::Error::other(format!("it does not have the stated {} bytes", output.len())))
    }
}

pub(super) struct Deflater {
    compress: Compress,
    deflated: Vec<u8>,
    inflater: Inflater,
    inflated: Vec<u8>,
}

impl Deflater {
    pub(super) fn new() -> Self {
        Self {
            compress: Compress::new(LEVEL, false),
            deflated: vec![0; MAX_DEFLATED_BYTES],
            inflater: Inflater::new(),
            inflated: vec![0; GZIP_BLOCK_BYTES],
        }
    }

    /// Compresses a block, and verifies that the result decompresses to `plain`. The result may
    /// become the file's only copy.
    pub(super) fn deflate(&mut self, plain: &[u8], is_last: bool) -> io::Result<&[u8]> {
        self.compress.reset();
        // A full flush ends the block at a byte boundary, without ending the stream.
        let flush = if is_last { FlushCompress::Finish } else { FlushCompress::Full };
        let status = self.compress.compress(plain, &mut self.deflated, flush)?;
        let deflated = &self.deflated[..self.compress.total_out() as usize];
        let is_flushed =
            deflated.len() < MAX_DEFLATED_BYTES && is_last == (status == Status::StreamEnd);
        let inflated = &mut self.inflated[..plain.len()];
        self.inflater.inflate(deflated, inflated)?;
        if is_flushed && inflated == plain {
            return Ok(deflated);
        }
        Err(io::Error::other("a compressed block does not decompress to its input"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_decompresses_only_to_its_exact_length() {
        let plain = b"eleven byte".repeat(1_000);
        for is_last in [false, true] {
            let block = Deflater::new().deflate(&plain, is_last).unwrap().to_vec();
            let inflate = |block: &[u8], len| {
                let mut output = vec![0; len];
                Inflater::new().inflate(block, &mut output).ok().map(|()| output)
            };
            assert_eq!(inflate(&block, plain.len()).as_ref(), Some(&plain));
            assert_eq!(inflate(&block, plain.len() - 1), None);
            assert_eq!(inflate(&block, plain.len() + 1), None);
            assert_eq!(inflate(&block[..block.len() / 2], plain.len()), None);
            assert_eq!(inflate(&[&block[..], &block].concat(), plain.len()), None);
        }
    }

    #[test]
    fn a_block_of_random_bytes_fits_the_buffer() {
        let mut plain = vec![0; GZIP_BLOCK_BYTES];
        rand::fill(&mut plain[..]);
        assert!(Deflater::new().deflate(&plain, false).unwrap().len() > plain.len());
    }
}
