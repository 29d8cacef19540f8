//! Codes and coders. All arguments are validated here, so the kernels can rely on them.

use crate::{
    error::CodecError,
    field::{MAX_SHARDS, Weights, interpolate},
    kernel::Kernel,
};

/// A k+m code. Shards are numbered from 0, data shards first.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Code {
    data: usize,
    parity: usize,
}

impl Code {
    /// Fails if a count is 0 or their sum exceeds [`MAX_SHARDS`].
    pub fn new(data: usize, parity: usize) -> Result<Self, CodecError> {
        if data == 0 || parity == 0 || data.saturating_add(parity) > MAX_SHARDS {
            return Err(CodecError::InvalidCode { data, parity });
        }
        Ok(Self { data, parity })
    }

    pub fn data_shards(self) -> usize {
        self.data
    }

    pub fn parity_shards(self) -> usize {
        self.parity
    }

    pub fn total_shards(self) -> usize {
        self.data + self.parity
    }

    /// Returns a coder that computes the parity shards from the data shards.
    pub fn encoder(self) -> Coder {
        let shards: Vec<usize> = (0..self.total_shards()).collect();
        Coder::new(&shards[..self.data], &shards[self.data..])
    }

    /// Returns a coder that computes the shards `targets` from exactly k `sources`. No matrix is
    /// inverted, so a coder is cheap enough to create for each read.
    pub fn coder(self, sources: &[usize], targets: &[usize]) -> Result<Coder, CodecError> {
        check_count(self.data, sources.len())?;
        self.check_numbers(sources)?;
        self.check_numbers(targets)?;
        Ok(Coder::new(sources, targets))
    }

    fn check_numbers(self, shards: &[usize]) -> Result<(), CodecError> {
        let total = self.total_shards();
        for (position, &shard) in shards.iter().enumerate() {
            if shard >= total {
                return Err(CodecError::NoSuchShard { shard, total });
            }
            if shards[..position].contains(&shard) {
                return Err(CodecError::DuplicateShard(shard));
            }
        }
        Ok(())
    }
}

/// Computes one list of shards from another.
#[derive(Clone, Debug)]
pub struct Coder {
    sources: usize,
    weights: Vec<Weights>,
    kernel: Kernel,
}

impl Coder {
    fn new(sources: &[usize], targets: &[usize]) -> Self {
        let weights = targets.iter().map(|&target| interpolate(sources, target)).collect();
        Self { sources: sources.len(), weights, kernel: Kernel::fastest() }
    }

    /// Uses `kernel` instead of the fastest one. The output is the same.
    #[must_use]
    pub fn with_kernel(self, kernel: Kernel) -> Self {
        Self { kernel, ..self }
    }

    /// Computes the target shards into `outputs`. `inputs` are the source shards, in the order that
    /// the coder was created with.
    ///
    /// Byte positions are independent, so the buffers may hold any one range of the shards.
    pub fn apply(
        &self,
        inputs: &[impl AsRef<[u8]>],
        outputs: &mut [impl AsMut<[u8]>],
    ) -> Result<(), CodecError> {
        let inputs: Vec<&[u8]> = inputs.iter().map(AsRef::as_ref).collect();
        let mut outputs: Vec<&mut [u8]> = outputs.iter_mut().map(AsMut::as_mut).collect();
        check_count(self.sources, inputs.len())?;
        check_count(self.weights.len(), outputs.len())?;
        let fits = |shard: &[u8]| shard.len() == inputs[0].len();
        if !inputs.iter().all(|input| fits(input)) || !outputs.iter().all(|output| fits(output)) {
            return Err(CodecError::UnequalLengths);
        }
        self.kernel.combine(&self.weights, &inputs, &mut outputs);
        Ok(())
    }
}

fn check_count(expected: usize, given: usize) -> Result<(), CodecError> {
    if given == expected { Ok(()) } else { Err(CodecError::ShardCount { expected, given }) }
}
