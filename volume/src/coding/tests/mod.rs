//! Bases, stubs and shard files, in memory and on the simulated disk.

mod conversion;
mod deleted;
mod memory;
mod reads;
mod storage;
mod tombstones;
