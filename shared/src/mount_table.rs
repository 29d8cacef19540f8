//! Parses Linux's mount tables, as `proc_pid_mountinfo(5)` and `fstab(5)` describe them.

use std::path::PathBuf;

/// A line of `mountinfo`.
#[derive(Debug)]
pub(crate) struct Mount<'a> {
    /// The device number, as `MAJOR:MINOR`.
    pub(crate) device: &'a str,
    /// The directory of the file system that is visible at the mount point.
    pub(crate) root: PathBuf,
    pub(crate) point: PathBuf,
    pub(crate) file_system_type: &'a str,
    /// What is mounted: a device, or a ZFS dataset.
    pub(crate) source: &'a str,
    /// The file system's own options, separated by commas.
    pub(crate) options: &'a str,
}

/// The mounts in the text of `mountinfo`. A later one hides an earlier one at the same point.
pub(crate) fn mounts(mount_info: &str) -> impl Iterator<Item = Mount<'_>> {
    mount_info.lines().filter_map(|line| {
        let (place, file_system) = line.split_once(" - ")?;
        let mut place = place.split(' ').skip(2);
        let mut file_system = file_system.split(' ');
        Some(Mount {
            device: place.next()?,
            root: unescape(place.next()?),
            point: unescape(place.next()?),
            file_system_type: file_system.next()?,
            source: file_system.next().unwrap_or_default(),
            options: file_system.next().unwrap_or_default(),
        })
    })
}

/// The mount points in the text of `fstab`.
pub fn points_in_fstab(fstab: &str) -> impl Iterator<Item = PathBuf> {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries.filter_map(|line| line.split_whitespace().nth(1)).map(unescape)
}

fn unescape(path: &str) -> PathBuf {
    // The backslash comes last, so that it begins no further escape.
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(path.to_owned(), |path, (escape, text)| path.replace(escape, text)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_escape_of_a_mount_point_is_decoded() {
        let line = r"30 24 0:26 / /a\040b\011c\134040 rw shared:4 - ext4 /dev/sda rw";
        assert_eq!(mounts(line).next().unwrap().point, PathBuf::from("/a b\tc\\040"));
    }
}
