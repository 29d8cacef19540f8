//! Bases, stubs and shard files, in memory and on the simulated disk.

mod conversion;
mod memory;
mod reads;
mod storage;
