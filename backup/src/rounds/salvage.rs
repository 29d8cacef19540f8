//! Prepares a volume's files for an upload: verified, or with whatever is intact in damaged ones.
//! All functions block.
//!
//! A server checks each needle when it is read, so a corrupt one need not be removed here. It also
//! rebuilds an empty index, so a damaged index is left out.

use std::io;

use dulse_shared::{
    id::{Fid, NeedleKey},
    wire::FileDigest,
};
use dulse_volume::{
    disk::read_exact_at,
    engine::{
        check::{Finding, check_files},
        open::Files,
    },
    format::{HEADER_LEN, NeedleHeader, OffsetWidth, Superblock},
};

use super::volume_files::{facts_of, offset_width, open_with};
use crate::directory::{BackupFile, Generation, VolumeEntry};

/// A volume's `.dat`, `.idx` and `.vif` files, with the digests of the bytes that they have.
pub struct UploadFiles {
    pub files: [BackupFile; 3],
    pub digests: [FileDigest; 3],
}

impl UploadFiles {
    /// Reads a volume's files. Fails unless they match the manifest.
    pub fn verified(files: [BackupFile; 3]) -> io::Result<Self> {
        let digests = [files[0].verify()?, files[1].verify()?, files[2].verify()?];
        Ok(Self { files, digests })
    }
}

/// What can be restored of a volume whose files may be damaged.
pub struct Salvaged {
    pub upload: UploadFiles,
    pub superblock: Superblock,
    /// A message for each damaged file, and for each needle that is lost.
    pub losses: Vec<String>,
}

/// What is left of one file.
struct Remainder {
    file: BackupFile,
    digest: FileDigest,
    is_intact: bool,
}

impl Salvaged {
    /// Reads a volume's files. Fails if its `.dat` file is missing or unreadable, or has no valid
    /// superblock.
    pub fn read(generation: &Generation, volume: &VolumeEntry) -> io::Result<Self> {
        let read = |file: io::Result<BackupFile>, number: usize| {
            let file = file?;
            let digest = file.verify()?;
            let expected = volume.files[number];
            let is_intact = digest.bytes == expected.bytes
                && expected.crc32c.is_none_or(|crc32c| crc32c == digest.crc32c);
            io::Result::Ok(Remainder { file, digest, is_intact })
        };
        let [dat, idx, vif] = generation.remaining_files(volume);
        let dat = read(dat, 0)?;
        let vif = intact(read(vif, 2))?;
        // Only the `.vif` file says how the index is read.
        let idx = intact(read(idx, 1))?.filter(|_| vif.is_some());
        let width = vif.as_ref().map_or(Ok(OffsetWidth::default()), |it| offset_width(&it.file))?;
        let or_empty = |found: Option<&Remainder>| match found {
            Some(found) => (found.file.clone(), found.digest),
            None => (dat.file.emptied(), FileDigest::default()),
        };
        let opened = open_with(volume, dat.file.clone(), or_empty(idx.as_ref()).0, width)?;
        let mut losses = Vec::new();
        if idx.is_none() {
            losses.push("its index is damaged, and is rebuilt from its records".to_owned());
        }
        if !dat.is_intact {
            losses.push(format!("{} is damaged", dat.file.path().display()));
            losses.extend(lost_needles(volume, &opened)?);
        }
        // The index of a truncated file names records that are gone.
        let is_whole = dat.digest.bytes == volume.files[0].bytes;
        let (idx, idx_digest) = or_empty(idx.as_ref().filter(|_| is_whole));
        let (vif, vif_digest) = or_empty(vif.as_ref());
        let upload = UploadFiles {
            files: [dat.file, idx, vif],
            digests: [dat.digest, idx_digest, vif_digest],
        };
        Ok(Self { upload, superblock: opened.superblock, losses })
    }
}

/// Returns a file if it is intact. A file that this user may not read is an error, because it is
/// not known to be damaged.
fn intact(read: io::Result<Remainder>) -> io::Result<Option<Remainder>> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        read => Ok(read.ok().filter(|found| found.is_intact)),
    }
}

/// Scans a damaged volume, and returns a message for each needle that is lost.
fn lost_needles(volume: &VolumeEntry, files: &Files) -> io::Result<Vec<String>> {
    let findings = check_files(&files.subject(facts_of(volume)), &mut |_| {})?.findings;
    let has_lost_its_end = findings.as_slice().iter().any(|it| matches!(it, Finding::Lost { .. }));
    let describe = |finding: &Finding| match finding {
        Finding::Record { key, offset, reason } => Some(match fid_at(files, *key, *offset) {
            Some(fid) => format!("the file {fid} is lost: {reason}"),
            None => finding.to_string(),
        }),
        Finding::Lost { offset } => {
            Some(format!("the writes and deletes from offset {offset} onward are lost"))
        }
        Finding::Index { key } if has_lost_its_end => {
            Some(format!("the last change of needle {key} is lost"))
        }
        _ => None,
    };
    let mut losses: Vec<String> = findings.as_slice().iter().filter_map(describe).collect();
    if findings.more() > 0 {
        losses.push(format!("up to {} more needles are lost", findings.more()));
    }
    Ok(losses)
}

/// The fid of the corrupt record at `offset`. `None` if its header is damaged too.
fn fid_at(files: &Files, key: NeedleKey, offset: u64) -> Option<Fid> {
    let mut header = [0; HEADER_LEN];
    read_exact_at(&*files.dat, &mut header, offset).ok()?;
    let header = NeedleHeader::parse(&header).ok().filter(|header| header.key == key)?;
    Some(Fid { volume: files.name.id, key, cookie: header.cookie })
}
