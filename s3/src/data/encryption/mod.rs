//! The bytes of encrypted objects. Needles, and the sizes and offsets that describe them, hold only ciphertext.

pub(crate) mod completion;
pub(crate) mod part_table;
pub(crate) mod read;
pub(crate) mod segments;
