//! What must hold on every system, whichever one runs these tests.

use std::{
    fs::{self, File},
    io::Write,
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::*;

#[test]
fn the_system_names_itself_and_its_memory() {
    assert_eq!(boot_id().unwrap().len(), 36, "it is a UUID");
    assert!(!host_name().unwrap().is_empty());
    assert!((64 << 20..1 << 50).contains(&memory_bytes().unwrap()));
}

#[test]
fn the_highest_limit_of_open_files_is_granted() {
    let limit = Rlimit { current: max_open_files(), ..getrlimit(Resource::Nofile) };
    setrlimit(Resource::Nofile, limit).unwrap();
    assert_eq!(getrlimit(Resource::Nofile).current, max_open_files());
}

#[test]
fn a_file_that_is_open_only_for_writing_can_be_read_by_its_path() {
    let dir = tempfile::tempdir().unwrap();
    let mut file = File::create(dir.path().join("old")).unwrap();
    file.write_all(b"line").unwrap();
    fs::rename(dir.path().join("old"), dir.path().join("new")).unwrap();
    assert_eq!(fs::read(path_of(&file).unwrap()).unwrap(), b"line");
}

#[test]
fn a_directory_and_a_file_in_it_report_the_same_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let space = space_at(dir.path()).unwrap();
    assert!((1 << 20..=space.total_bytes).contains(&space.free_bytes), "{space:?}");
    assert!(!space.is_read_only && space.free_files != Some(0), "{space:?}");
    let file = tempfile::tempfile_in(&dir).unwrap();
    assert_eq!(space_of(&file).unwrap().total_bytes, space.total_bytes);
    assert!(space_at(&dir.path().join("missing")).is_err());
}

#[cfg(target_os = "linux")]
#[test]
fn the_subvolumes_and_datasets_of_one_pool_belong_together() {
    let table = "60 1 0:34 /root / rw,relatime shared:1 - btrfs /dev/vda3 rw\n\
                 61 60 0:34 /home /my\\040home rw,relatime - btrfs /dev/vda3 rw\n\
                 62 60 0:34 /srv /srv rw,relatime - btrfs /dev/vda3 rw\n\
                 63 62 8:17 / /srv rw,relatime - xfs /dev/sdb1 rw,inode64,prjquota\n\
                 64 60 0:51 / /mnt rw,relatime - btrfs /dev/sdc rw\n\
                 65 60 0:52 / /tank rw - zfs tank rw,xattr\n\
                 66 65 0:53 / /tank/a rw - zfs tank/data/a rw,xattr\n\
                 67 65 0:54 / /tank/b rw - zfs tank2/b rw,xattr\n";
    let pool = |path: &str, device| linux::storage_pool_in(table, path.as_ref(), device);
    assert_eq!(pool("/my home/backup", 1), pool("/var/subvolume", 2));
    assert_eq!(pool("/tank/a/dulse", 3), pool("/tank/backup", 4));
    let paths = ["/data", "/srv/backup", "/mnt", "/tank/a", "/tank/b"];
    assert_eq!(std::collections::BTreeSet::from(paths.map(|it| pool(it, 5).id)).len(), 5);
    assert_eq!(paths.map(|it| pool(it, 5).has_snapshots), [true, false, true, true, true]);
    assert_eq!(
        paths.map(|it| pool(it, 5).has_sizes_by_directory),
        [false, true, false, true, true]
    );
}
