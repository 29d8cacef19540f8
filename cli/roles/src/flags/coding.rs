//! A master's flags for erasure coding.

use std::time::Duration;

use clap::Args;
use dulse_master::MasterOptions;
use dulse_shared::wire::ErasurePolicy;

use super::parse_interval;

#[derive(Debug, Args)]
pub struct CodingArgs {
    /// Erasure-code full volumes with K data and M parity shards; auto chooses by the number of machines or
    /// disks, and off disables it [default: auto; off in some upgraded clusters].
    #[arg(long, value_name = "auto|off|K+M", env = "DULSE_ERASURE_CODING")]
    erasure_coding: Option<ErasurePolicy>,
    /// Time for which a volume must be full before it is erasure-coded.
    #[arg(long, value_name = "TIME", env = "DULSE_ERASURE_AFTER", default_value = "1h",
        value_parser = parse_interval)]
    erasure_after: Duration,
    /// Delay before the shards of an unreachable server are rebuilt elsewhere.
    #[arg(long, value_name = "TIME", env = "DULSE_SHARD_REPAIR_DELAY", default_value = "15m",
        value_parser = parse_interval)]
    shard_repair_delay: Duration,
}

impl CodingArgs {
    pub fn apply(&self, mut options: MasterOptions) -> MasterOptions {
        options.erasure_coding = self.erasure_coding;
        options.erasure_after = self.erasure_after;
        options.shard_repair_delay = self.shard_repair_delay;
        options
    }
}
