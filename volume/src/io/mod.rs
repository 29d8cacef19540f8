//! Needle I/O for async code: the bridge between the runtime and the blocking engine, in bounded memory.
//!
//! - Writes: `collector` gathers a body in memory (`large_buffer`) or in a file (`spooler`), and `writer` hands it
//!   to the volume's log. On the way, `compression` compresses it, unless `randomness` advises against that.
//! - Reads: `reader` locates and verifies a needle, and `large_needle` streams a long one from its `stored_needle`.
//!   Both read through `file_read` into a `read_buffer`, which `response_memory` accounts for.
//! - `decompression` hides dulse's own compression from all readers, and `gunzip` decompresses a client's.
//!   `deflate` codes single blocks.
//! - `archived`: the same reads from a backup's files.
//! - `blocking`: runs blocking calls off the runtime.

pub(crate) mod archived;
pub(crate) mod blocking;
pub(crate) mod collector;
mod compression;
mod decompression;
mod deflate;
pub(crate) mod file_read;
pub(crate) mod gunzip;
pub(crate) mod large_buffer;
pub mod large_needle;
pub(crate) mod randomness;
mod read_buffer;
pub mod reader;
pub(crate) mod response_memory;
pub(crate) mod spooler;
pub(crate) mod stored_needle;
pub(crate) mod upload_metrics;
pub mod writer;
