//! Reads all shards, and decides which files can be trusted in each stripe.
//!
//! The checksums decide where they confirm enough shards. Elsewhere parity does, so outdated checksums
//! cannot reject intact shards.

use std::ops::Range;

use super::{
    checksums::Checksums,
    import::ImportReport,
    parity::{Block, remove_corrupt},
    shards::{FileSet, Shards},
};
use crate::{disk::read_exact_at, format::append_crc, offline::directory::OfflineError};

#[derive(Clone, Copy, Debug)]
pub(super) struct Stripe {
    /// The files to read, at most one per shard.
    pub(super) files: FileSet,
    /// Whether the files contradict each other, and parity cannot tell which is corrupt.
    pub(super) is_disputed: bool,
}

struct Verifier<'a> {
    shards: &'a Shards,
    /// The bytes of the current stripe, indexed by shard number.
    buffers: Vec<Vec<u8>>,
    /// The first defect of each file.
    defects: Vec<Option<String>>,
    /// Files that are used although their checksum does not match.
    irreplaceable: FileSet,
    /// Whether some stripe has neither matching checksums nor a spare shard.
    has_unchecked: bool,
}

/// Verifies all shards, and returns the files to trust in each stripe. `progress` gets the number
/// of bytes verified per shard.
pub(super) fn verify_shards(
    shards: &Shards,
    checksums: Option<&Checksums>,
    report: &mut ImportReport,
    progress: &mut dyn FnMut(u64),
) -> Result<Vec<Stripe>, OfflineError> {
    let mut verifier = Verifier {
        shards,
        buffers: vec![vec![0; shards.stripe_bytes as usize]; shards.code.total_shards()],
        defects: vec![None; shards.files.len()],
        irreplaceable: FileSet::default(),
        has_unchecked: false,
    };
    let span_bytes = checksums.map_or(shards.stripe_bytes, |checksums| checksums.span_bytes);
    let mut stripes = Vec::new();
    for start in (0..shards.shard_bytes).step_by(span_bytes as usize) {
        let span = start..shards.shard_bytes.min(start.saturating_add(span_bytes));
        let (files, mismatched) =
            checksums.map(|checksums| verifier.by_checksums(checksums, &span)).unwrap_or_default();
        for offset in span.step_by(shards.stripe_bytes as usize) {
            stripes.push(if files.len() >= shards.code.data_shards() {
                Stripe { files, is_disputed: false }
            } else {
                verifier.by_parity(offset, mismatched)?
            });
            progress(offset + shards.stripe_bytes);
        }
    }
    verifier.finish(&stripes, report);
    Ok(stripes)
}

impl Verifier<'_> {
    /// Checks one span of the files against its checksums. Returns one matching file per shard, and
    /// the files that do not match.
    fn by_checksums(&mut self, checksums: &Checksums, span: &Range<u64>) -> (FileSet, FileSet) {
        let mut matching = FileSet::default();
        let mut mismatched = FileSet::default();
        let shards = self.shards;
        let mut last_matching = None;
        for (position, file) in shards.files.iter().enumerate() {
            if last_matching == Some(file.number) {
                continue;
            }
            let mut offsets = span.clone().step_by(shards.stripe_bytes as usize);
            let crc = offsets.try_fold(0, |crc, offset| {
                self.read(position, offset).then(|| append_crc(crc, &self.buffers[file.number]))
            });
            let Some(crc) = crc else { continue };
            if checksums.at(file.number, span.start) == Some(crc) {
                matching.insert(position);
                last_matching = Some(file.number);
            } else {
                mismatched.insert(position);
                self.defects[position].get_or_insert_with(|| {
                    format!(
                        "has a checksum mismatch between offsets {} and {}",
                        span.start, span.end
                    )
                });
            }
        }
        (matching, mismatched)
    }

    fn by_parity(&mut self, offset: u64, mismatched: FileSet) -> Result<Stripe, OfflineError> {
        let shards = self.shards;
        let mut files = self.read_stripe(offset, mismatched);
        if files.len() <= shards.code.data_shards() {
            self.has_unchecked = true;
            for (position, _) in shards.members(files).filter(|(at, _)| mismatched.contains(*at)) {
                self.irreplaceable.insert(position);
            }
            return Ok(Stripe { files, is_disputed: false });
        }
        let block = |number: usize| (number, self.buffers[number].as_slice());
        let mut blocks: Vec<Block<'_>> =
            shards.members(files).map(|(_, file)| block(file.number)).collect();
        let is_consistent = remove_corrupt(shards.code, &mut blocks)
            .map_err(|error| OfflineError(format!("cannot verify parity: {error}")))?;
        for (position, file) in shards.members(files) {
            if blocks.iter().all(|(number, _)| *number != file.number) {
                files.remove(position);
                self.defects[position].get_or_insert_with(|| {
                    format!("has a parity mismatch in the block at offset {offset}")
                });
            }
        }
        Ok(Stripe { files, is_disputed: !is_consistent })
    }

    /// Reads one file per shard into the buffers, preferably not one of `mismatched`.
    fn read_stripe(&mut self, offset: u64, mismatched: FileSet) -> FileSet {
        let shards = self.shards;
        let mut files = FileSet::default();
        let mut positions: Vec<usize> = (0..shards.files.len()).collect();
        positions.sort_by_key(|position| mismatched.contains(*position));
        for position in positions {
            let number = shards.files[position].number;
            let is_read = shards.members(files).any(|(_, file)| file.number == number);
            if !is_read && self.read(position, offset) {
                files.insert(position);
            }
        }
        files
    }

    /// Reads one stripe of a file into its shard's buffer. On failure, records the defect and
    /// returns false.
    fn read(&mut self, position: usize, offset: u64) -> bool {
        let shard = &self.shards.files[position];
        let Err(error) = read_exact_at(&*shard.file, &mut self.buffers[shard.number], offset)
        else {
            return true;
        };
        self.defects[position].get_or_insert_with(|| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => "is truncated".to_owned(),
            _ => format!("is unreadable at offset {offset}: {error}"),
        });
        false
    }

    fn finish(self, stripes: &[Stripe], report: &mut ImportReport) {
        for (file, defect) in self.shards.files.iter().zip(self.defects) {
            let path = file.path.display();
            report.warnings.extend(defect.map(|defect| format!("{path} {defect}")));
        }
        for (_, file) in self.shards.members(self.irreplaceable) {
            report.problems.push(format!(
                "{} is corrupt and no spare shard can repair it: cookies and metadata may be wrong",
                file.path.display()
            ));
        }
        let disputed = stripes.iter().filter(|stripe| stripe.is_disputed).count();
        if disputed > 0 {
            report.warnings.push(format!(
                "too few spare shards to locate the parity mismatches in {disputed} of {} stripes; \
                 the needles' checksums decide there",
                stripes.len()
            ));
        }
        if self.has_unchecked {
            report.warnings.push(
                "without a spare shard or matching shard checksums, the needles' data is verified, \
                 but their cookies and metadata are not"
                    .to_owned(),
            );
        }
    }
}
