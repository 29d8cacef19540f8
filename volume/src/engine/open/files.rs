//! Opens a volume's files, without trusting their contents yet.
//!
//! This module determines only how to read them: the superblock's version, and the width of the
//! index's offsets. Their contents are left to [`super::recover`].

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::{
    disk::{DiskFailure, parent},
    wire::replicas::NOT_WRITABLE,
};

use super::{
    error::OpenError,
    superblock::{compare_superblock, derive_superblock, has_indexed_record, read_superblock},
};
use crate::{
    disk::{
        DataDir, Disk, NoFile, OpenMode, RealDisk, Stub, VolumeFile, VolumeName, is_bad_sector,
        read_exact_at, read_small_file, staged_path, stub::is_damaged_header,
    },
    engine::log::{
        end_of_data, load_rows,
        sidecar::{FileFacts, Sidecar},
    },
    format::{HEADER_LEN, IndexRow, NeedleHeader, OffsetWidth, Superblock, record_len, vif},
};

/// The open files of a volume, not yet verified.
#[derive(Debug)]
pub struct Files {
    pub name: VolumeName,
    pub dat: Arc<dyn VolumeFile>,
    pub dat_len: u64,
    /// The index file. A missing one is created, or replaced by [`NoFile`] in read-only mode.
    pub idx: Arc<dyn VolumeFile>,
    pub superblock: Superblock,
    /// The width of the index's offsets.
    pub width: OffsetWidth,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    /// The message for the operator if the files were opened read-only because this process may not
    /// write them.
    pub(super) write_denial: Option<String>,
    /// Whether the file's own superblock is destroyed, and `superblock` comes from the sidecar.
    pub(super) is_superblock_derived: bool,
    /// Whether recovery follows the log past [gaps](super::gaps), because an operator has asked.
    pub(super) skips_gaps: bool,
}

