//! Writes and messages become steps of the replica, and its actions become files and answers.
//!
//! [`crate::replica`] says what is done and in which order; here it is done. A batch whose sync failed
//! is never tried again, because the kernel may have dropped its pages and would report success; the
//! volume then takes no more writes.

use std::io;

use dulse_shared::{
    id::{LogIndex, VolumeId},
    net::reply::send_all,
    wire::{Condition, VolumeState},
};

use tokio::sync::oneshot;

use super::{
    append::{RecordBytes, is_out_of_room},
    queue::{Client, Heard, Outcome, Queued},
    validate::Batch,
    volume_log::Log,
    write::{Write, WriteError, Written},
};
use crate::{
    engine::volume::Volume,
    replica::{Action, Event, Reads},
};

/// How a step came to nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the write was rejected because this replica is not currently the volume's primary")]
    Refused,
    #[error("the write failed because the disk is out of space")]
    NoRoom,
    /// The file is as it was before.
    #[error("the disk write failed and was rolled back")]
    TakenBack,
    /// The same.
    #[error("the write was rolled back because the received data failed an integrity check")]
    Mangled,
    /// Nobody knows what the file holds.
    #[error(
        "writing to the volume file failed with a disk error, and the data may be partly written"
    )]
    Disk,
}

/// The records that come with an event.
pub(super) enum Brought<'a> {
    Nothing,
    /// By clients.
    Writes(&'a Batch),
    /// By the member that orders the writes.
    Copied(RecordBytes),
}

impl Volume {
    /// Commits `writes` together with one sync; an answer for each, in their order. What becomes of
    /// them is unknown so soon if the volume has several copies.
    pub fn commit(&self, writes: Vec<Write>) -> Vec<Result<Written, WriteError>> {
        let unknown = |_| Err(WriteError::Unknown(self.id()));
        let answers = self.begin(writes).into_iter();
        answers.map(|mut told| told.try_recv().unwrap_or_else(unknown)).collect()
    }

    /// Takes `writes` together; what becomes of each is told once it is known.
    pub fn begin(&self, writes: Vec<Write>) -> Vec<oneshot::Receiver<Outcome>> {
        let (clients, answers): (Vec<Client>, Vec<_>) =
            writes.iter().map(|_| Client::new(None)).unzip();
        let at = self.clock().boot();
        let queued = writes.into_iter().zip(clients);
        let queued = queued.map(|(write, client)| Queued { write, client, at }).collect();
        let told = self.log().take(self, queued);
        send_all(told);
        answers
    }

    /// Takes what other members say.
    pub fn hear(&self, heard: Vec<Heard>) {
        let told = self.log().hear(self, heard);
        send_all(told);
    }
}

impl Log {
    /// Takes writes of clients together; who can be answered now, and what.
    pub(super) fn take(&mut self, volume: &Volume, writes: Vec<Queued>) -> Vec<(Client, Outcome)> {
        let (writes, clients): (Vec<Write>, Vec<Client>) =
            writes.into_iter().map(|queued| (queued.write, queued.client)).unzip();
        let (batch, mut outcomes) = Batch::judge(volume, self, writes);
        if volume.reads(false) == Reads::Refused {
            refuse_to_tell(volume, &batch, &mut outcomes);
        }
        let failure = self.write(volume, &batch).err();
        let until = self.replica.log().end;
        for (index, answer) in clients.into_iter().zip(outcomes).enumerate() {
            match (answer, failure) {
                (answer, _) if !batch.waits(index) => self.answers.push(answer),
                ((client, outcome), None) => self.pending.wait(until, client, outcome),
                ((client, _), Some(failure)) => {
                    self.answers.push((client, Err(failure.answer(volume))));
                }
            }
        }
        self.settle(volume);
        std::mem::take(&mut self.answers)
    }

    fn write(&mut self, volume: &Volume, batch: &Batch) -> Result<(), Failure> {
        if batch.records.is_empty() {
            return Ok(());
        }
        let event = Event::Write { count: batch.records.len() as u64 };
        self.step(event, volume, &Brought::Writes(batch))
    }

