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
    append::{RecordBytes, is_out_of_space},
    queue::{Client, Incoming, Outcome, Queued},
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
    RolledBack,
    /// The same.
    #[error("the write was rolled back because the received data failed an integrity check")]
    Corrupt,
    /// Nobody knows what the file holds.
    #[error(
        "writing to the volume file failed with a disk error, and the data may be partly written"
    )]
    Disk,
}

/// The records that come with an event.
pub(super) enum Payload<'a> {
    Nothing,
    /// By clients.
    Writes(&'a Batch),
    /// By the member that orders the writes.
    Replicated(RecordBytes),
}

impl Volume {
    /// Commits `writes` together with one sync; an answer for each, in their order. What becomes of
    /// them is unknown so soon if the volume has several copies.
    pub fn commit(&self, writes: Vec<Write>) -> Vec<Result<Written, WriteError>> {
        let unknown = |_| Err(WriteError::Unknown(self.id()));
        let receivers = self.begin(writes).into_iter();
        receivers.map(|mut receiver| receiver.try_recv().unwrap_or_else(unknown)).collect()
    }

    /// Takes `writes` together; what becomes of each is told once it is known.
    pub fn begin(&self, writes: Vec<Write>) -> Vec<oneshot::Receiver<Outcome>> {
        let (clients, receivers): (Vec<Client>, Vec<_>) =
            writes.iter().map(|_| Client::new(None)).unzip();
        let at = self.clock().boot();
        let queued = writes.into_iter().zip(clients);
        let queued = queued.map(|(write, client)| Queued { write, client, at }).collect();
        let responses = self.log().commit_batch(self, queued);
        send_all(responses);
        receivers
    }

    /// Takes what other members say.
    pub fn hear(&self, incoming: Vec<Incoming>) {
        let responses = self.log().receive(self, incoming);
        send_all(responses);
    }
}

impl Log {
    /// Takes writes of clients together; who can be answered now, and what.
    pub(super) fn commit_batch(
        &mut self,
        volume: &Volume,
        writes: Vec<Queued>,
    ) -> Vec<(Client, Outcome)> {
        let (writes, clients): (Vec<Write>, Vec<Client>) =
            writes.into_iter().map(|queued| (queued.write, queued.client)).unzip();
        let (batch, mut outcomes) = Batch::validate(volume, self, writes);
        if volume.reads(false) == Reads::Refused {
            refuse_stale_outcomes(volume, &batch, &mut outcomes);
        }
        let failure = self.write(volume, &batch).err();
        let until = self.replica.log().end;
        for (index, response) in clients.into_iter().zip(outcomes).enumerate() {
            match (response, failure) {
                (response, _) if !batch.waits(index) => self.responses.push(response),
                ((client, outcome), None) => self.pending.wait(until, client, outcome),
                ((client, _), Some(failure)) => {
                    self.responses.push((client, Err(failure.into_error(volume))));
                }
            }
        }
        self.sync_and_commit(volume);
        std::mem::take(&mut self.responses)
    }

    fn write(&mut self, volume: &Volume, batch: &Batch) -> Result<(), Failure> {
        if batch.records.is_empty() {
            return Ok(());
        }
        let event = Event::Write { count: batch.records.len() as u64 };
        self.step(event, volume, &Payload::Writes(batch))
    }

    /// Takes what other members say; who can be answered now, and what.
    pub(super) fn receive(
        &mut self,
        volume: &Volume,
        incoming: Vec<Incoming>,
    ) -> Vec<(Client, Outcome)> {
        for Incoming { from, message, records } in incoming {
            let payload = records.map_or(Payload::Nothing, Payload::Replicated);
            let event = Event::Received { from, message };
            if let Err(failure) = self.step(event, volume, &payload) {
                tracing::error!(
                    volume = %volume.id(),
                    "cannot store records replicated from server {from}: {failure}"
                );
                // Whole files are copied with what is damaged in them; then that can be replaced.
                match self.config.state {
                    VolumeState::Repairing { .. } => {
                        volume.shared.outbox.request_transfer(volume.id(), from)
                    }
                    _ => volume.note_stuck(),
                }
            }
        }
        self.sync_and_commit(volume);
        std::mem::take(&mut self.responses)
    }

