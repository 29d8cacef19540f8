//! Classifies the files of a volume that has no `.dat`.
//!
//! A creation writes `.dat.new` first and renames it last. So if that exists, the volume never held
//! a needle, and its files are removed. Any other volume without its `.dat` has lost data. It is
//! reported, and never cleaned up.

use std::{collections::BTreeSet, io, path::Path};

use crate::disk::{Disk, VolumeName};

/// The suffixes of staged files, in the order of their removal. The swap marker is first, because
/// the others mean nothing without it.
const STAGED: [&str; 7] = ["cpc", "cpd", "cpx", "idx.new", "dulse.new", "vif.new", STAGED_DAT];
/// The suffix of the volume file while its creation is unfinished.
const STAGED_DAT: &str = "dat.new";
/// The suffixes of the files which prove that a volume once had a `.dat`. A `.vif` alone does not:
/// other programs leave those behind.
const COMPANIONS: [&str; 2] = ["dulse", "idx"];
/// The suffix of the index that SeaweedFS's erasure-coded volumes have instead of a `.dat`.
const ERASURE_CODED: &str = "ecx";

/// Why a volume has no `.dat`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Leftovers {
    /// The volume's creation was interrupted. The listed files hold no data.
    Unmade(Vec<String>),
    /// The volume's `.dat` was lost. The listed files show that it existed.
    Lost(Vec<String>),
}

/// The names of the staged files that an interruption may have left for a volume.
pub fn stray_names(name: &VolumeName) -> impl Iterator<Item = String> {
    STAGED.iter().map(|suffix| name.with_suffix(suffix))
}

/// Finds the volumes without a `.dat` among a directory's `files`, in id order.
pub fn find_leftovers(files: &BTreeSet<&str>) -> Vec<(VolumeName, Leftovers)> {
    let parse = |file: &&str| {
        let mut suffixes = STAGED.iter().chain(&COMPANIONS).chain(&["vif"]);
        suffixes.find_map(|suffix| VolumeName::parse(file, suffix))
    };
    let mut names: Vec<VolumeName> = files.iter().filter_map(parse).collect();
    names.sort_by_key(|name| (name.id, name.stem()));
    names.dedup();
    names.into_iter().filter_map(|name| Some((name.clone(), leftovers_of(files, &name)?))).collect()
}

fn leftovers_of(files: &BTreeSet<&str>, name: &VolumeName) -> Option<Leftovers> {
    let has = |file: &String| files.contains(file.as_str());
    let with = |suffix: &&str| name.with_suffix(suffix);
    if [&"dat", &ERASURE_CODED].into_iter().any(|suffix| has(&with(suffix))) {
        return None;
    }
    let companions: Vec<String> = COMPANIONS.iter().map(with).filter(has).collect();
    let staged: Vec<String> = stray_names(name).filter(has).collect();
    let was_never_created = staged.last().is_some_and(|last| last.ends_with(STAGED_DAT));
    match (was_never_created, companions.is_empty()) {
        (true, _) => {
            let vif = Some(with(&"vif")).filter(has);
            Some(Leftovers::Unmade(companions.into_iter().chain(vif).chain(staged).collect()))
        }
        (false, false) => Some(Leftovers::Lost(companions)),
        // Another program may remove the `.dat` before it renames the compacted file.
        (false, true) if has(&with(&"cpd")) => Some(Leftovers::Lost(staged)),
        (false, true) => (!staged.is_empty()).then_some(Leftovers::Unmade(staged)),
    }
}

/// Removes the files of an interrupted creation. `.dat.new` goes last, after the other removals are
/// durable, because it is what marks them as harmless.
pub fn remove_leftovers(disk: &dyn Disk, dir: &Path, files: &[String]) -> io::Result<()> {
    let (last, others): (Vec<_>, Vec<_>) =
        files.iter().partition(|file| file.ends_with(STAGED_DAT));
    for group in [others, last] {
        for file in group {
            match disk.remove(&dir.join(file)) {
                Ok(()) => tracing::info!("removed {file}, left by an interrupted operation"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        disk.sync_dir(dir)?;
    }
    Ok(())
}