    /// Takes what other members say; who can be answered now, and what.
    pub(super) fn hear(&mut self, volume: &Volume, heard: Vec<Heard>) -> Vec<(Client, Outcome)> {
        for Heard { from, message, records } in heard {
            let brought = records.map_or(Brought::Nothing, Brought::Copied);
            let event = Event::Received { from, message };
            if let Err(failure) = self.step(event, volume, &brought) {
                tracing::error!(
                    volume = %volume.id(),
                    "cannot store records replicated from server {from}: {failure}"
                );
                // Whole files are copied with what is damaged in them; then that can be replaced.
                match self.config.state {
                    VolumeState::Repairing { .. } => volume.shared.outbox.copy(volume.id(), from),
                    _ => volume.note_stuck(),
                }
            }
        }
        self.settle(volume);
        std::mem::take(&mut self.answers)
    }

    /// Steps an event and does what the replica asks for, but for syncs: see [`Log::settle`].
    pub(super) fn step(
        &mut self,
        event: Event,
        volume: &Volume,
        brought: &Brought<'_>,
    ) -> Result<(), Failure> {
        let mut actions = Vec::with_capacity(4);
        self.replica.step(event, &mut actions);
        let done = actions.into_iter().try_for_each(|action| match action {
            Action::Refuse => Err(Failure::Refused),
            Action::Fence => self.fence(volume),
            Action::Append(first) => self.append(volume, first, brought),
            Action::Sync => {
                self.is_sync_due = true;
                Ok(())
            }
            Action::Commit(_) => Ok(()),
            Action::Send { to, message } => self.send(volume, to, message),
            Action::Cut(end) => self.cut(volume, end),
            Action::Copy { from } => {
                volume.shared.outbox.copy(volume.id(), from);
                Ok(())
            }
        });
        // What is committed stays so, whatever became of the actions before that.
        self.publish(volume, self.replica.committed());
        match done {
            Ok(()) | Err(Failure::Refused) => {}
            Err(Failure::Disk) => {
                self.replica.step(Event::DiskFailed, &mut Vec::new());
                self.disappoint(volume, LogIndex::default());
            }
            Err(_) => self.replica.step(Event::TakenBack, &mut Vec::new()),
        }
        done
    }

    /// Syncs all that was appended since the last time.
    pub(super) fn settle(&mut self, volume: &Volume) {
        if !std::mem::take(&mut self.is_sync_due) {
            return;
        }
        let synced = self.sync(volume).inspect_err(|_| {
            self.replica.step(Event::DiskFailed, &mut Vec::new());
        });
        let settled = synced.and_then(|()| self.step(Event::Synced, volume, &Brought::Nothing));
        if settled.is_err() {
            self.disappoint(volume, LogIndex::default());
        }
    }

    /// Tells those who wait for records from `end` on that nobody knows what becomes of them.
    pub(super) fn disappoint(&mut self, volume: &Volume, end: LogIndex) {
        let unknown = |client| (client, Err(WriteError::Unknown(volume.id())));
        self.answers.extend(self.pending.waiting_behind(end).map(unknown));
    }

    fn fence(&mut self, volume: &Volume) -> Result<(), Failure> {
        self.write_sidecar(volume).map_err(|error: io::Error| {
            tracing::error!(
                volume = %volume.id(),
                "cannot write the volume's metadata file: {error}; nothing was stored"
            );
            if is_out_of_room(&error) { Failure::NoRoom } else { Failure::TakenBack }
        })
    }
}

/// What a delete does not find, another copy may have by now.
fn refuse_to_tell(volume: &Volume, batch: &Batch, outcomes: &mut [Outcome]) {
    for (index, outcome) in outcomes.iter_mut().enumerate() {
        let tells = matches!(outcome, Err(WriteError::NotFound | WriteError::CookieMismatch));
        if tells && !batch.waits(index) {
            *outcome = Err(volume.refusal(Condition::Starting).into());
        }
    }
}

impl Failure {
    fn answer(self, volume: &Volume) -> WriteError {
        let id: VolumeId = volume.id();
        match self {
            Self::Refused => volume.refusal(Condition::Starting).into(),
            Self::NoRoom => volume.refusal(Condition::NoRoom).into(),
            Self::TakenBack => WriteError::NotStored(id),
            Self::Mangled => WriteError::Mangled(id),
            Self::Disk => WriteError::Unknown(id),
        }
    }
}