impl Files {
    /// Opens `.dat` and `.idx` for reading or writing, and parses the superblock, without modifying
    /// either. In read-only mode a missing index counts as empty.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        default_width: OffsetWidth,
        mode: OpenMode,
    ) -> Result<Self, OpenError> {
        let paths = [name.dat(dir), name.idx(dir)];
        let mut files = Self::at(disk, dir, name, paths, default_width, mode)?;
        files.width = files.find_width(default_width)?;
        Ok(files)
    }

    /// Like [`Files::open`], but takes a destroyed superblock from `sidecar` if that is safe.
    pub(crate) fn open_with_sidecar(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        default_width: OffsetWidth,
        mode: OpenMode,
        sidecar: Option<&Sidecar>,
    ) -> Result<Self, OpenError> {
        match (Self::open(disk, dir, name, default_width, mode), sidecar) {
            (Err(error), Some(sidecar)) if error.is_damage() => {
                let files =
                    Self::with_derived_superblock(disk, dir, name, default_width, mode, sidecar);
                files.map_err(OpenError::at(&name.dat(dir)))?.ok_or(error)
            }
            (opened, _) => opened,
        }
    }

    fn with_derived_superblock(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        default_width: OffsetWidth,
        mode: OpenMode,
        sidecar: &Sidecar,
    ) -> io::Result<Option<Self>> {
        let dat = disk.open(&name.dat(dir), mode)?;
        let idx = open_index(&**disk, &name.idx(dir), mode)?;
        let widths = match width_in_vif(&**disk, &name.vif(dir))? {
            Some(width) => vec![width],
            None => vec![default_width, OffsetWidth::Four, OffsetWidth::Five],
        };
        for width in widths {
            if let Some(superblock) = derive_superblock(sidecar, &*dat, &*idx, width)? {
                tracing::warn!(volume = %name.id, "the superblock is damaged: using the sidecar file's");
                return Ok(Some(Self {
                    name: name.clone(),
                    disk: disk.clone(),
                    dat_len: dat.len()?,
                    dat,
                    idx,
                    superblock,
                    width,
                    dir: dir.to_owned(),
                    write_denial: None,
                    is_superblock_derived: true,
                    skips_gaps: false,
                }));
            }
        }
        Ok(None)
    }

    /// Opens the files for writing, or for reading if this process may not write one of them.
    pub(super) fn open_to_serve(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        default_width: OffsetWidth,
        sidecar: Option<&Sidecar>,
    ) -> Result<Self, OpenError> {
        let open = |mode| Self::open_with_sidecar(disk, dir, name, default_width, mode, sidecar);
        open(OpenMode::Write).or_else(|error| {
            let paths = [name.dat(dir), name.idx(dir)];
            let denial = paths.iter().find_map(|path| write_denial(&**disk, path)).ok_or(error)?;
            Ok(Self { write_denial: Some(denial), ..open(OpenMode::Read)? })
        })
    }

    /// Wraps a `.dat` and an `.idx` that are already open, such as a backup's. `dat_path` is only
    /// for error messages.
    pub fn read_only(
        dat_path: &Path,
        name: &VolumeName,
        [dat, idx]: [Arc<dyn VolumeFile>; 2],
        width: OffsetWidth,
    ) -> Result<Self, OpenError> {
        Ok(Self {
            name: name.clone(),
            disk: Arc::new(RealDisk),
            superblock: read_superblock(&*dat, dat_path)?,
            dat_len: dat.len().map_err(OpenError::at(dat_path))?,
            dat,
            idx,
            width,
            dir: parent(dat_path).to_owned(),
            write_denial: None,
            is_superblock_derived: false,
            skips_gaps: false,
        })
    }

    /// Opens the files that were received from another server and are not installed yet.
    pub(in crate::engine) fn staged(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        width: OffsetWidth,
    ) -> Result<Self, OpenError> {
        let paths = [staged_path(&name.dat(dir)), staged_path(&name.idx(dir))];
        Self::at(disk, dir, name, paths, width, OpenMode::Write)
    }

    /// Opens `.dat` and `.idx` for writing, if the width of the index's offsets is known.
    pub(in crate::engine) fn of_width(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        width: OffsetWidth,
    ) -> Result<Self, OpenError> {
        Self::at(disk, dir, name, [name.dat(dir), name.idx(dir)], width, OpenMode::Write)
    }

    fn at(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        [dat_path, idx_path]: [PathBuf; 2],
        width: OffsetWidth,
        mode: OpenMode,
    ) -> Result<Self, OpenError> {
        let dat = disk.open(&dat_path, mode).and_then(Stub::wrap);
        let dat = dat.map_err(|error| {
            OpenError::at(&dat_path)(&error).with_damage(is_damaged_header(&error))
        })?;
        let idx = open_index(&**disk, &idx_path, mode).map_err(OpenError::at(&idx_path))?;
        let superblock = read_superblock(&*dat, &dat_path)?;
        let dat_len = dat.len().map_err(OpenError::at(&dat_path))?;
        if let Some(other) =
            dat.stub().map(|stub| stub.descriptor().volume).filter(|id| *id != name.id)
        {
            return Err(OpenError::at(&dat_path)(format!("the file belongs to volume {other}")));
        }
        Ok(Self {
            name: name.clone(),
            disk: disk.clone(),
            dat,
            dat_len,
            idx,
            superblock,
            width,
            dir: dir.to_owned(),
            write_denial: None,
            is_superblock_derived: false,
            skips_gaps: false,
        })
    }

    /// Determines the index's offset width: the one that `.vif` names, or else the only one with
    /// which `.idx` is plausible.
    fn find_width(&self, default: OffsetWidth) -> Result<OffsetWidth, OpenError> {
        let vif_path = self.name.vif(&self.dir);
        if let Some(width) =
            width_in_vif(&*self.disk, &vif_path).map_err(OpenError::at(&vif_path))?
        {
            return Ok(width);
        }
        let idx_path = self.name.idx(&self.dir);
        if self.idx.is_empty().map_err(OpenError::at(&idx_path))? {
            return Ok(default);
        }
        let width = match only_width(|width| self.is_plausible(width)) {
            // After a crash, the index may end before the data does.
            Ok(None) => only_width(|width| self.has_own_indexed_record(width)),
            width => width,
        };
        width.map_err(OpenError::at(&idx_path))?.ok_or_else(|| {
            OpenError::at(&idx_path)(
                "cannot determine whether the index uses 4-byte or 5-byte offsets: restore the \
                 .vif file, or move the .idx file aside to rebuild the index",
            )
        })
    }

    /// Whether the index, read with `width`, names an intact record that dulse wrote. For a stub,
    /// whose shards are not accessible yet, a row of its base stands in for that.
    fn has_own_indexed_record(&self, width: OffsetWidth) -> io::Result<bool> {
        let Some(stub) = self.dat.stub() else {
            return has_indexed_record(&*self.dat, &*self.idx, width);
        };
        let mut first = None;
        let one_row = self.idx.len()?.min(width.row_len() as u64);
        load_rows(&*self.idx, width, 0..one_row, |row| first = Some(row))?;
        Ok(first.is_some_and(|row| {
            stub.row_at(row.offset.as_bytes()).is_ok_and(|found| found.index_row() == row)
        }))
    }

    /// Checks the superblock against the sidecar, and returns the sidecar's entry for this file.
    pub fn check_superblock(&self, sidecar: &Sidecar) -> Result<FileFacts, OpenError> {
        compare_superblock(self.superblock, self.dat_len, sidecar).map_err(|contradiction| {
            OpenError::at(&self.name.dat(&self.dir))(format!(
                "the superblock is damaged: it {contradiction}; the file was not modified: correct \
                 its first eight bytes, or restore it from a backup"
            ))
        })
    }

    /// Whether the index covers the volume file exactly: every row has an offset, and the file's
    /// last record matches its row. Other programs write rows without an offset for needles that
    /// were deleted during a vacuum, and those tell less than the records.
    pub(super) fn ends_with_its_index(&self) -> io::Result<bool> {
        let first = self.superblock.first_needle_offset().as_bytes();
        let extent = self.extent_of_rows(self.width)?;
        let Some(Extent { start, end, last: Some(last) }) = extent else { return Ok(false) };
        if start < first || end != self.dat_len {
            return Ok(false);
        }
        self.has_header_of(&last)
    }

    fn has_header_of(&self, row: &IndexRow) -> io::Result<bool> {
        if self.dat.stub().is_some_and(|stub| stub.is_in_base(row.offset.as_bytes())) {
            return Ok(false);
        }
        let mut header = [0; HEADER_LEN];
        match read_exact_at(&*self.dat, &mut header, row.offset.as_bytes()) {
            Err(error) if is_bad_sector(&error) => return Ok(false),
            read => read?,
        }
        Ok(NeedleHeader::parse(&header).is_ok_and(|header| header.key == row.key))
    }

    /// Whether the index, read with `width`, ends where the data ends. Zeros may follow: a crash
    /// leaves its preallocation behind.
    fn is_plausible(&self, width: OffsetWidth) -> io::Result<bool> {
        let end = self.extent_of_rows(width)?.map(|extent| extent.end);
        let Some(end) = end.filter(|end| *end <= self.dat_len) else { return Ok(false) };
        Ok(end_of_data(&*self.dat, end, self.dat_len)? == end)
    }

    /// The end offset of the last record that the index names. 0 if that record is absent, in which
    /// case the index belongs to another file.
    pub(super) fn indexed_end(&self) -> io::Result<u64> {
        match self.extent_of_rows(self.width)? {
            Some(Extent { end, last: Some(last), .. })
                if end <= self.dat_len && self.has_header_of(&last)? =>
            {
                Ok(end)
            }
            _ => Ok(0),
        }
    }

    /// The range of the volume file that the index covers when read with `width`. `None` if a row
    /// does not parse.
    fn extent_of_rows(&self, width: OffsetWidth) -> io::Result<Option<Extent>> {
        let idx_len = self.idx.len()?;
        let first = self.superblock.first_needle_offset().as_bytes();
        let mut extent = Extent { start: first, end: first, last: None };
        let (rows_end, _) = load_rows(&*self.idx, width, 0..idx_len, |row| {
            extent.start = extent.start.min(row.offset.as_bytes());
            let len = record_len(row.size.body_len(), self.superblock.version);
            let end = row.offset.as_bytes().saturating_add(len);
            if end > extent.end {
                (extent.end, extent.last) = (end, Some(row));
            }
        })?;
        Ok((rows_end == idx_len).then_some(extent))
    }
}

