//! Counts the disk I/O of the calling thread, for tests.

/// Returns by how much `work` raises a counter of Linux, `read_bytes` or `write_bytes`. The result
/// is 0 on other systems, and for a file system without a disk.
pub(crate) fn count_io(counter: &str, work: impl FnOnce()) -> u64 {
    let value = || {
        let all = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let text = all.lines().find_map(|line| line.strip_prefix(counter)?.strip_prefix(": "));
        text.map_or(0, |text| text.parse::<u64>().unwrap())
    };
    let before = value();
    work();
    value() - before
}
