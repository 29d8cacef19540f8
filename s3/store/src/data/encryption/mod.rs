//! The bytes of encrypted objects. Needles, and the sizes and offsets that describe them, hold only ciphertext.

pub mod completion;
pub(crate) mod part_table;
pub mod read;
pub mod segments;
