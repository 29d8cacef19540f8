//! The packed blocks in key order, grouped into leaves of up to 256 blocks.
//!
//! There are two levels of sorted first keys, each in its own array. A search reads two small
//! arrays, and a split of a block moves only one leaf's blocks. Blocks do not overlap, and no block
//! or leaf is empty.

use super::{
    block::{BLOCK_LEN, Block},
    entry::Row,
    first_keys::FirstKeys,
};

/// The maximum number of blocks in a leaf. Ten million needles then take about 200 leaves.
pub(super) const LEAF_LEN: usize = 256;

/// The packed blocks of a needle map, in a two-level index by key.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    /// The lowest key of each leaf.
    pub(super) first_keys: FirstKeys,
    pub(super) leaves: Vec<Leaf>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    /// The lowest key of each block.
    pub(super) first_keys: FirstKeys,
    pub(super) blocks: Vec<Block>,
}

/// The position of a block. Any change to the directory invalidates it.
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockPosition {
    leaf: usize,
    block: usize,
    /// The block's lowest key.
    pub(super) first_key: u64,
    /// The first key of the next block; `None` for the last block.
    pub(super) end_key: Option<u64>,
}

impl Directory {
    /// Whether the directory has no blocks.
    pub(super) fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    /// Looks up the row of `key`.
    pub(super) fn lookup(&self, key: u64) -> Option<Row> {
        let place = self.place_of(key).filter(|place| place.first_key <= key)?;
        let block = self.block(place);
        let index = block.position(place.first_key, place.end_key, key).ok()?;
        Some(block.row(place.first_key, index))
    }

    /// The highest key below `bound`.
    pub(super) fn last_below(&self, bound: u64) -> Option<u64> {
        let key = bound.checked_sub(1)?;
        let place = self.place_of(key).filter(|place| place.first_key <= key)?;
        let block = self.block(place);
        let position = block.position(place.first_key, place.end_key, key);
        let index = position.unwrap_or_else(|next| next - 1);
        Some(block.row(place.first_key, index).key)
    }

    /// The position of the block that holds `key`, or would receive it. `None` if there are no
    /// blocks.
    pub(super) fn place_of(&self, key: u64) -> Option<BlockPosition> {
        let leaf = self.first_keys.part_of(key);
        let first_keys = &self.leaves.get(leaf)?.first_keys;
        let block = first_keys.part_of(key);
        let blocks = first_keys.as_slice();
        let leaves = self.first_keys.as_slice();
        let next = blocks.get(block + 1).or_else(|| leaves.get(leaf + 1));
        Some(BlockPosition { leaf, block, first_key: blocks[block], end_key: next.copied() })
    }

    /// The block at `place`.
    pub(super) fn block(&self, place: BlockPosition) -> &Block {
        &self.leaves[place.leaf].blocks[place.block]
    }

    /// The block at `place`, for changing its rows in place.
    pub(super) fn block_mut(&mut self, place: BlockPosition) -> &mut Block {
        &mut self.leaves[place.leaf].blocks[place.block]
    }

    /// Adds a block of rows whose keys are above all others.
    pub(super) fn push(&mut self, rows: &[Row]) {
        let Some(first) = rows.first() else {
            return;
        };
        if self.leaves.last().is_none_or(|leaf| leaf.blocks.len() == LEAF_LEN) {
            self.first_keys.push(first.key);
            self.leaves.push(Leaf::default());
        }
        if let Some(leaf) = self.leaves.last_mut() {
            leaf.first_keys.push(first.key);
            leaf.blocks.push(Block::pack(rows));
        }
    }

    /// Replaces the block at `place` by `rows`: one block if they fit, and otherwise several of
    /// about equal length.
    pub(super) fn replace(&mut self, place: BlockPosition, rows: &[Row]) {
        let leaf = &mut self.leaves[place.leaf];
        let count = rows.len().div_ceil(BLOCK_LEN).max(1);
        let pieces = || rows.chunks(rows.len().div_ceil(count).max(1));
        let replaced = place.block..=place.block;
        leaf.blocks.splice(replaced.clone(), pieces().map(Block::pack));
        leaf.first_keys.replace(replaced, pieces().map(|piece| piece[0].key));
        self.first_keys.replace(place.leaf..=place.leaf, std::iter::once(leaf.first_key()));
        if leaf.blocks.len() > LEAF_LEN {
            let upper = leaf.split();
            self.first_keys.insert(place.leaf + 1, upper.first_key());
            self.leaves.insert(place.leaf + 1, upper);
        }
    }

    /// The rows in key order, from the block of `key` on.
    pub(super) fn rows_from(&self, key: u64) -> impl Iterator<Item = Row> + '_ {
        let (leaf, block) = self.place_of(key).map_or((0, 0), |place| (place.leaf, place.block));
        let (first, others) = match self.leaves.get(leaf..).unwrap_or_default() {
            [first, others @ ..] => (Some(first), others),
            [] => (None, &[][..]),
        };
        let first = first.into_iter().flat_map(move |leaf| leaf.rows_from(block));
        first.chain(others.iter().flat_map(Leaf::rows))
    }

    /// All rows in key order.
    pub(super) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.leaves.iter().flat_map(Leaf::rows)
    }
}

impl Leaf {
    /// The leaf's lowest key; 0 if the leaf is empty.
    pub(super) fn first_key(&self) -> u64 {
        self.first_keys.as_slice().first().copied().unwrap_or(0)
    }

    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.rows_from(0)
    }

    fn rows_from(&self, block: usize) -> impl Iterator<Item = Row> + '_ {
        let blocks = self.first_keys.as_slice().iter().zip(&self.blocks).skip(block);
        blocks.flat_map(|(first_key, block)| block.rows(*first_key))
    }

    /// Splits off and returns the upper half of the leaf's blocks, and frees the spare capacity.
    fn split(&mut self) -> Self {
        let middle = self.blocks.len() / 2;
        let upper = Self {
            first_keys: self.first_keys.split_off(middle),
            blocks: self.blocks.split_off(middle),
        };
        self.blocks.shrink_to_fit();
        upper
    }
}