/// Opens an index file. A missing one is created, or replaced by [`NoFile`] in read-only mode.
fn open_index(disk: &dyn Disk, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>> {
    if mode != OpenMode::Read {
        return disk.open(path, OpenMode::WriteOrCreate);
    }
    match disk.open(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Arc::new(NoFile)),
        idx => idx,
    }
}

/// The offset width that a `.vif` file names. `None` if it is missing, invalid or on a bad sector.
pub(in crate::engine) fn width_in_vif(
    disk: &dyn Disk,
    path: &Path,
) -> io::Result<Option<OffsetWidth>> {
    match read_small_file(disk, path) {
        Err(error) if is_bad_sector(&error) => Ok(None),
        text => Ok(text?.and_then(|text| vif::offset_width(&text))),
    }
}

/// The key floor that a backup has recorded for a volume. An unreadable file has none.
pub(super) fn floor_in_vif(dir: &DataDir, name: &VolumeName) -> u64 {
    let text = read_small_file(&**dir.files(), &name.vif(dir.path()));
    text.ok().flatten().and_then(|text| vif::key_floor(&text)).unwrap_or(0)
}

/// The offset width that passes `test`, unless both or neither do.
fn only_width(test: impl Fn(OffsetWidth) -> io::Result<bool>) -> io::Result<Option<OffsetWidth>> {
    Ok(match (test(OffsetWidth::Four)?, test(OffsetWidth::Five)?) {
        (true, false) => Some(OffsetWidth::Four),
        (false, true) => Some(OffsetWidth::Five),
        _ => None,
    })
}

/// The message for the operator if this process may not write the file at `path`.
pub(super) fn write_denial(disk: &dyn Disk, path: &Path) -> Option<String> {
    let error = disk.open(path, OpenMode::Write).err()?;
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "correct its owner or mode",
        _ if DiskFailure::ReadOnly.caused(&error) => {
            "check its read-only file system, mount it for writing"
        }
        _ => return None,
    };
    Some(format!(
        "{} {NOT_WRITABLE}, so it takes no uploads or deletes: {remedy}, and restart the server",
        path.display()
    ))
}

/// The range from an index's lowest offset to the end of its last record.
struct Extent {
    start: u64,
    end: u64,
    last: Option<IndexRow>,
}
