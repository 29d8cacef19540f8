//! An in-memory file beneath redb, whose disk loses, tears and fails writes as its seed decides.
//!
//! Unsynced writes are kept apart from synced data. After a power cut, each 512-byte sector has the
//! result of some prefix of its unsynced writes, independently of its neighbours. Writes are thus
//! lost, torn and reordered, but a single sector is atomic, as on real disks. The length is any
//! that the file has had since its last sync.
//!
//! A failed sync guarantees no more than that, but the kernel marks the pages as clean: reads see
//! what the disk may lack, and later syncs succeed. Disks that lie about syncs, and directory
//! entries, are not simulated.

use std::{io, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use redb::{BackendError, StorageBackend};

/// The size of a sector, which a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;

/// A simulated file on a disk that can lose, tear and fail writes. Clones refer to the same file.
#[derive(Clone)]
pub(crate) struct SimulatedFile(Arc<Mutex<State>>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Read,
    Write,
    SetLen,
    Sync,
}

struct State {
    random: SmallRng,
    cache: Vec<u8>,
    /// The durable contents, which are certain to survive a power cut.
    disk: Vec<u8>,
    /// The unsynced changes, which a power cut may keep or lose.
    pending: Vec<Change>,
    /// The number of the current simulated process. Handles opened by earlier processes fail.
    process: u64,
    /// The number of modifying operations left before the power goes off, if a cut is planned.
    charge: Option<u64>,
    is_off: bool,
    /// The kind of operation that is planned to fail, and how many of that kind succeed first.
    fault: Option<(Operation, u64)>,
    written_bytes: usize,
}

enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

/// How many of the unsynced changes survive a power cut. The two extremes together are as likely as
/// a partial result.
#[derive(Clone, Copy)]
enum CrashOutcome {
    Nothing,
    Everything,
    Some,
}

impl SimulatedFile {
    pub(crate) fn new(seed: u64) -> Self {
        let state = State {
            random: SmallRng::seed_from_u64(seed),
            cache: Vec::new(),
            disk: Vec::new(),
            pending: Vec::new(),
            process: 0,
            charge: None,
            is_off: false,
            fault: None,
            written_bytes: 0,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Opens the file in the current simulated process.
    pub(crate) fn open(&self) -> Handle {
        Handle { file: self.clone(), process: self.state().process }
    }

    /// Plans a power cut after `operations` more modifying operations.
    pub(crate) fn cut_after(&self, operations: u64) {
        self.state().charge = Some(operations);
    }

    /// Makes the `nth` future operation of this kind fail, where 0 is the next one.
    pub(crate) fn fail(&self, operation: Operation, nth: u64) {
        self.state().fault = Some((operation, nth));
    }

    /// Cancels any planned power cut and fault.
    pub(crate) fn disarm(&self) {
        let mut state = self.state();
        state.charge = None;
        state.fault = None;
    }

    /// Whether power is off.
    pub(crate) fn is_off(&self) -> bool {
        self.state().is_off
    }

    /// Simulates a power cut and a restart: some unsynced changes are lost, and open handles fail.
    pub(crate) fn power_cut(&self) {
        let mut state = self.state();
        state.settle();
        state.cache = state.disk.clone();
        state.next_process();
    }

    /// Simulates killing the process: open handles fail, but the page cache survives.
    pub(crate) fn kill(&self) {
        self.state().next_process();
    }

    /// Syncs the file and drops the page cache, so that reads return what is on the disk.
    pub(crate) fn forget_cached(&self) {
        let mut state = self.state();
        state.sync();
        state.cache = state.disk.clone();
    }

    pub(crate) fn written_bytes(&self) -> usize {
        self.state().written_bytes
    }
}

impl State {
    fn next_process(&mut self) {
        self.process += 1;
        self.charge = None;
        self.is_off = false;
        self.fault = None;
    }

    /// Counts an operation, and fails it if the power is off or it is the planned fault.
    fn begin(&mut self, operation: Operation) -> io::Result<()> {
        if operation != Operation::Read && self.charge == Some(0) {
            self.is_off = true;
        }
        if self.is_off {
            return Err(io::Error::other("power is off"));
        }
        if operation != Operation::Read {
            self.charge = self.charge.map(|left| left - 1);
        }
        match &mut self.fault {
            Some((planned, left)) if *planned == operation && *left > 0 => *left -= 1,
            Some((planned, _)) if *planned == operation => {
                self.fault = None;
                return Err(io::Error::other("the disk failed"));
            }
            _ => {}
        }
        Ok(())
    }

    fn change(&mut self, change: Change) {
        if let Change::Write { bytes, .. } = &change {
            self.written_bytes += bytes.len();
        }
        change.apply(&mut self.cache);
        self.pending.push(change);
    }

    fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.disk);
        }
    }

    /// Writes a random part of the unsynced changes to the disk, and discards the rest.
    fn settle(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        let mood = CrashOutcome::draw(&mut self.random);
        let mut torn = self.disk.clone();
        for sector in touched_sectors(&pending, self.disk.len()) {
            let mut bytes = sector_of(&self.disk, sector);
            for change in &pending[..mood.some_of(pending.len(), &mut self.random)] {
                change.apply_to_sector(sector, &mut bytes);
            }
            let start = sector * SECTOR_BYTES;
            torn.resize(torn.len().max(start + SECTOR_BYTES), 0);
            torn[start..start + SECTOR_BYTES].copy_from_slice(&bytes);
        }
        let mut len = self.disk.len();
        for change in &pending[..mood.some_of(pending.len(), &mut self.random)] {
            len = change.len_after(len);
        }
        torn.resize(len, 0);
        self.disk = torn;
    }
}

