//! Visits the keys below a directory in S3's order, including keys that MinIO does not list.
//!
//! A directory's key sorts before all keys beneath it, so the walk always visits the smallest key
//! found so far.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap},
    fs,
    path::{Path, PathBuf},
};

use crate::{
    content::META_FILE,
    error::{Error, Result},
    version::Version,
    xl_meta,
};

/// The suffix that replaces a key's trailing slash in the name of its directory.
const FOLDER_SUFFIX: &str = "__XLDIR__";
const LEGACY_META_FILE: &str = "xl.json";
/// S3's limit on the length of a key. It also bounds the depth of the walk.
const MAX_KEY_BYTES: usize = 1_024;
/// The maximum number of directories that are waiting to be visited, all of whose names are held in
/// memory.
const MAX_PENDING: usize = 20_000_000;

#[derive(Debug)]
pub enum Entry {
    /// An object's key and its versions, oldest first. If they are an error, keys beneath this one
    /// may be missing from the walk too.
    Key(String, Result<Vec<Version>>),
    /// A file that belongs to no object, so MinIO does not serve it. At most one is reported for
    /// each directory.
    Stray(PathBuf),
}

pub struct Walk {
    root: PathBuf,
    pending: BinaryHeap<Reverse<String>>,
    /// The entries from the last visited directory that the iterator has not returned yet.
    found: Vec<Entry>,
}

#[derive(Default)]
struct Listing {
    has_versions: bool,
    subdirectories: Vec<String>,
    stray: Option<PathBuf>,
}

/// The path of a key's directory, relative to its bucket.
pub(crate) fn directory_of(key: &str) -> String {
    key.strip_suffix('/').map_or_else(|| key.to_owned(), |name| [name, FOLDER_SUFFIX].concat())
}

fn key_of(parent: &str, name: &str) -> String {
    let separator = if parent.is_empty() { "" } else { "/" };
    match name.strip_suffix(FOLDER_SUFFIX) {
        Some(name) => [parent, separator, name, "/"].concat(),
        None => [parent, separator, name].concat(),
    }
}

impl Walk {
    pub fn new(root: PathBuf) -> Self {
        Self { root, pending: [Reverse(String::new())].into(), found: Vec::new() }
    }

    fn visit(&mut self, key: &str) -> Result<Vec<Version>> {
        let relative = directory_of(key);
        let dir = self.root.join(&relative);
        if key.len() > MAX_KEY_BYTES {
            return Err(Error::unsupported("its key exceeds 1,024 bytes").at(&dir));
        }
        let listing = self.list(&dir).map_err(|error| error.at(&dir))?;
        let versions = if listing.has_versions { xl_meta::read(&dir) } else { Ok(Vec::new()) };
        let contents = versions.iter().flatten().filter_map(|version| version.content.as_ref());
        let data_dirs: BTreeSet<&String> = contents.map(|content| &content.data_dir).collect();
        let others = listing.subdirectories.into_iter().filter(|name| !data_dirs.contains(name));
        self.pending.extend(others.map(|name| Reverse(key_of(&relative, &name))));
        self.found.extend(listing.stray.map(Entry::Stray));
        versions
    }

    fn list(&self, dir: &Path) -> Result<Listing> {
        let mut listing = Listing::default();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            match entry.file_name().into_string() {
                Ok(name) if kind.is_dir() => listing.subdirectories.push(name),
                Ok(name) if kind.is_symlink() && entry.path().is_dir() => {
                    return Err(Error::unsupported(format!("{name:?} is a link to a directory")));
                }
                Ok(name) if name == META_FILE => listing.has_versions = true,
                Ok(name) if name == LEGACY_META_FILE => {
                    return Err(Error::unsupported("it has an older format"));
                }
                // Ignore hidden files, such as `.gitkeep` and `.DS_Store`.
                Ok(name) if name.starts_with('.') => {}
                _ => listing.stray = Some(entry.path()),
            }
            if self.pending.len() + listing.subdirectories.len() > MAX_PENDING {
                return Err(Error::unsupported(format!("it has over {MAX_PENDING} entries")));
            }
        }
        Ok(listing)
    }
}

impl Iterator for Walk {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        while self.found.is_empty() {
            let Reverse(key) = self.pending.pop()?;
            let versions = self.visit(&key);
            if !versions.as_ref().is_ok_and(Vec::is_empty) {
                self.found.push(Entry::Key(key, versions));
            }
        }
        self.found.pop()
    }
}
