//! Lists, copies and removes the files of a directory whose server may be running.
//!
//! A server replaces its small files by renaming staged ones, also when idle. So a listed file may
//! be gone a moment later, and a new one may appear.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::harness::eventually;

const STAGED_EXTENSION: &str = "new";
const REMOVAL_LIMIT: Duration = Duration::from_secs(30);

/// The files and subdirectories of a directory, without staged files.
pub fn entries_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_none_or(|it| it != STAGED_EXTENSION)).collect()
}

/// The files of a directory, without staged files.
pub fn files_in(dir: &Path) -> Vec<PathBuf> {
    entries_in(dir).into_iter().filter(|path| path.is_file()).collect()
}

/// Removes a file as `rm -f` does.
pub fn remove_file(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        assert_eq!(error.kind(), io::ErrorKind::NotFound, "cannot remove {}", path.display());
    }
}

/// Removes a directory, including the files that its server creates meanwhile.
pub fn remove_dir(dir: &Path) {
    eventually("the directory is removed", REMOVAL_LIMIT, || match fs::remove_dir_all(dir) {
        Ok(()) => Some(()),
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => None,
        Err(error) => panic!("cannot remove {}: {error}", dir.display()),
    });
}

/// Copies a directory as `cp -a` does.
pub fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let source = entry.path();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&source, &target);
        } else {
            copy_file(&source, &target);
        }
    }
}

fn copy_file(from: &Path, to: &Path) {
    let mut source = match File::open(from) {
        Ok(source) => source,
        // The server has renamed a temporary file since it was listed, which makes `cp` fail.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return,
        Err(error) => panic!("cannot read {}: {error}", from.display()),
    };
    let metadata = source.metadata().unwrap();
    let mut target = File::create_new(to).unwrap();
    io::copy(&mut source, &mut target).unwrap();
    target.set_permissions(metadata.permissions()).unwrap();
    target.set_modified(metadata.modified().unwrap()).unwrap();
}

#[test]
fn files_that_are_replaced_meanwhile_can_be_listed_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let [current, staged] = ["run.json", "run.json.new"].map(|name| dir.path().join(name));
    fs::write(&current, "old").unwrap();
    fs::write(&staged, "new").unwrap();

    let listed = files_in(dir.path());
    fs::rename(&staged, &current).unwrap();
    assert_eq!(listed, [current]);
    listed.iter().for_each(|path| remove_file(path));
    assert!(entries_in(dir.path()).is_empty());
}