impl Change {
    fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                file.resize(file.len().max(offset + bytes.len()), 0);
                file[*offset..offset + bytes.len()].copy_from_slice(bytes);
            }
            Self::SetLen(len) => file.resize(*len, 0),
        }
    }

    fn len_after(&self, len: usize) -> usize {
        match self {
            Self::Write { offset, bytes } => len.max(offset + bytes.len()),
            Self::SetLen(len) => *len,
        }
    }

    fn apply_to_sector(&self, sector: usize, bytes: &mut [u8; SECTOR_BYTES]) {
        let start = sector * SECTOR_BYTES;
        match self {
            Self::Write { offset, bytes: written } => {
                let from = start.max(*offset);
                let to = (start + SECTOR_BYTES).min(offset + written.len());
                if from < to {
                    let written = &written[from - offset..to - offset];
                    bytes[from - start..to - start].copy_from_slice(written);
                }
            }
            // Bytes beyond the end read as zeros if the file grows again.
            Self::SetLen(len) => {
                bytes[len.saturating_sub(start).min(SECTOR_BYTES)..].fill(0);
            }
        }
    }
}

/// Returns the sectors that `changes` may modify in a file of `len` bytes.
fn touched_sectors(changes: &[Change], len: usize) -> Vec<usize> {
    let mut touched = Vec::new();
    let mut len = len;
    for change in changes {
        let range = match change {
            Change::Write { offset, bytes } => *offset..offset + bytes.len(),
            Change::SetLen(to) => *to..len.max(*to),
        };
        touched.extend(range.start / SECTOR_BYTES..range.end.div_ceil(SECTOR_BYTES));
        len = change.len_after(len);
    }
    touched.sort_unstable();
    touched.dedup();
    touched
}

fn sector_of(file: &[u8], sector: usize) -> [u8; SECTOR_BYTES] {
    let mut bytes = [0; SECTOR_BYTES];
    let held = file.get(sector * SECTOR_BYTES..).unwrap_or_default();
    let held = &held[..held.len().min(SECTOR_BYTES)];
    bytes[..held.len()].copy_from_slice(held);
    bytes
}

impl CrashOutcome {
    fn draw(random: &mut SmallRng) -> Self {
        match random.random_range(0..4) {
            0 => Self::Nothing,
            1 => Self::Everything,
            _ => Self::Some,
        }
    }

    fn some_of(self, all: usize, random: &mut SmallRng) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Everything => all,
            Self::Some => random.random_range(0..=all),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Handle {
    file: SimulatedFile,
    process: u64,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a simulated file, in process {}", self.process)
    }
}

impl Handle {
    /// Locks the file's state, or fails if the process that opened this handle has ended.
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.file.state();
        if state.process == self.process {
            Ok(state)
        } else {
            Err(io::Error::other("the process is dead"))
        }
    }

    /// Applies a change. If the operation fails, part of the change may still be applied.
    fn change(&self, operation: Operation, change: Change) -> io::Result<()> {
        let mut state = self.state()?;
        let was_off = state.is_off;
        let begun = state.begin(operation);
        if begun.is_ok() {
            state.change(change);
        } else if !was_off && state.random.random_bool(0.5) {
            state.change(change.first_part());
        }
        begun
    }
}

impl Change {
    /// Cuts a write to its first half, as a failed write may leave it.
    fn first_part(mut self) -> Self {
        if let Self::Write { bytes, .. } = &mut self {
            bytes.truncate(bytes.len().div_ceil(2));
        }
        self
    }
}

impl StorageBackend for Handle {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.state()?.cache.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let mut state = self.state()?;
        state.begin(Operation::Read)?;
        let offset = usize::try_from(offset).unwrap();
        let held = state.cache.get(offset..offset + out.len());
        out.copy_from_slice(held.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.change(Operation::SetLen, Change::SetLen(usize::try_from(len).unwrap()))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut state = self.state()?;
        let was_off = state.is_off;
        let begun = state.begin(Operation::Sync);
        match &begun {
            Ok(()) => state.sync(),
            // If the power failed during the sync, `power_cut` decides which changes survive.
            Err(_) if state.is_off || was_off => {}
            Err(_) => state.settle(),
        }
        Ok(begun?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let offset = usize::try_from(offset).unwrap();
        Ok(self.change(Operation::Write, Change::Write { offset, bytes: data.to_vec() })?)
    }
}
