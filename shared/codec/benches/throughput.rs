//! One workload of `scripts/check codec`, which measures this process's CPU time.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::{error::Error, hint::black_box};

use dulse_shared_codec::{Code, Kernel};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [kernel, operation, data, parity, shard_bytes, rounds] = &arguments[..] else {
        Kernel::supported().for_each(|kernel| println!("{}", kernel.name()));
        return Ok(());
    };
    let kernel = Kernel::supported().find(|k| k.name() == kernel).ok_or("unsupported kernel")?;
    let code = Code::new(data.parse()?, parity.parse()?)?;
    let k = code.data_shards();
    let shard_bytes = shard_bytes.parse()?;
    // One buffer aligned to cache lines, as the peer's `AllocAligned` returns.
    let mut buffer = vec![0u8; code.total_shards() * shard_bytes + 64];
    let start = buffer.as_ptr().align_offset(64);
    let buffer = &mut buffer[start..][..code.total_shards() * shard_bytes];
    buffer.iter_mut().enumerate().for_each(|(index, byte)| *byte = (index % 251) as u8);
    let mut shards: Vec<_> = buffer.chunks_mut(shard_bytes).collect();
    let encoder = code.encoder().with_kernel(kernel);
    let survivors = Vec::from_iter(1..=k);
    for _ in 0..rounds.parse()? {
        if operation == "encode" {
            let (data, parity) = shards.split_at_mut(k);
            encoder.apply(black_box(data), parity)?;
        } else {
            let (lost, rest) = shards.split_at_mut(1);
            code.coder(black_box(&survivors), &[0])?.with_kernel(kernel).apply(&rest[..k], lost)?;
        }
    }
    println!("{}", buffer.iter().fold(0u32, |sum, &byte| sum.wrapping_mul(31) ^ u32::from(byte)));
    Ok(())
}
