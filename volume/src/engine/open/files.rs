//! Opens a volume's files, without trusting their contents yet.
//!
//! This module determines only how to read them: the superblock's version, and the width of the
//! index's offsets. Their contents are left to [`super::recover`].

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_protocol::replicas::NOT_WRITABLE;
use dulse_shared::disk::parent;

use crate::{
    disk::{
        Disk, NoFile, OpenMode, RealDisk, Stub, VolumeFile, VolumeName, read_exact_at,
        read_small_file, staged_path,
    },
    engine::log::{end_of_data, load_rows},
    format::{
        HEADER_LEN, IndexRow, NeedleHeader, OffsetWidth, SUPERBLOCK_LEN, Superblock, record_len,
        vif,
    },
};

/// Why a volume cannot be opened, and what to do about it. Other volumes are unaffected.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct OpenError {
    path: PathBuf,
    pub reason: String,
}

impl OpenError {
    /// Returns a function that converts any error into an `OpenError` about `path`.
    pub fn at<E: Display>(path: &Path) -> impl FnOnce(E) -> Self {
        let path = path.to_owned();
        move |reason| Self { path, reason: reason.to_string() }
    }
}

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

    /// Opens the files for writing, or for reading if this process may not write one of them.
    pub(super) fn open_to_serve(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        default_width: OffsetWidth,
    ) -> Result<Self, OpenError> {
        let open = |mode| Self::open(disk, dir, name, default_width, mode);
        open(OpenMode::Write).or_else(|error| {
            let paths = [name.dat(dir), name.idx(dir)];
            let denial = paths.iter().find_map(|path| write_denial(&**disk, path)).ok_or(error)?;
            Ok(Self { write_denial: Some(denial), ..open(OpenMode::Read)? })
        })
    }

    /// Wraps a `.dat` and an `.idx` that are already open, such as a backup's. `dat_path` is only
    /// for error messages.
    #[doc(hidden)]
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
        let dat =
            disk.open(&dat_path, mode).and_then(Stub::wrap).map_err(OpenError::at(&dat_path))?;
        let reads = mode == OpenMode::Read;
        let idx = disk.open(&idx_path, if reads { mode } else { OpenMode::WriteOrCreate });
        let idx = match idx {
            Err(error) if reads && error.kind() == io::ErrorKind::NotFound => Arc::new(NoFile),
            idx => idx.map_err(OpenError::at(&idx_path))?,
        };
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
        })
    }

    /// Determines the index's offset width: the one that `.vif` names, or else the only one with
    /// which `.idx` is plausible.
    fn find_width(&self, default: OffsetWidth) -> Result<OffsetWidth, OpenError> {
        let vif_path = self.name.vif(&self.dir);
        let text = read_small_file(&*self.disk, &vif_path).map_err(OpenError::at(&vif_path))?;
        if let Some(width) = text.and_then(|text| vif::offset_width(&text)) {
            return Ok(width);
        }
        let idx_path = self.name.idx(&self.dir);
        if self.idx.is_empty().map_err(OpenError::at(&idx_path))? {
            return Ok(default);
        }
        let four = self.is_plausible(OffsetWidth::Four).map_err(OpenError::at(&idx_path))?;
        let five = self.is_plausible(OffsetWidth::Five).map_err(OpenError::at(&idx_path))?;
        match (four, five) {
            (true, false) => Ok(OffsetWidth::Four),
            (false, true) => Ok(OffsetWidth::Five),
            _ => Err(OpenError::at(&idx_path)(
                "cannot determine whether the index uses 4-byte or 5-byte offsets: restore the \
                 .vif file, or delete the .idx file to rebuild the index",
            )),
        }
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
        read_exact_at(&*self.dat, &mut header, row.offset.as_bytes())?;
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

/// The message for the operator if this process may not write the file at `path`.
pub(super) fn write_denial(disk: &dyn Disk, path: &Path) -> Option<String> {
    let remedy = match disk.open(path, OpenMode::Write).err()?.kind() {
        io::ErrorKind::PermissionDenied => "correct its owner or mode",
        io::ErrorKind::ReadOnlyFilesystem => {
            "check its read-only file system, mount it for writing"
        }
        _ => return None,
    };
    Some(format!(
        "{} {NOT_WRITABLE}, so it takes no uploads or deletes: {remedy}, and restart the server",
        path.display()
    ))
}

fn read_superblock(dat: &dyn VolumeFile, path: &Path) -> Result<Superblock, OpenError> {
    let mut superblock = [0; SUPERBLOCK_LEN];
    read_exact_at(dat, &mut superblock, 0).map_err(OpenError::at(path))?;
    Superblock::parse(&superblock)
        .map_err(|error| format!("{error}; the file was not modified"))
        .map_err(OpenError::at(path))
}

/// The range from an index's lowest offset to the end of its last record.
struct Extent {
    start: u64,
    end: u64,
    last: Option<IndexRow>,
}
