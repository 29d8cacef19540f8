//! Finds corrupt shards from parity alone.
//!
//! With s spare shards, up to s/2 wrong bytes at one offset have exactly one explanation. No guess is
//! made beyond that.

use dulse_shared_codec::{Code, CodecError};

/// A shard's number, and its bytes in one stripe.
pub(super) type Block<'a> = (usize, &'a [u8]);

/// Removes the blocks that are provably corrupt. Returns whether the remaining ones are consistent.
/// There must be more blocks than data shards.
pub(super) fn remove_corrupt(code: Code, blocks: &mut Vec<Block<'_>>) -> Result<bool, CodecError> {
    while let Some(offset) = find_mismatch(code, blocks)? {
        let column: Vec<Block<'_>> =
            blocks.iter().map(|(number, bytes)| (*number, &bytes[offset..=offset])).collect();
        let Some(corrupt) = explain(code, &column)? else { return Ok(false) };
        blocks.retain(|(number, _)| !corrupt.contains(number));
    }
    Ok(true)
}

/// Finds the one or two shards without which `column` is consistent. More are not tried: the search
/// grows exponentially, and the default code cannot locate more.
fn explain(code: Code, column: &[Block<'_>]) -> Result<Option<[usize; 2]>, CodecError> {
    let spare = column.len() - code.data_shards();
    let numbers = || column.iter().map(|(number, _)| *number);
    let singles = numbers().map(|number| [number, number]).filter(|_| spare >= 2);
    let pairs = numbers().flat_map(|one| numbers().map(move |other| [one, other]));
    for suspects in singles.chain(pairs.filter(|[one, other]| spare >= 4 && one < other)) {
        let mut rest = column.to_vec();
        rest.retain(|(number, _)| !suspects.contains(number));
        if find_mismatch(code, &rest)?.is_none() {
            return Ok(Some(suspects));
        }
    }
    Ok(None)
}

/// Finds an offset at which the spare blocks contradict the others. `None` if all blocks are
/// consistent.
fn find_mismatch(code: Code, blocks: &[Block<'_>]) -> Result<Option<usize>, CodecError> {
    let (numbers, bytes): (Vec<usize>, Vec<&[u8]>) = blocks.iter().copied().unzip();
    let (sources, targets) = numbers.split_at(code.data_shards());
    let (inputs, stored) = bytes.split_at(code.data_shards());
    let mut computed: Vec<Vec<u8>> = stored.iter().map(|block| vec![0; block.len()]).collect();
    code.coder(sources, targets)?.apply(inputs, &mut computed)?;
    let differing = computed.iter().zip(stored).find(|(computed, stored)| computed != *stored);
    Ok(differing.and_then(|(one, other)| one.iter().zip(*other).position(|(a, b)| a != b)))
}