    /// Steps an event and does what the replica asks for, but for syncs: see [`Log::sync_and_commit`].
    pub(super) fn step(
        &mut self,
        event: Event,
        volume: &Volume,
        payload: &Payload<'_>,
    ) -> Result<(), Failure> {
        let mut actions = Vec::with_capacity(4);
        self.replica.step(event, &mut actions);
        let done = actions.into_iter().try_for_each(|action| match action {
            Action::Refuse => Err(Failure::Refused),
            Action::Fence => self.fence(volume),
            Action::Append(first) => self.append(volume, first, payload),
            Action::Sync => {
                self.is_sync_due = true;
                Ok(())
            }
            Action::Commit(_) => Ok(()),
            Action::Send { to, message } => self.send(volume, to, message),
            Action::Cut(end) => self.truncate(volume, end),
            Action::Copy { from } => {
                volume.shared.outbox.request_transfer(volume.id(), from);
                Ok(())
            }
        });
        // What is committed stays so, whatever became of the actions before that.
        self.publish(volume, self.replica.committed());
        match done {
            Ok(()) | Err(Failure::Refused) => {}
            Err(Failure::Disk) => {
                self.replica.step(Event::DiskFailed, &mut Vec::new());
                self.fail_waiters(volume, LogIndex::default());
            }
            Err(_) => self.replica.step(Event::TakenBack, &mut Vec::new()),
        }
        done
    }

    /// Syncs all that was appended since the last time.
    pub(super) fn sync_and_commit(&mut self, volume: &Volume) {
        if !std::mem::take(&mut self.is_sync_due) {
            return;
        }
        let synced = self.sync(volume).inspect_err(|_| {
            self.replica.step(Event::DiskFailed, &mut Vec::new());
        });
        let settled = synced.and_then(|()| self.step(Event::Synced, volume, &Payload::Nothing));
        if settled.is_err() {
            self.fail_waiters(volume, LogIndex::default());
        }
    }

    /// Tells those who wait for records from `end` on that nobody knows what becomes of them.
    pub(super) fn fail_waiters(&mut self, volume: &Volume, end: LogIndex) {
        let unknown = |client| (client, Err(WriteError::Unknown(volume.id())));
        self.responses.extend(self.pending.take_waiters_after(end).map(unknown));
    }

    fn fence(&mut self, volume: &Volume) -> Result<(), Failure> {
        self.write_sidecar(volume).map_err(|error: io::Error| {
            tracing::error!(
                volume = %volume.id(),
                "cannot write the volume's metadata file: {error}; nothing was stored"
            );
            if is_out_of_space(&error) { Failure::NoRoom } else { Failure::RolledBack }
        })
    }
}

/// What a delete does not find, another copy may have by now.
fn refuse_stale_outcomes(volume: &Volume, batch: &Batch, outcomes: &mut [Outcome]) {
    for (index, outcome) in outcomes.iter_mut().enumerate() {
        let depends_on_state =
            matches!(outcome, Err(WriteError::NotFound | WriteError::CookieMismatch));
        if depends_on_state && !batch.waits(index) {
            *outcome = Err(volume.refusal(Condition::Starting).into());
        }
    }
}

impl Failure {
    fn into_error(self, volume: &Volume) -> WriteError {
        let id: VolumeId = volume.id();
        match self {
            Self::Refused => volume.refusal(Condition::Starting).into(),
            Self::NoRoom => volume.refusal(Condition::NoRoom).into(),
            Self::RolledBack => WriteError::NotStored(id),
            Self::Corrupt => WriteError::Mangled(id),
            Self::Disk => WriteError::Unknown(id),
        }
    }
}
