//! Opens a backed-up volume for the volume engine, read-only.

use std::{io, path::Path, sync::Arc};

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

use crate::directory::{BackupFile, Generation, VolumeEntry};

/// The maximum number of bytes read from a `.vif` file, which has one short line.
const MAX_VIF_BYTES: usize = 4 << 10;

/// Presents a backup file to the volume engine, with the length that it has in its generation.
#[derive(Debug)]
struct GenerationFile(BackupFile);

impl VolumeFile for GenerationFile {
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

/// Opens a volume read-only, in the state that it has in `generation`.
pub fn open_volume(generation: &Generation, volume: &VolumeEntry) -> io::Result<Files> {
    let [dat, idx, vif] = generation.volume_files(volume)?;
    open_with(volume, dat, idx, offset_width(&vif)?)
}

pub(crate) fn offset_width(vif: &BackupFile) -> io::Result<OffsetWidth> {
    let mut text = [0; MAX_VIF_BYTES];
    let len = vif.read_at(&mut text, 0)?;
    vif::offset_width(&text[..len]).ok_or_else(|| {
        io::Error::other(format!("{}: the file names no offset width", vif.path().display()))
    })
}

/// Opens a volume read-only, from the given files.
pub(crate) fn open_with(
    volume: &VolumeEntry,
    dat: BackupFile,
    idx: BackupFile,
    width: OffsetWidth,
) -> io::Result<Files> {
    let dat_path = dat.path().to_owned();
    let files = [dat, idx].map(|file| Arc::new(GenerationFile(file)) as Arc<dyn VolumeFile>);
    Files::read_only(&dat_path, &name_of(volume), files, width).map_err(io::Error::other)
}

/// Opens a volume's whole files, including unpublished records, in a directory that a run has
/// locked.
pub(crate) fn open_files(volume: &VolumeEntry, dir: &Path) -> io::Result<Files> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    Files::open(&disk, dir, &name_of(volume), OffsetWidth::default(), OpenMode::Read)
        .map_err(io::Error::other)
}

/// Derives from the snapshot header the facts that a sidecar would hold, because a backup has no
/// sidecars. Without them, all records would count as written by another program, with no checksum
/// of their metadata.
pub fn facts_of(volume: &VolumeEntry) -> Option<FileFacts> {
    let snapshot: Snapshot = serde_json::from_str(volume.snapshot.as_ref()?).ok()?;
    Some(FileFacts { checkpoint: Checkpoint::of_copy(volume.files[0].bytes), ..snapshot.file })
}
