//! Compares `--master-dir` with the data directories' records, and with where the masters' state
//! is. All I/O here is blocking, and nothing is written.

use std::{
    fs,
    path::{Path, PathBuf},
};

use dulse_shared::process::{Exit, failed};

use super::record::{MASTER_DIR, MasterDir, MasterDirs, RecordError, has_state};
use crate::{
    flags::server_dirs,
    roles::mounts::{self, REPLACEMENT_FILE, device_of, has_volume_files},
};

/// Returns the absolute paths that `--master-dir` names. There are none if it names the place where
/// a server with one directory keeps its master anyway.
pub(in crate::roles::server) fn parse_flag(
    values: &[PathBuf],
    data_dirs: &[PathBuf],
) -> Result<Vec<PathBuf>, Exit> {
    let given = server_dirs(values);
    let given = given.map_err(|why| Exit::Usage(why.replace("--dir", "--master-dir")))?;
    if let ([dir], [data_dir]) = (given.as_slice(), data_dirs)
        && (is_same(dir, data_dir) || is_same(dir, &data_dir.join(MASTER_DIR)))
    {
        return Ok(Vec::new());
    }
    for dir in &given {
        let is_within = |inner: &Path, outer: &Path| resolved(inner).starts_with(resolved(outer));
        if let Some(data) = data_dirs.iter().find(|it| is_within(dir, it) || is_within(it, dir)) {
            return Err(Exit::Usage(format!(
                "--master-dir {} overlaps the data directory {}: choose a directory of its own",
                dir.display(),
                data.display()
            )));
        }
        let nested = dir.join(MASTER_DIR);
        if !has_state(dir) && has_state(&nested) {
            return Err(Exit::Usage(format!(
                "--master-dir {} has a master's state in a subdirectory: move {}",
                dir.display(),
                describe_move(&nested, dir)
            )));
        }
        if has_volume_files(dir) {
            return Err(Exit::Usage(format!(
                "--master-dir {} holds volumes: pass it as --dir, or choose another directory",
                dir.display()
            )));
        }
    }
    Ok(given.iter().map(|dir| mounts::absolute(dir)).collect())
}

/// Returns the masters' directories, or `None` if the masters are in the data directories. Fails
/// if a start with the `given` directories would leave a master's state behind.
///
/// `homes` has an entry for each master: the data directory in which it runs without the flag, if
/// that disk is present.
pub(in crate::roles::server) fn validate(
    given: &[PathBuf],
    data_dirs: &[PathBuf],
    homes: &[Option<PathBuf>],
) -> Result<Option<MasterDirs>, Exit> {
    let records = read_records(given, data_dirs)?;
    if given.is_empty() {
        return match records.first() {
            Some((data_dir, record)) => Err(Exit::Usage(omitted_flag(data_dir, record, homes))),
            None => Ok(None),
        };
    }
    check_count(given.len(), homes.len()).map_err(Exit::Usage)?;
    // A record proves nothing about the other disks: its own may have been absent when the flag was dropped.
    check_moved_from_data_dirs(given, homes).map_err(Exit::Usage)?;
    for (data_dir, record) in &records {
        check_moved_from_recorded(given, data_dir, record).map_err(Exit::Usage)?;
    }
    let master = |dir: &PathBuf| {
        let recorded = records.iter().flat_map(|(_, record)| &record.masters);
        let mount_points = recorded.filter(|it| it.dir == *dir).flat_map(|it| &it.mount_point);
        // A disk that was absent has an older record. The deepest mount point is the safe choice.
        let mut master = MasterDir { dir: dir.clone(), mount_point: mount_points.max().cloned() };
        master.note_mount_point();
        master
    };
    let dirs = MasterDirs::new(given.iter().map(master).collect());
    if let Err(problem) = check_separate_devices(&dirs) {
        // A server that has run like this keeps starting, whatever has become of its disks.
        if !records.iter().any(|(_, record)| record.paths().eq(dirs.paths())) {
            return Err(Exit::Usage(problem));
        }
        tracing::warn!("{problem}");
    }
    Ok(Some(dirs))
}

