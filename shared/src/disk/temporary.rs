//! Temporary files. No other user can open one, and it has no name if the system allows that, so
//! that nothing remains of it however the process ends.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use rustix::fs::Mode;
use tempfile::{Builder, TempDir};

use crate::platform::{create_unnamed, link_unnamed};

/// How the name of a pending file begins, where it needs one.
const PREFIX: &str = ".dulse-part-";
/// The name of a pending file in its private directory.
const INNER_NAME: &str = "file";

/// Creates a private file without a name on the file system of `dir`.
pub fn temporary_file(dir: &Path) -> io::Result<File> {
    // The fallback creates a private file, and removes its name at once.
    create_unnamed(dir, Mode::RUSR | Mode::WUSR).or_else(|_| tempfile::tempfile_in(dir))
}

/// A file that takes its place only once it is complete. It has the mode of any new file there.
#[derive(Debug)]
pub struct PendingFile {
    /// The open file.
    pub file: File,
    dir: PathBuf,
    /// The private directory that holds the file, if it needs a name.
    shelter: Option<TempDir>,
}

impl PendingFile {
    /// Creates a file that can be given a name in `dir`.
    pub fn create(dir: &Path) -> io::Result<Self> {
        match create_unnamed(dir, Mode::from_raw_mode(0o666)) {
            Ok(file) => Ok(Self { file, dir: dir.to_owned(), shelter: None }),
            Err(_) => Self::sheltered(dir),
        }
    }

    fn sheltered(dir: &Path) -> io::Result<Self> {
        let private = Permissions::from_mode(0o700);
        let shelter = Builder::new().prefix(PREFIX).permissions(private).tempdir_in(dir)?;
        let file = File::create_new(shelter.path().join(INNER_NAME))?;
        Ok(Self { file, dir: dir.to_owned(), shelter: Some(shelter) })
    }

    /// Gives the file the name `path`, and atomically replaces any file there. Syncs nothing.
    pub fn publish(self, path: &Path) -> io::Result<()> {
        if let Some(shelter) = &self.shelter {
            return fs::rename(shelter.path().join(INNER_NAME), path);
        }
        let link = |path: &Path| link_unnamed(&self.file, path);
        match link(path) {
            // Only a rename replaces a file.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let linked = Builder::new().prefix(PREFIX).make_in(&self.dir, link)?;
                Ok(linked.persist(path)?)
            }
            linked => linked,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn modes_in(dir: &TempDir) -> Vec<u32> {
        let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
        entries.map(|entry| entry.metadata().unwrap().permissions().mode() & 0o777).collect()
    }

    #[test]
    fn a_pending_file_is_private_and_then_like_any_new_file() {
        for create in [PendingFile::create, PendingFile::sheltered] {
            let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            fs::write(other.path().join("a"), "").unwrap();
            let abandoned = create(dir.path()).unwrap();
            assert!(modes_in(&dir).iter().all(|mode| *mode == 0o700));
            drop(abandoned);
            for content in ["first", "replacement"] {
                let mut pending = create(dir.path()).unwrap();
                pending.file.write_all(content.as_bytes()).unwrap();
                pending.publish(&dir.path().join("a")).unwrap();
                assert_eq!(fs::read_to_string(dir.path().join("a")).unwrap(), content);
                assert_eq!(modes_in(&dir), modes_in(&other));
            }
        }
    }
}
