//! The memory limit of the process. It is fixed at its first use, so all pools are shares of the same one.

use std::{fmt, path::Path, sync::OnceLock};

use super::cgroup;
use crate::{platform, size::ByteSize};

/// The memory limit to assume if neither a cgroup limit nor the machine's memory can be read.
const ASSUMED_BYTES: u64 = 1 << 30;

static OF_PROCESS: OnceLock<MemoryLimit> = OnceLock::new();

/// The amount of memory by which a process sizes its buffer pools, and where that figure came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    bytes: u64,
    source: LimitSource,
}

/// Where a memory limit comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LimitSource {
    /// The operator set the limit.
    Configured,
    /// The limit is that of the process's cgroup, or of one of its ancestors.
    Cgroup,
    /// The limit is the machine's physical memory.
    Machine,
    /// Nothing could be detected, so a default is assumed.
    Assumed,
}

impl MemoryLimit {
    /// The smallest memory limit, below which a pool could not hold one request. A lower limit is
    /// raised to it.
    pub const MIN_BYTES: u64 = 64 << 20;

    /// Creates a limit that the operator has set.
    pub fn configured(bytes: u64) -> Self {
        Self::new(bytes, LimitSource::Configured)
    }

    /// Detects the limit: the lowest of the cgroups' limits and the machine's memory.
    pub fn detect() -> Self {
        Self::detect_under(Path::new("/"), platform::memory_bytes())
    }

    /// Returns the process's limit: the installed one, or else the detected one.
    pub fn of_process() -> Self {
        *OF_PROCESS.get_or_init(Self::detect)
    }

    /// Makes this the process's limit. If a different limit is already in use, fails and returns
    /// that one.
    pub fn install(self) -> Result<(), Self> {
        let in_force = *OF_PROCESS.get_or_init(|| self);
        if in_force == self { Ok(()) } else { Err(in_force) }
    }

    pub fn bytes(self) -> u64 {
        self.bytes
    }

    pub fn source(self) -> LimitSource {
        self.source
    }

    fn new(bytes: u64, source: LimitSource) -> Self {
        Self { bytes: bytes.max(Self::MIN_BYTES), source }
    }

    fn detect_under(root: &Path, machine_bytes: Option<u64>) -> Self {
        let machine = machine_bytes.map(|bytes| Self::new(bytes, LimitSource::Machine));
        let cgroup = cgroup::limit_bytes(root).map(|bytes| Self::new(bytes, LimitSource::Cgroup));
        let lowest = machine.into_iter().chain(cgroup).min_by_key(|limit| limit.bytes);
        lowest.unwrap_or(Self::new(ASSUMED_BYTES, LimitSource::Assumed))
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = match self.source {
            LimitSource::Configured => "configured",
            LimitSource::Cgroup => "from the cgroup",
            LimitSource::Machine => "the machine's memory",
            LimitSource::Assumed => "assumed, because the machine's memory is unknown",
        };
        write!(f, "{} ({source})", ByteSize(self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{LimitSource::*, *};

    const V2_MOUNT: (&str, &str) =
        ("proc/self/mountinfo", "30 24 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n");
    const V1_UNLIMITED: &str = "9223372036854771712\n";

    /// The limit in MiB on a machine with 8 GiB and these files.
    fn detect(files: &[(&str, &str)]) -> (u64, LimitSource) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let limit = MemoryLimit::detect_under(root.path(), Some(8 << 30));
        (limit.bytes >> 20, limit.source)
    }

    #[test]
    fn without_a_lower_cgroup_limit_it_is_the_machines_memory() {
        let unknown = MemoryLimit::detect_under(Path::new("/nonexistent"), None);
        assert_eq!((unknown.bytes >> 20, unknown.source), (1024, Assumed));
        assert_eq!(detect(&[]), (8192, Machine));
        for max in ["max\n", "17179869184\n", "", "-1"] {
            let own = [("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", max)];
            assert_eq!(detect(&[V2_MOUNT, own[0], own[1]]), (8192, Machine), "{max}");
        }
    }

    #[test]
    fn the_lowest_limit_of_a_v2_cgroup_and_its_ancestors_counts() {
        for (file, bytes, expected) in [
            ("a/b/memory.max", "268435456\n", 256),
            ("a/b/memory.high", "268435456\n", 256),
            ("memory.max", "268435456\n", 256),
            ("a/b/memory.max", "1073741824\n", 512),
            ("a/other/memory.max", "268435456\n", 512),
            ("a/b/memory.max", "4096\n", 64),
        ] {
            let files = [
                V2_MOUNT,
                ("proc/self/cgroup", "0::/a/b\n"),
                ("sys/fs/cgroup/a/memory.max", "536870912\n"),
                (&format!("sys/fs/cgroup/{file}"), bytes),
            ];
            assert_eq!(detect(&files), (expected, Cgroup), "{file}");
        }
    }

    #[test]
    fn a_v1_cgroup_is_found_below_its_mounts_root_and_knows_its_hidden_ancestors() {
        let mounts = "1 0 0:1 /pod /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      2 0 0:2 /pod /cg/my\\040memory rw - cgroup cgroup rw,blkio,memory\n\
                      3 0 0:3 / /cg/unified rw - cgroup2 cgroup2 rw\n";
        for (file, text, expected) in [
            ("a:b/memory.limit_in_bytes", V1_UNLIMITED, (8192, Machine)),
            ("a:b/memory.limit_in_bytes", "268435456\n", (256, Cgroup)),
            ("memory.limit_in_bytes", "268435456\n", (256, Cgroup)),
            ("a:b/memory.stat", "rss 1\nhierarchical_memory_limit 268435456\n", (256, Cgroup)),
        ] {
            let files = [
                ("proc/self/mountinfo", mounts),
                ("proc/self/cgroup", "5:cpu:/pod/x\n4:blkio,memory:/pod/a:b\n0::/\n"),
                (&format!("cg/my memory/{file}"), text),
            ];
            assert_eq!(detect(&files), expected, "{file}");
        }
    }
}