/// Reads the data directories' records. An unreadable one is skipped if another one, or the state
/// in all `given` directories, shows where the masters are.
fn read_records<'a>(
    given: &[PathBuf],
    data_dirs: &'a [PathBuf],
) -> Result<Vec<(&'a Path, MasterDirs)>, Exit> {
    let mut records = Vec::new();
    let mut unreadable = None;
    for dir in data_dirs {
        match MasterDirs::recorded_in(dir) {
            Ok(record) => records.extend(record.map(|record| (dir.as_path(), record))),
            Err(error @ RecordError::Newer(..)) => return Err(failed(error)),
            Err(error @ RecordError::Unreadable(..)) => unreadable = Some(error),
        }
    }
    let is_evident = !given.is_empty() && given.iter().all(|dir| has_state(dir));
    match unreadable {
        Some(error) if records.is_empty() && !is_evident => Err(failed(error)),
        _ => Ok(records),
    }
}

fn omitted_flag(data_dir: &Path, record: &MasterDirs, homes: &[Option<PathBuf>]) -> String {
    let mut usual_places = homes.iter().flatten().map(|home| home.join(MASTER_DIR));
    if let Some(used) = usual_places.find(|dir| has_state(dir)) {
        return format!(
            "{} belongs to a server with {}, but {} has a master's state, so move no files. If the \
             server last ran without the flag, only delete the file {}. Otherwise pass the flag again",
            data_dir.display(),
            as_flags(record),
            used.display(),
            data_dir.join(MASTER_DIR).display()
        );
    }
    let moves = record.paths().zip(homes).map(|(dir, home)| match home {
        Some(home) => describe_move(dir, &home.join(MASTER_DIR)),
        None => format!("the files in {} to `{MASTER_DIR}` in an absent --dir", dir.display()),
    });
    format!(
        "{} belongs to a server with {}: pass that again. To do without it, delete the file \
         `{MASTER_DIR}` in each --dir, and move {}. On a disk from another machine, only delete the file",
        data_dir.display(),
        as_flags(record),
        moves.collect::<Vec<_>>().join(", and ")
    )
}

fn check_count(given: usize, masters: usize) -> Result<(), String> {
    match masters {
        _ if given == masters => Ok(()),
        1 => Err("this server runs one master, so pass --master-dir only once".to_owned()),
        _ => Err(format!(
            "with several --dir and no --peers, this server runs {masters} masters, so that it \
             survives the loss of any disk: pass a --master-dir for each, on separate devices, or none"
        )),
    }
}

/// Fails while a master's files are still in its data directory.
fn check_moved_from_data_dirs(given: &[PathBuf], homes: &[Option<PathBuf>]) -> Result<(), String> {
    for (home, new) in homes.iter().zip(given) {
        home.iter().try_for_each(|home| check_one_state(&home.join(MASTER_DIR), new))?;
    }
    let remaining = homes.iter().zip(given).filter_map(|(home, dir)| {
        let old = home.as_ref()?.join(MASTER_DIR);
        let mut entries = fs::read_dir(&old).ok()?.flatten();
        entries.any(|entry| entry.file_name() != "lost+found").then(|| describe_move(&old, dir))
    });
    let moves: Vec<String> = remaining.collect();
    if moves.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this server has --master-dir, but its data directories have a master's state: \
         while it is stopped, move {}. If you have copied them, move the old directory aside",
        moves.join(", and ")
    ))
}

/// Fails unless each directory that differs from the recorded one has taken over its state.
fn check_moved_from_recorded(
    given: &[PathBuf],
    data_dir: &Path,
    record: &MasterDirs,
) -> Result<(), String> {
    for (old, new) in record.paths().zip(given).filter(|(old, new)| !is_same(old, new)) {
        check_one_state(old, new).map_err(|why| {
            let flags = as_flags(record);
            format!(
                "{} belongs to a server with {flags}: pass that again. {why}",
                data_dir.display()
            )
        })?;
        let replacement = new.join(REPLACEMENT_FILE);
        let otherwise = if has_state(old) {
            "If you have copied them, move the old directory aside".to_owned()
        } else if has_state(new) || replacement.exists() {
            continue;
        } else {
            format!("If they are lost for good, create the file {}", replacement.display())
        };
        return Err(format!(
            "{} belongs to a server with {}: pass that again, or while it is stopped, move {}. \
             {otherwise}",
            data_dir.display(),
            as_flags(record),
            describe_move(old, new)
        ));
    }
    Ok(())
}

