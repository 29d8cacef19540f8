//! The names of a volume's files: `7.dat`, or `pics_7.dat` in the collection `pics`.
//!
//! Names are built from a number and a validated collection only, so no caller's text becomes a
//! path.

use std::path::{Path, PathBuf};

use dulse_shared::id::{Collection, VolumeId};

/// The collection and the id that name a volume's files.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VolumeName {
    /// The collection: the part of the file name before the last `_`, if any.
    pub collection: Collection,
    /// The volume id: the part of the file name just before the extension.
    pub id: VolumeId,
}

impl VolumeName {
    /// Parses the name of a `.dat` file. `None` if it is not a valid volume file name.
    pub fn parse_dat(file_name: &str) -> Option<Self> {
        Self::parse(file_name, "dat")
    }

    /// Parses a volume file name with the extension `suffix`. `None` if the name is not valid.
    pub fn parse(file_name: &str, suffix: &str) -> Option<Self> {
        let stem = file_name.strip_suffix(suffix)?.strip_suffix('.')?;
        let (collection, id) = stem.rsplit_once('_').unwrap_or(("", stem));
        let name = Self { collection: collection.parse().ok()?, id: id.parse().ok()? };
        // Reject `_7.dat` and `007.dat`: their files would be looked up as `7.dat`.
        (name.stem() == stem).then_some(name)
    }

    /// The file name without its suffix.
    pub fn stem(&self) -> String {
        if self.collection.is_default() {
            self.id.to_string()
        } else {
            format!("{}_{}", self.collection, self.id)
        }
    }

    /// The name of the volume's file with this suffix.
    pub fn with_suffix(&self, suffix: &str) -> String {
        format!("{}.{suffix}", self.stem())
    }

    pub fn dat(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("dat"))
    }

    pub fn idx(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("idx"))
    }

    /// The path of the volume information file, `.vif`.
    pub fn vif(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("vif"))
    }

    /// The volume file that a compaction writes, before the swap.
    pub fn compacted_dat(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("cpd"))
    }

    /// The index that a compaction writes, before the swap.
    pub fn compacted_idx(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("cpx"))
    }

    /// The marker that exists while compacted files are being swapped in.
    pub fn swap_marker(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("cpc"))
    }

    pub fn sidecar(&self, dir: &Path) -> PathBuf {
        dir.join(self.with_suffix("dulse"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_follows_the_last_underscore() {
        let name = VolumeName::parse_dat("my_pics_12.dat").unwrap();
        assert_eq!((name.collection.as_str(), name.id.as_u32()), ("my_pics", 12));
        assert_eq!(name.dat(Path::new("/d")), Path::new("/d/my_pics_12.dat"));
        assert_eq!(VolumeName::parse_dat("3.dat").unwrap().collection, Collection::default());
        for other in ["3.idx", "x.dat", "0.dat", "007.dat", "_3.dat", "pics_.dat", "a\\b_3.dat"] {
            assert_eq!(VolumeName::parse_dat(other), None, "{other}");
        }
    }
}
