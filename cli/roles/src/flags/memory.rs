//! The flag for the memory limit, which every role takes.

use clap::Args;
use dulse_shared::{memory::MemoryLimit, process::Exit, size::ByteSize};

use super::parse_bytes;

#[derive(Clone, Copy, Debug, Args)]
pub struct MemoryArgs {
    /// Memory limit by which the process sizes its buffers, at least 64MB [default: the limit of
    /// its cgroup, or the machine's memory].
    #[arg(long, value_name = "SIZE", env = "DULSE_MEMORY_LIMIT", value_parser = parse_limit)]
    memory_limit: Option<MemoryLimit>,
}

impl MemoryArgs {
    /// Sets the process's memory limit. Call this before any buffer pool is used.
    pub(crate) fn install(self) -> Result<(), Exit> {
        let detected = MemoryLimit::detect();
        let limit = self.memory_limit.unwrap_or(detected);
        limit.install().map_err(|in_force| {
            Exit::Failed(format!("cannot apply the memory limit {limit}: {in_force} is in use"))
        })?;
        tracing::info!("memory limit: {limit}");
        if limit.bytes() > detected.bytes() {
            tracing::warn!(
                "--memory-limit exceeds {detected}, so the kernel may kill this process under \
                 load: lower it, or omit it"
            );
        }
        Ok(())
    }
}

fn parse_limit(text: &str) -> Result<MemoryLimit, String> {
    match parse_bytes(text)?.get() {
        bytes @ MemoryLimit::MIN_BYTES.. => Ok(MemoryLimit::configured(bytes)),
        _ => Err(format!("must be at least {}", ByteSize(MemoryLimit::MIN_BYTES))),
    }
}