/// Fails if both directories have a master's state. Moving the old one's files would overwrite what
/// may be the only catalog, since a start with the wrong flags creates an empty master.
fn check_one_state(old: &Path, new: &Path) -> Result<(), String> {
    if !has_state(old) || !has_state(new) {
        return Ok(());
    }
    Err(format!(
        "{} and the new --master-dir {} each have a master's state, so move no files between them. \
         If the new one has the cluster's state, move the old directory aside. Otherwise move the new \
         one's files aside first",
        old.display(),
        new.display()
    ))
}

/// Fails if the loss of one file system would take two masters, and with them the quorum.
fn check_separate_devices(dirs: &MasterDirs) -> Result<(), String> {
    let mounted = dirs.masters.iter().filter(|master| master.check_mounted().is_ok());
    let devices: Vec<_> = mounted.map(|master| (&master.dir, device_of(&master.dir))).collect();
    for (index, (dir, device)) in devices.iter().enumerate() {
        if let Some((other, _)) = devices[..index].iter().find(|(_, other)| other == device) {
            return Err(format!(
                "--master-dir {} and {} are on the same file system, whose loss would stop the \
                 server: give each a device of its own, and check that the devices are mounted",
                other.display(),
                dir.display()
            ));
        }
    }
    Ok(())
}

fn describe_move(from: &Path, to: &Path) -> String {
    format!("the files in {} to {}", from.display(), to.display())
}

fn as_flags(record: &MasterDirs) -> String {
    let flags = record.paths().map(|dir| format!("--master-dir {}", dir.display()));
    flags.collect::<Vec<_>>().join(" ")
}

fn is_same(one: &Path, other: &Path) -> bool {
    resolved(one) == resolved(other)
}

