//! Verifies the checksums of all generations. Each file is read once, however many generations use it.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use dulse_shared::id::VolumeId;

use super::{
    backup_file::BackupFile,
    damage::Damage,
    entry::FileEntry,
    generation::{FileLocator, Generation, Opened, clone_opened, read_older_manifest},
    names::LayerKind,
    published::PublishedState,
    retention::GenerationInfo,
    selection::At,
};

/// Identifies a backup file by its name and, if the file is retired, the generation that created
/// it.
type FileId = (String, Option<u64>);

/// The files of all generations, open for reading. Its methods block.
pub struct AllGenerations {
    /// The latest generation. Bytes that are read sequentially through it need not be read again to
    /// verify checksums.
    pub latest: Generation,
    pub older: Vec<GenerationInfo>,
    files: BTreeMap<FileId, SharedFile>,
    unreadable_manifests: Vec<(u64, io::Error)>,
}

struct SharedFile {
    opened: Opened,
    /// The generations that use this file, oldest first.
    uses: Vec<FileUse>,
}

/// One generation's use of a file, with the length and checksum that it expects.
struct FileUse {
    generation: u64,
    entry: FileEntry,
    part: FileKind,
}

#[derive(Clone, Copy)]
enum FileKind {
    Volume(VolumeId),
    Catalog,
    /// A file of the index of needle references, which only the next run needs.
    References,
}

/// A file that is missing, unreadable or corrupt.
pub struct Mismatch {
    pub error: io::Error,
    /// The generations that the bad file affects, oldest first.
    pub generations: Vec<u64>,
}

impl AllGenerations {
    pub fn open(dir: &Path) -> io::Result<Self> {
        PublishedState::with(dir, |published| Self::of(dir, published))
    }

    fn of(dir: &Path, published: &PublishedState) -> io::Result<Self> {
        let history = &published.history;
        let info = At::Number(history.latest()).select(dir, &history.generations)?;
        let mut all = Self {
            latest: Generation::without_files(dir, published, info)?,
            older: history.older().to_vec(),
            files: BTreeMap::new(),
            unreadable_manifests: Vec::new(),
        };
        let locator = FileLocator::new(dir, published);
        for ((name, first), uses) in all.collect_uses(dir, published, &locator) {
            let opened = locator.open(&name, first.unwrap_or(info.number))?.map(|mut file| {
                file.watch(uses.iter().map(|used| used.entry.bytes));
                Arc::new(file)
            });
            if first.is_none() {
                all.latest.insert_file(name.clone(), opened.clone());
            }
            all.files.insert((name, first), SharedFile { opened, uses });
        }
        Ok(all)
    }

    fn collect_uses(
        &mut self,
        dir: &Path,
        published: &PublishedState,
        locator: &FileLocator<'_>,
    ) -> BTreeMap<FileId, Vec<FileUse>> {
        let mut uses = BTreeMap::<FileId, Vec<FileUse>>::new();
        let mut add = |generation, name: String, entry, part| {
            let first = locator.retired(&name, generation).map(|file| file.first);
            uses.entry((name, first)).or_default().push(FileUse { generation, entry, part });
        };
        for info in &published.history.generations {
            let read = if info.number == self.latest.number {
                Ok(published.manifest.clone())
            } else {
                read_older_manifest(dir, *info)
            };
            let manifest = match read {
                Ok(read) => read,
                Err(error) => {
                    self.unreadable_manifests.push((info.number, error));
                    continue;
                }
            };
            for volume in &manifest.volumes {
                for (name, entry) in volume.file_names().into_iter().zip(volume.files) {
                    add(info.number, name, entry, FileKind::Volume(volume.id));
                }
            }
            for (number, entry) in manifest.catalog_layers().into_iter().enumerate() {
                add(info.number, LayerKind::Catalog.file_name(number), entry, FileKind::Catalog);
            }
            let references = manifest.increments.unwrap_or_default().references;
            for (number, entry) in references.into_iter().enumerate() {
                add(
                    info.number,
                    LayerKind::References.file_name(number),
                    entry,
                    FileKind::References,
                );
            }
        }
        uses
    }

    /// The size of the files that only older generations use.
    pub fn retired_bytes(&self) -> u64 {
        let retired = self.files.iter().filter(|((_, first), _)| first.is_some());
        retired.filter_map(|(_, file)| Some(file.uses.last()?.entry.bytes)).sum()
    }

    /// Verifies all checksums, reading whatever has not been read yet. `on_retired` is called with
    /// the size of each retired file once it is verified.
    pub fn verify(self, on_retired: impl Fn(u64)) -> (Vec<Mismatch>, Damage) {
        let mut damage = Damage { latest: self.latest.number, ..Damage::default() };
        let mut mismatches = Vec::new();
        for ((name, first), file) in &self.files {
            let mut mismatch = None;
            for used in &file.uses {
                let Err(error) = self.check(name, file, used) else { continue };
                // A file that this user may not read is not known to be damaged.
                if error.kind() != io::ErrorKind::PermissionDenied {
                    record(&mut damage, used);
                }
                let found = mismatch.get_or_insert(Mismatch { error, generations: Vec::new() });
                found.generations.push(used.generation);
            }
            mismatches.extend(mismatch);
            if let (Some(_), Some(longest)) = (first, file.uses.last()) {
                on_retired(longest.entry.bytes);
            }
        }
        for (generation, error) in self.unreadable_manifests {
            if error.kind() != io::ErrorKind::PermissionDenied {
                damage.generations.insert(generation);
            }
            mismatches.push(Mismatch { error, generations: vec![generation] });
        }
        (mismatches, damage)
    }

    fn check(&self, name: &str, file: &SharedFile, used: &FileUse) -> io::Result<()> {
        let file = match used.part {
            FileKind::Volume(id) => match self.latest.manifest.volume(id) {
                Some(volume) if used.generation == self.latest.number => {
                    self.latest.volume_file(volume, name, used.entry)
                }
                _ => BackupFile::prefix(clone_opened(&file.opened)?, used.entry),
            },
            FileKind::Catalog | FileKind::References => {
                BackupFile::whole(clone_opened(&file.opened)?, used.entry)
            }
        };
        file?.verify().map(drop)
    }
}

fn record(damage: &mut Damage, used: &FileUse) {
    if !matches!(used.part, FileKind::References) {
        damage.generations.insert(used.generation);
    }
    match used.part {
        _ if used.generation != damage.latest => {}
        FileKind::Volume(id) => damage.add_volume(id),
        FileKind::Catalog | FileKind::References => damage.catalog = true,
    }
}
