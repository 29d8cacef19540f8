//! The names of the files in a backup directory.

use std::path::{Path, PathBuf};

pub(crate) const MANIFEST: &str = "backup.json";
/// The name of a staged manifest that has a history. Earlier releases would promote a staged `backup.json`
/// without retiring the files that it replaces.
pub(crate) const STAGED_MANIFEST_WITH_HISTORY: &str = "backup.6.json";
/// The name of the spare copy of a manifest that has a history. If that manifest were lost, no
/// generation could be found.
pub(crate) const MANIFEST_COPY: &str = "backup.copy.json";
pub(crate) const CATALOG: &str = "catalog.jsonl";
/// The name of an empty file whose lock excludes the commands of other machines.
pub(crate) const SHARE_LOCK: &str = "backup.lock";
pub(crate) const STAGING: &str = "backup.next";
pub(crate) const PRUNING: &str = "backup.pruned";
/// The directory with the manifests and the retired files of older generations.
pub const GENERATIONS: &str = "backup.generations";
/// The name of a file that blocks the path of `dulse server`'s master directory. It stops older
/// versions, which would serve the volumes and ignore the catalog.
pub(crate) const VERSION_GUARD: &str = "master";
/// The name of a server's identity file, which shows that a server has run in the directory.
pub(crate) const SERVER_IDENTITY: &str = "dulse.json";
/// The extension of the file that a server adds to each volume before it writes to it.
pub(crate) const SIDECAR: &str = "dulse";
/// The extra extension of an empty staged file that orders the removal of the published file with
/// the same name.
pub(crate) const REMOVAL: &str = "removed";

/// The kind of rows that a base file and its increments store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LayerKind {
    Catalog,
    /// The index of the needles that the catalog references. A restore does not need it.
    References,
}

impl LayerKind {
    /// The file name of layer `number`. The base file is number 0.
    pub(crate) fn file_name(self, number: usize) -> String {
        let stem = match self {
            Self::Catalog => "catalog",
            Self::References => "references",
        };
        if number == 0 { format!("{stem}.jsonl") } else { format!("{stem}.{number}.jsonl") }
    }
}

pub(crate) fn is_layer(file_name: &str) -> bool {
    let number = file_name.split('.').nth(1).and_then(|number| number.parse().ok()).unwrap_or(0);
    [LayerKind::Catalog, LayerKind::References]
        .iter()
        .any(|rows| rows.file_name(number) == file_name)
}

/// The path of the manifest of a generation other than the latest.
pub(crate) fn older_manifest(dir: &Path, generation: u64) -> PathBuf {
    dir.join(GENERATIONS).join(format!("{generation}.json"))
}

/// The file that marks a generation as forgotten, while `backup.json` still lists it.
pub(crate) fn forgotten_marker(dir: &Path, generation: u64) -> PathBuf {
    dir.join(GENERATIONS).join(format!("{generation}.forgotten"))
}

/// The directory of the retired files that exactly the generations `first` to `last` used.
pub(crate) fn retired_dir(dir: &Path, first: u64, last: u64) -> PathBuf {
    dir.join(GENERATIONS).join(format!("{first}-{last}"))
}

/// Whether dulse could have created this entry of [`GENERATIONS`].
pub(crate) fn is_generation_entry(name: &str) -> bool {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    match (name.split_once('-'), name.split_once('.')) {
        (Some((first, last)), None) => is_number(first) && is_number(last),
        (None, Some((number, "json" | "json.tmp" | "forgotten"))) => is_number(number),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operators_own_files_are_no_layers() {
        let own = ["catalog.old.jsonl", "catalog.1.jsonl.bak", "catalog_1.dat"];
        let layers = ["catalog.jsonl", "catalog.12.jsonl", "references.1.jsonl"];
        assert!(layers.into_iter().all(is_layer) && !own.into_iter().any(is_layer));
    }

    #[test]
    fn an_operators_own_files_belong_to_no_generation() {
        assert!(
            ["3.json", "3.json.tmp", "3.forgotten", "1-3"].into_iter().all(is_generation_entry)
        );
        assert!(
            !["notes.json", "3.json.bak", "1-3.tar", "1-"].into_iter().any(is_generation_entry)
        );
    }
}