fn resolved(path: &Path) -> PathBuf {
    mounts::resolve(path).unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::roles::mounts::MASTER_DATABASE;

    /// A machine whose server has the one data directory `data`.
    struct Machine(TempDir);

    impl Machine {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn create(&self, dir: &str, file: &str) {
            fs::create_dir_all(self.path(dir)).unwrap();
            fs::write(self.path(dir).join(file), "").unwrap();
        }

        /// Validates the flag for this many masters, and records the result as a start does.
        fn start(&self, flag: &[&str], masters: usize) -> Result<(), String> {
            let message = |exit| format!("{exit:?}").replace(self.0.path().to_str().unwrap(), "");
            let data = [self.path("data")];
            let flag: Vec<PathBuf> = flag.iter().map(|name| self.path(name)).collect();
            let given = parse_flag(&flag, &data).map_err(message)?;
            let homes = vec![Some(self.path("data")); masters];
            if let Some(dirs) = validate(&given, &data, &homes).map_err(message)? {
                dirs.record_in(&data[0]).unwrap();
            }
            Ok(())
        }

        #[track_caller]
        fn assert_refused(&self, flag: &[&str], reason: &str) {
            let refusal = self.start(flag, 1).unwrap_err();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn the_flag_is_added_only_once_every_file_has_left_the_data_directory() {
        let machine = Machine::new();
        machine.create("data/master", "catalog.redb");
        machine.create("ssd", MASTER_DATABASE);
        machine.assert_refused(&["ssd"], "move the files in /data/master to /ssd");
        fs::rename(machine.path("data/master/catalog.redb"), machine.path("ssd/catalog.redb"))
            .unwrap();
        machine.start(&["ssd"], 1).unwrap();
        machine.assert_refused(&[], "move the files in /ssd to /data/master");
        machine.assert_refused(&["data/master"], "a server with --master-dir /ssd");
    }

    #[test]
    fn the_flag_changes_only_with_the_state_or_once_that_is_declared_lost() {
        let machine = Machine::new();
        machine.start(&["old"], 1).unwrap();
        machine.assert_refused(&["new"], "create the file /new/replacement");
        machine.create("old", MASTER_DATABASE);
        machine.create("new", REPLACEMENT_FILE);
        machine.assert_refused(&["new"], "move the files in /old to /new");
        machine.create("copy", MASTER_DATABASE);
        machine.assert_refused(&["copy"], "move the old directory aside");
        std::os::unix::fs::symlink(machine.path("old"), machine.path("link")).unwrap();
        machine.start(&["link"], 1).unwrap();
        fs::remove_dir_all(machine.path("old")).unwrap();
        machine.start(&["copy"], 1).unwrap();
        fs::remove_dir_all(machine.path("copy")).unwrap();
        machine.start(&["new"], 1).unwrap();
    }

    #[test]
    fn no_refusal_advises_overwriting_a_state() {
        let machine = Machine::new();
        machine.create("ssd", MASTER_DATABASE);
        machine.create("data/master", MASTER_DATABASE);
        machine.assert_refused(&["ssd"], "move no files between them");
        fs::remove_dir_all(machine.path("data/master")).unwrap();
        machine.start(&["typo"], 1).unwrap();
        machine.create("typo", MASTER_DATABASE);
        machine.assert_refused(&["ssd"], "move no files between them");
    }

    #[test]
    fn a_disk_that_was_absent_when_the_flag_was_dropped_displaces_no_state() {
        let machine = Machine::new();
        let data = ["live", "absent"].map(|name| machine.path(name));
        let ssd = [machine.path("ssd")];
        let homes = [Some(data[0].clone())];
        validate(&ssd, &data, &homes).unwrap().unwrap().record_in(&data[1]).unwrap();
        machine.create("live/master", MASTER_DATABASE);
        let refusal = |given| format!("{:?}", validate(given, &data, &homes).unwrap_err());
        assert!(refusal(&[]).contains("so move no files"));
        assert!(refusal(&ssd).contains("its data directories have a master's state"));
        machine.create("ssd", MASTER_DATABASE);
        assert!(refusal(&ssd).contains("move no files between them"));
    }

    #[test]
    fn a_state_that_was_moved_into_an_existing_directory_is_not_left_behind() {
        let machine = Machine::new();
        machine.create("ssd/master", MASTER_DATABASE);
        machine.assert_refused(&["ssd"], "move the files in /ssd/master to /ssd");
    }

    #[test]
    fn a_damaged_record_is_replaced_only_beside_the_masters_state() {
        let machine = Machine::new();
        machine.create("data", MASTER_DIR);
        machine.assert_refused(&[], "cannot read /data/master");
        machine.assert_refused(&["ssd"], "cannot read /data/master");
        machine.create("ssd", MASTER_DATABASE);
        machine.start(&["ssd"], 1).unwrap();
        machine.assert_refused(&[], "a server with --master-dir /ssd");
    }

    #[test]
    fn a_masters_directory_is_apart_from_all_volumes() {
        let machine = Machine::new();
        machine.assert_refused(&["data/state"], "overlaps the data directory");
        machine.assert_refused(&["."], "overlaps the data directory");
        machine.create("other", "7.dat");
        machine.assert_refused(&["other"], "holds volumes");
        for usual_place in ["data", "data/master"] {
            machine.start(&[usual_place], 1).unwrap();
            assert!(!machine.path("data/master").exists());
        }
    }

    #[test]
    fn three_masters_need_three_directories_on_separate_devices() {
        let machine = Machine::new();
        machine.assert_refused(&["a", "b", "c"], "only once");
        assert!(machine.start(&["a"], 3).unwrap_err().contains("a --master-dir for each"));
        assert!(machine.start(&["a", "b", "c"], 3).unwrap_err().contains("same file system"));
    }
}
