//! Reads the memory limit that cgroups, v1 or v2, put on this process. A file that cannot be read
//! sets no limit.

use std::{fs, path::Path};

use crate::mount_table::{Mount, mounts};

#[derive(Clone, Copy)]
enum Version {
    V1,
    V2,
}

/// Returns the lowest memory limit of the process's cgroup and its ancestors. `root` is the root
/// directory of the file system.
pub(super) fn limit_bytes(root: &Path) -> Option<u64> {
    let read = |path| Some(String::from_utf8_lossy(&fs::read(root.join(path)).ok()?).into_owned());
    let memberships = read("proc/self/cgroup")?;
    let mount_info = read("proc/self/mountinfo")?;
    let limit = |mount: Mount<'_>| {
        let version = match mount.file_system_type {
            "cgroup2" => Version::V2,
            "cgroup" if lists_memory(mount.options) => Version::V1,
            _ => return None,
        };
        let own = memberships.lines().find_map(|line| version.cgroup_in(line))?;
        // A container may see only its own cgroup at the mount point.
        let own = Path::new(own).strip_prefix(&mount.root).ok()?;
        let point = root.join(mount.point.strip_prefix("/").ok()?);
        own.ancestors().filter_map(|cgroup| version.limit_of(&point.join(cgroup))).min()
    };
    mounts(&mount_info).filter_map(limit).min()
}

impl Version {
    /// Returns the cgroup path from a line `ID:CONTROLLERS:PATH` of `/proc/self/cgroup`, if the
    /// line is about this hierarchy.
    fn cgroup_in(self, line: &str) -> Option<&str> {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        match self {
            Self::V1 => lists_memory(controllers).then_some(path),
            Self::V2 => controllers.is_empty().then_some(path),
        }
    }

    fn limit_of(self, cgroup: &Path) -> Option<u64> {
        let read = |name| fs::read_to_string(cgroup.join(name)).unwrap_or_default();
        let limits = match self {
            // The statistics include the limits of ancestors that the mount does not show.
            Self::V1 => {
                let statistics = read("memory.stat");
                let mut lines = statistics.lines();
                let above = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
                [read("memory.limit_in_bytes"), above.unwrap_or_default().to_owned()]
            }
            // Above `memory.high` the kernel throttles a process almost to a halt.
            Self::V2 => [read("memory.max"), read("memory.high")],
        };
        limits.iter().filter_map(|limit| limit.trim().parse().ok()).min()
    }
}

fn lists_memory(names: &str) -> bool {
    names.split(',').any(|name| name == "memory")
}
