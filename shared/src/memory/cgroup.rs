//! Reads the memory limit that cgroups, v1 or v2, put on this process. A file that cannot be read
//! sets no limit.

use std::{fs, path::Path};

#[derive(Clone, Copy)]
enum Version {
    V1,
    V2,
}

/// A mounted cgroup hierarchy that may have the memory controller.
struct Mount {
    version: Version,
    /// The path of the cgroup that is visible at the mount point. A container may see only its own
    /// cgroup.
    top: String,
    point: String,
}

/// Returns the lowest memory limit of the process's cgroup and its ancestors. `root` is the root
/// directory of the file system.
pub(super) fn limit_bytes(root: &Path) -> Option<u64> {
    let read = |path| Some(String::from_utf8_lossy(&fs::read(root.join(path)).ok()?).into_owned());
    let memberships = read("proc/self/cgroup")?;
    let mounts = read("proc/self/mountinfo")?;
    let limit = |mount: Mount| {
        let own = memberships.lines().find_map(|line| mount.version.cgroup_in(line))?;
        let own = Path::new(own).strip_prefix(&mount.top).ok()?;
        let point = root.join(mount.point.trim_start_matches('/'));
        own.ancestors().filter_map(|cgroup| mount.version.limit_of(&point.join(cgroup))).min()
    };
    mounts.lines().filter_map(Mount::parse).filter_map(limit).min()
}

impl Mount {
    /// Parses a line of `mountinfo`: `ID PARENT DEVICE TOP POINT … - TYPE SOURCE OPTIONS`. Returns
    /// `None` for other kinds of mount.
    fn parse(line: &str) -> Option<Self> {
        let (place, file_system) = line.split_once(" - ")?;
        let version = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => Version::V2,
            ["cgroup", _, options] if lists_memory(options) => Version::V1,
            _ => return None,
        };
        let unescape = |path: &str| path.replace("\\040", " ").replace("\\134", "\\");
        let mut paths = place.split(' ').skip(3).map(unescape);
        Some(Self { version, top: paths.next()?, point: paths.next()? })
    }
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
