//! Server-side encryption across `metadata`, `data` and `workers`, on a catalog and needles in memory.

mod amendments;
mod fixture;
mod keys;
mod memory_storage;
mod objects;
mod registration;
mod secret_keys;
mod tampering;
