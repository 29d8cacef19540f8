//! Drives the replication state machine: turns writes and messages into its events, and executes
//! its actions.
//!
//! [`crate::replica`] decides what happens, and the order is always fence, append, sync, index,
//! publish, acknowledge. Responses collect in `Log::responses`, and are sent after the log's lock
//! is released.
//!
//! A failed sync is never retried: the kernel may have dropped the dirty pages, and would then
//! report success. The volume rejects writes until the server restarts.

use std::io;

use dulse_shared::{
    disk::DiskFailure,
    id::{LogIndex, ServerId, VolumeId},
    net::reply::send_all,
    wire::{Condition, VolumeState},
};
use tokio::sync::oneshot;

use super::{
    append::RecordBytes,
    last_sector::pass_bad_last_sector,
    queue::{Client, Incoming, Outcome, QueuedWrite},
    validate::Batch,
    volume_log::Log,
    write::{Write, WriteError, Written},
};
use crate::{
    engine::{displaced::is_displaced, volume::Volume},
    replica::{Action, Event, Message, MessageBody, Reads},
};

/// Why an action of the state machine failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum ActionFailure {
    #[error("the write was rejected because this replica is not currently the volume's primary")]
    Refused,
    #[error("the write failed because the disk is out of space")]
    NoRoom,
    /// Like `NoRoom`, but the rollback is still due. A crash before it may keep the records.
    #[error(
        "the write failed because the disk is out of space, and the data may be partly written"
    )]
    NoRoomToRollBack,
    /// The write failed and was rolled back, so the file is unchanged.
    #[error("the disk write failed and was rolled back")]
    RolledBack,
    /// The received records did not verify. The file is unchanged.
    #[error("the write was rolled back because the received data failed an integrity check")]
    Corrupt,
    /// A disk error has left the file's contents unknown.
    #[error(
        "writing to the volume file failed with a disk error, and the data may be partly written"
    )]
    Disk,
}

/// The records that accompany an event of the replication state machine.
pub(super) enum Payload<'a> {
    Nothing,
    /// A validated batch of client writes.
    Writes(&'a Batch),
    /// Encoded records from the primary.
    Replicated(RecordBytes),
}

impl Volume {
    /// Commits `writes` as one batch on the calling thread, and returns their outcomes in order. It
    /// does not wait for other members, so on a replicated volume the outcomes are unknown.
    pub fn commit(&self, writes: Vec<Write>) -> Vec<Result<Written, WriteError>> {
        let unknown = |_| Err(WriteError::Unknown(self.id()));
        let receivers = self.begin(writes).into_iter();
        receivers.map(|mut receiver| receiver.try_recv().unwrap_or_else(unknown)).collect()
    }

    /// Appends and syncs `writes` as one batch on the calling thread. Each receiver gets its
    /// outcome once that is known.
    pub fn begin(&self, writes: Vec<Write>) -> Vec<oneshot::Receiver<Outcome>> {
        let (clients, receivers): (Vec<Client>, Vec<_>) =
            writes.iter().map(|_| Client::new(None)).unzip();
        let at = self.clock().boot();
        let queued = writes.into_iter().zip(clients);
        let queued = queued
            .map(|(write, client)| QueuedWrite { write, condition: None, client, at })
            .collect();
        let responses = self.log().commit_batch(self, queued);
        send_all(responses);
        receivers
    }

    /// Processes replication messages from other members on the calling thread.
    pub fn hear(&self, incoming: Vec<Incoming>) {
        let responses = self.log().receive(self, incoming);
        send_all(responses);
    }
}

