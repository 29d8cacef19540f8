//! Replays the system calls that `strace` recorded, to get a directory's state after each of them.
//!
//! As on a journaling file system, a power loss keeps changes to names in order, but may drop unsynced data.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// The flags that trace only successful calls, one per line, with all strings and descriptor paths
/// in hexadecimal.
pub const STRACE_FLAGS: [&str; 6] =
    ["-fzyqq", "-xx", "-s", "1000000", "-e", "trace=%file,write,ftruncate,fsync,fdatasync"];

/// The contents of each file by its relative path; none for a directory.
pub type Image = BTreeMap<PathBuf, Option<Vec<u8>>>;

#[derive(Default)]
pub struct File {
    pub written: Vec<u8>,
    pub synced: Vec<u8>,
}

pub struct TracedDisk {
    root: PathBuf,
    entries: BTreeMap<PathBuf, Option<File>>,
}

impl TracedDisk {
    pub fn of(root: &Path) -> Self {
        let mut disk = Self { root: root.to_owned(), entries: BTreeMap::new() };
        disk.load(root);
        disk
    }

    fn load(&mut self, dir: &Path) {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                self.load(&path);
                self.entries.insert(path, None);
            } else {
                let written = fs::read(&path).unwrap();
                self.entries.insert(path, Some(File { synced: written.clone(), written }));
            }
        }
    }

    /// Applies one line of the trace. A backup's writes are all appends.
    pub fn apply(&mut self, line: &str) {
        let Some((call, arguments)) = line.split_once('(') else { return };
        let call = call.rsplit(' ').next().unwrap();
        let strings: Vec<Vec<u8>> = arguments.split(['"', '<', '>']).filter_map(unescape).collect();
        let path = |at: usize| PathBuf::from(&*String::from_utf8_lossy(&strings[at]));
        let path_at = |at: usize| path(at).join(path(at + 1));
        match call {
            "open" | "openat" if arguments.contains("O_CREAT") => {
                let file = self.entries.entry(path(strings.len() - 1)).or_default();
                let file = file.get_or_insert_default();
                if arguments.contains("O_TRUNC") {
                    file.written.clear();
                }
            }
            "mkdir" => drop(self.entries.insert(path(0), None)),
            "mkdirat" => drop(self.entries.insert(path_at(0), None)),
            "unlink" | "rmdir" => drop(self.entries.remove(&path(0))),
            "unlinkat" => drop(self.entries.remove(&path_at(0))),
            "rename" => self.rename(&path(0), path(1)),
            "renameat" | "renameat2" => self.rename(&path_at(0), path_at(2)),
            "write" | "ftruncate" | "fsync" | "fdatasync" if !strings.is_empty() => {
                let Some(Some(file)) = self.entries.get_mut(&path(0)) else { return };
                match call {
                    "write" => file.written.extend(&strings[1]),
                    "ftruncate" => {
                        let len = arguments.split([',', ')']).nth(1).unwrap();
                        file.written.truncate(len.trim().parse().unwrap());
                    }
                    _ => file.synced.clone_from(&file.written),
                }
            }
            _ => {}
        }
    }

    fn rename(&mut self, from: &Path, to: PathBuf) {
        let entry = self.entries.remove(from).unwrap();
        self.entries.insert(to, entry);
    }

    /// The directory with what `survives` of each file.
    pub fn image(&self, survives: fn(&File) -> &[u8]) -> Image {
        let inside = self.entries.iter().filter_map(|(path, file)| {
            let name = path.strip_prefix(&self.root).ok()?.to_owned();
            Some((name, file.as_ref().map(|file| survives(file).to_vec())))
        });
        inside.collect()
    }
}

pub fn materialize(image: &Image) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, contents) in image {
        match contents {
            Some(bytes) => fs::write(dir.path().join(name), bytes).unwrap(),
            None => fs::create_dir(dir.path().join(name)).unwrap(),
        }
    }
    dir
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    text.strip_prefix("\\x")?.split("\\x").map(|byte| u8::from_str_radix(byte, 16).ok()).collect()
}
