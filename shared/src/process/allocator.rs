//! The allocator of every process.

/// The global allocator: mimalloc, because with the system allocator an upload takes a tenth more
/// CPU time. Huge pages are off (`no_thp`), because they double the memory of an idle server.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