impl Log {
    /// Validates, appends and syncs a batch. Returns the responses that are ready; the other
    /// clients wait in `pending` until all members have the batch.
    pub(super) fn commit_batch(
        &mut self,
        volume: &Volume,
        writes: Vec<QueuedWrite>,
    ) -> Vec<(Client, Outcome)> {
        let (writes, clients): (Vec<_>, Vec<Client>) =
            writes.into_iter().map(|it| ((it.write, it.condition), it.client)).unzip();
        self.probe_files_if_due(volume);
        let is_new =
            |write: &Write| matches!(write, Write::Put(it) if volume.locate(it.key).is_none());
        pass_bad_last_sector(self, volume, || !writes.iter().all(|(write, _)| is_new(write)));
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

    fn write(&mut self, volume: &Volume, batch: &Batch) -> Result<(), ActionFailure> {
        if batch.records.is_empty() {
            return Ok(());
        }
        let event = Event::Write { count: batch.records.len() as u64 };
        self.step(event, volume, &Payload::Writes(batch))
    }

    /// Processes replication messages, with one sync for all. Returns the responses that are ready.
    pub(super) fn receive(
        &mut self,
        volume: &Volume,
        incoming: Vec<Incoming>,
    ) -> Vec<(Client, Outcome)> {
        self.probe_files_if_due(volume);
        for Incoming { from, message, records } in incoming {
            if is_displaced(volume) && needs_files(&message) {
                // Drop the message. As for any lost message, the masters begin a new epoch.
                volume.note_stuck();
                continue;
            }
            if volume.obstacle.condition() == Some(Condition::Damaged) && needs_files(&message) {
                self.replace_damaged_files(volume, from, &message);
                continue;
            }
            if records.is_some() {
                pass_bad_last_sector(self, volume, || true);
            }
            let payload = records.map_or(Payload::Nothing, Payload::Replicated);
            let event = Event::Received { from, message };
            if let Err(failure) = self.step(event, volume, &payload) {
                tracing::error!(
                    volume = %volume.id(),
                    "cannot store records replicated from server {from}: {failure}"
                );
                // A replica under repair falls back to a file transfer, which copies corrupt
                // records too. Those can be repaired afterwards.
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

    /// Handles a message for a replica whose file has lost records. Its log cannot be continued, so
    /// its repair is a file transfer.
    fn replace_damaged_files(&self, volume: &Volume, from: ServerId, message: &Message) {
        let is_target = self.config.state == VolumeState::Repairing { target: volume.me.server };
        let begins_repair = matches!(message.word, MessageBody::Parted { .. });
        if is_target && begins_repair && message.epoch == self.config.epoch {
            volume.shared.outbox.request_transfer(volume.id(), from);
        }
    }

    /// Feeds an event to the state machine, and executes its actions up to the first failure. A
    /// sync is only noted, so that several steps share it: see [`Log::sync_and_commit`].
    pub(super) fn step(
        &mut self,
        event: Event,
        volume: &Volume,
        payload: &Payload<'_>,
    ) -> Result<(), ActionFailure> {
        let mut actions = Vec::with_capacity(4);
        self.replica.step(event, &mut actions);
        let mut has_committed = false;
        let done = actions.into_iter().try_for_each(|action| match action {
            Action::Refuse => Err(ActionFailure::Refused),
            // A commit cannot be taken back. The next checkpoint records it instead.
            Action::Fence if has_committed => self.fence(volume).or(Ok(())),
            Action::Fence => self.fence(volume),
            Action::Append(first) => self.append(volume, first, payload),
            Action::Sync => {
                self.is_sync_due = true;
                Ok(())
            }
            // A later action tells the other members, which then serve these records.
            Action::Commit(end) => {
                has_committed = true;
                self.publish(volume, end);
                Ok(())
            }
            Action::Send { to, message } => {
                self.send(volume, to, message, payload);
                Ok(())
            }
            Action::Cut(end) => self.truncate(volume, end),
            Action::Copy { from } => {
                volume.shared.outbox.request_transfer(volume.id(), from);
                Ok(())
            }
        });
        // Committed records are published even if an earlier action failed.
        self.publish(volume, self.replica.committed());
        match done {
            Ok(()) | Err(ActionFailure::Refused) => {}
            Err(ActionFailure::Disk) => {
                self.replica.step(Event::DiskFailed, &mut Vec::new());
                self.fail_waiters(volume, LogIndex::default());
            }
            Err(_) => self.replica.step(Event::TakenBack, &mut Vec::new()),
        }
        done
    }

    /// Performs the sync that earlier steps asked for, and tells the state machine, which then
    /// commits or acknowledges to the primary.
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

    /// Gives an unknown outcome to every client that waits for a record at or after `end`.
    pub(super) fn fail_waiters(&mut self, volume: &Volume, end: LogIndex) {
        let unknown = |client| (client, Err(WriteError::Unknown(volume.id())));
        self.responses.extend(self.pending.take_waiters_after(end).map(unknown));
    }

    /// Makes the accepted configuration and the epoch history durable.
    fn fence(&mut self, volume: &Volume) -> Result<(), ActionFailure> {
        self.write_sidecar(volume).map_err(|error: io::Error| {
            tracing::error!(
                volume = %volume.id(),
                "cannot write the volume's metadata file: {error}; nothing was stored"
            );
            if DiskFailure::Full.caused(&error) {
                ActionFailure::NoRoom
            } else {
                ActionFailure::RolledBack
            }
        })
    }
}

/// Whether handling `message` needs the volume's files. Acknowledgements and empty batches only
/// move the commit index.
fn needs_files(message: &Message) -> bool {
    match &message.word {
        MessageBody::Batch { run, .. } => run.count > 0,
        MessageBody::Stored { .. } => false,
        MessageBody::Follow { .. } | MessageBody::Parted { .. } => true,
    }
}

/// Replaces the outcomes that describe a needle by a refusal. A replica that may not serve
/// reads must not report them, because another replica may have a newer version by now.
fn refuse_stale_outcomes(volume: &Volume, batch: &Batch, outcomes: &mut [Outcome]) {
    for (index, outcome) in outcomes.iter_mut().enumerate() {
        let depends_on_state = matches!(
            outcome,
            Err(WriteError::NotFound | WriteError::CookieMismatch | WriteError::Exists)
        );
        if depends_on_state && !batch.waits(index) {
            *outcome = Err(volume.refusal(Condition::Starting).into());
        }
    }
}

impl ActionFailure {
    fn into_error(self, volume: &Volume) -> WriteError {
        let id: VolumeId = volume.id();
        match self {
            Self::Refused => volume.refusal(Condition::Starting).into(),
            Self::NoRoom => volume.refusal(Condition::NoRoom).into(),
            Self::RolledBack => WriteError::NotStored(id),
            Self::Corrupt => WriteError::Mangled(id),
            Self::Disk | Self::NoRoomToRollBack => WriteError::Unknown(id),
        }
    }
}
