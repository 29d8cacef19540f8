//! Opens a volume's files for a check or an export, even if a server would refuse them.
//!
//! The superblock and the `.vif` file only say how the other bytes are read. If they are damaged,
//! that is inferred from the sidecar, the records and the index. Nothing is written.

use std::{io, path::Path, sync::Arc};

use dulse_shared::id::{ReplicaPlacement, Ttl};

use crate::{
    disk::{Disk, NoFile, OpenMode, Stub, VolumeFile, VolumeName, is_bad_sector, read_exact_at},
    engine::{
        log::{
            sidecar::{FileFacts, Sidecar},
            surviving_rows,
        },
        open::{Files, OpenError, Subject},
        records::Scanner,
    },
    format::{CURRENT_VERSION, OffsetWidth, SUPERBLOCK_LEN, Superblock, Version, record_len},
};

/// The offset of the first record in a volume file that dulse has created.
const FIRST_OFFSET: u64 = SUPERBLOCK_LEN as u64;
/// The number of valid records that are tried to confirm a version. In the right version, only a
/// record directly before damage fails to.
const MAX_VERSION_TRIES: usize = 100;

/// The open files of a volume, and how they are read.
pub(super) struct VolumeFiles {
    pub(super) dat: Arc<dyn VolumeFile>,
    idx: Arc<dyn VolumeFile>,
    dat_len: u64,
    superblock: Superblock,
    width: OffsetWidth,
    facts: Option<FileFacts>,
    /// Why the files could not be read as they describe themselves.
    pub(super) damage: Option<OpenError>,
}

impl VolumeFiles {
    pub(super) fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        name: &VolumeName,
        sidecar: Option<&Sidecar>,
    ) -> Result<Self, OpenError> {
        let opened = Files::open(disk, dir, name, OffsetWidth::default(), OpenMode::Read);
        let checked = opened.and_then(|files| {
            let facts = sidecar.map(|sidecar| files.check_superblock(sidecar)).transpose()?;
            let Files { dat, idx, dat_len, superblock, width, .. } = files;
            Ok(Self { dat, idx, dat_len, superblock, width, facts, damage: None })
        });
        checked.or_else(|damage| match Self::infer(&**disk, dir, name, sidecar) {
            Ok(Some(files)) => Ok(Self { damage: Some(damage), ..files }),
            Ok(None) | Err(_) => Err(damage),
        })
    }

    /// Opens the files without trusting their descriptions. `None` if nothing shows how to read
    /// the records.
    fn infer(
        disk: &dyn Disk,
        dir: &Path,
        name: &VolumeName,
        sidecar: Option<&Sidecar>,
    ) -> io::Result<Option<Self>> {
        let stored = disk.open(&name.dat(dir), OpenMode::Read)?;
        let dat = match Stub::wrap(stored.clone()) {
            Err(error) if is_bad_sector(&error) => stored,
            Err(_) if sidecar.is_some_and(|sidecar| !sidecar.config.has_stubs()) => stored,
            wrapped => wrapped?,
        };
        if dat.stub().is_some_and(|stub| stub.descriptor().volume != name.id) {
            return Ok(None);
        }
        let idx = match disk.open(&name.idx(dir), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Arc::new(NoFile),
            idx => idx?,
        };
        let dat_len = dat.len()?;
        let stated = stated_superblock(&*dat)?;
        let (superblock, facts) = match stated {
            Some(stated) if dat.stub().is_some() => {
                (stated, sidecar.and_then(|sidecar| sidecar.facts_of(stated.compaction_revision)))
            }
            _ => {
                let facts = sidecar.and_then(|sidecar| facts_despite(sidecar, stated));
                let Some(version) = infer_version(&*dat, dat_len, sidecar)? else {
                    return Ok(None);
                };
                let first = facts.map_or(u64::MAX, |facts| facts.own_from);
                let fits = |stated: &Superblock| {
                    stated.version == version && stated.first_needle_offset().as_bytes() <= first
                };
                (stated.filter(fits).unwrap_or_else(|| plain_superblock(version)), facts)
            }
        };
        let width = infer_width(&*idx, superblock.version)?;
        Ok(Some(Self { dat, idx, dat_len, superblock, width, facts, damage: None }))
    }

    pub(super) fn subject(&self) -> Subject<'_> {
        let Self { dat_len, superblock, width, facts, .. } = *self;
        Subject { dat: &*self.dat, dat_len, idx: &*self.idx, superblock, width, facts }
    }
}

fn stated_superblock(dat: &dyn VolumeFile) -> io::Result<Option<Superblock>> {
    let mut bytes = [0; SUPERBLOCK_LEN];
    match read_exact_at(dat, &mut bytes, 0) {
        Err(error) if is_bad_sector(&error) => Ok(None),
        read => read.map(|()| Superblock::parse(&bytes).ok()),
    }
}

fn plain_superblock(version: Version) -> Superblock {
    let placement = ReplicaPlacement::default();
    Superblock { version, placement, ttl: Ttl::NONE, compaction_revision: 0, extra_len: 0 }
}

/// The sidecar's entry for the volume file. `None` if the file may be from another compaction
/// than the entry.
fn facts_despite(sidecar: &Sidecar, stated: Option<Superblock>) -> Option<FileFacts> {
    match stated {
        Some(stated) => sidecar.facts_of(stated.compaction_revision),
        None => sidecar.next.is_none().then_some(sidecar.file),
    }
}

/// The version of a file's records. `None` if it has none with data, as in a stub.
fn infer_version(
    dat: &dyn VolumeFile,
    dat_len: u64,
    sidecar: Option<&Sidecar>,
) -> io::Result<Option<Version>> {
    if sidecar.is_some_and(|it| it.file.own_from == FIRST_OFFSET && it.config.coding.is_none()) {
        return Ok(Some(CURRENT_VERSION));
    }
    for version in [Version::V3, Version::V2, Version::V1] {
        let mut scanner = Scanner::new(dat, version, u64::MAX, FIRST_OFFSET, dat_len);
        let mut next = FIRST_OFFSET;
        for _ in 0..MAX_VERSION_TRIES {
            let Some(record) = scanner.search_from(next)? else { break };
            // A record also verifies in another version, but then has the wrong length.
            let end = record.offset + record.len;
            if end == dat_len || scanner.record_at(end)?.is_ok_and(|next| next.size > 0) {
                return Ok(Some(version));
            }
            next = record.offset + FIRST_OFFSET;
        }
    }
    Ok(None)
}

/// The offset width with which most rows of an index begin where their predecessor ends.
fn infer_width(idx: &dyn VolumeFile, version: Version) -> io::Result<OffsetWidth> {
    let adjoining_rows = |width| {
        let mut count = 0_u64;
        let mut end = FIRST_OFFSET;
        surviving_rows(idx, width, 0..idx.len()?, |row| {
            count += u64::from(row.offset.as_bytes() == end);
            end = row.offset.as_bytes() + record_len(row.size.body_len(), version);
        })?;
        io::Result::Ok(count)
    };
    let is_large = adjoining_rows(OffsetWidth::Five)? > adjoining_rows(OffsetWidth::Four)?;
    Ok(if is_large { OffsetWidth::Five } else { OffsetWidth::Four })
}
