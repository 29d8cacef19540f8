//! Opens a backed-up volume for the volume engine, read-only.

use std::{io, path::Path, sync::Arc};

use dulse_backup_directory::{BackupFile, Generation, VolumeEntry};
use dulse_volume::{
    disk::{Disk, OpenMode, RealDisk, VolumeFile, VolumeName},
    engine::{
        log::{
            Snapshot,
            sidecar::{Checkpoint, FileFacts},
        },
        open::Files,
    },
    format::{OffsetWidth, vif},
};

/// A `.vif` file has one short line.
const MAX_VIF_BYTES: usize = 4 << 10;

/// A file that ends where its generation ends.
#[derive(Debug)]
struct Bounded(BackupFile);

impl VolumeFile for Bounded {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.entry().bytes)
    }
}

fn name_of(volume: &VolumeEntry) -> VolumeName {
    VolumeName { collection: volume.collection.clone(), id: volume.id }
}

/// A volume as a generation has it.
pub fn open_volume(generation: &Generation, volume: &VolumeEntry) -> io::Result<Files> {
    let [dat, idx, vif] = generation.volume_files(volume)?;
    let mut text = [0; MAX_VIF_BYTES];
    let len = vif.read_at(&mut text, 0)?;
    let width = vif::offset_width(&text[..len]).ok_or_else(|| {
        io::Error::other(format!("{}: the file names no offset width", vif.path().display()))
    })?;
    let dat_path = dat.path().to_owned();
    let files = [dat, idx].map(|file| Arc::new(Bounded(file)) as Arc<dyn VolumeFile>);
    Files::read_only(&dat_path, &name_of(volume), files, width).map_err(io::Error::other)
}

/// A volume's whole files in a directory that a run has locked, with its unpublished records.
pub(crate) fn open_files(volume: &VolumeEntry, dir: &Path) -> io::Result<Files> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    Files::open(&disk, dir, &name_of(volume), OffsetWidth::default(), OpenMode::Read)
        .map_err(io::Error::other)
}

/// What stands in for the sidecar that a backup lacks. Without it, all records would count as another
/// program's, whose metadata has no checksum.
pub fn facts_of(volume: &VolumeEntry) -> Option<FileFacts> {
    let snapshot: Snapshot = serde_json::from_str(volume.snapshot.as_ref()?).ok()?;
    Some(FileFacts { checkpoint: Checkpoint::of_copy(volume.files[0].bytes), ..snapshot.file })
}
