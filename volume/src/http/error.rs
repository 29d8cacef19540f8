//! Converts the errors of the lower layers into error codes.
//!
//! Each error is matched without a wildcard, so a new one must be given its code here.
//! `dulse_shared` maps codes to statuses and JSON.

use dulse_shared::{
    id::{Fid, VolumeId},
    wire::{Code, Condition, Problem},
};

use crate::{
    engine::{
        log::WriteError,
        marks::stale_in,
        volume::{Refusal, Volume},
    },
    erasure::UNAVAILABLE,
    io::reader::ReadError,
    store::Store,
};

/// The error for a volume that is not served here, because it is not on this server or its files
/// cannot be used.
pub(super) fn volume_not_here(store: &Store, id: VolumeId) -> Problem {
    if let Some(reason) = store.unserved_reason(id) {
        let message = format!("volume {id} cannot be opened on this server: {reason}");
        return Problem::new(Code::VolumeUnavailable, message);
    }
    let message = format!(
        "volume {id} is not on this server: look it up at a master with GET \
         /dir/lookup?volumeId={id}"
    );
    Problem::new(Code::VolumeNotFound, message)
}

/// Fails if this server's replica lacks acknowledged writes.
pub(super) fn require_current(volume: &Volume) -> Result<(), Problem> {
    if stale_in(volume).is_none() {
        return Ok(());
    }
    let message = format!(
        "this server's replica of volume {} lacks acknowledged writes: look the volume up at a master, \
         or see `dulse status`",
        volume.id()
    );
    Err(Problem::new(Code::VolumeUnavailable, message))
}

/// Converts a failed read into an API error.
pub(super) fn read_problem(fid: Fid, error: &ReadError) -> Problem {
    match error {
        ReadError::NotFound => Problem::new(
            Code::NotFound,
            format!("needle {fid} not found: it was deleted, has expired or never existed"),
        ),
        ReadError::NoLease(_) | ReadError::Undecided(_) => {
            Problem::new(Code::NotReady, format!("reading needle {fid} failed: {error}"))
        }
        ReadError::Corrupt { .. } => Problem::new(
            Code::Corrupt,
            format!(
                "{error}; this file is corrupt on the disk: unless `dulse status` names another \
                 copy, restore it from a backup, upload it again under its fid or S3 key, or delete it"
            ),
        ),
        ReadError::Io { source, .. } if source.kind() == UNAVAILABLE => Problem::new(
            Code::VolumeUnavailable,
            format!("{error}; restart the servers that `dulse status` lists as unreachable"),
        ),
        ReadError::Io { .. } => Problem::new(Code::Internal, format!("{error}; check the disk")),
    }
}

/// Converts an upload that failed, or whose outcome is unknown, into an API error.
pub(super) fn upload_problem(fid: Fid, error: &WriteError) -> Problem {
    use Condition::{Expired, Full, NoRoom, OldFormat, Sealed};
    let mut problem = write_problem(fid, error);
    if let WriteError::Refused(Refusal {
        condition: Expired | Full | NoRoom | OldFormat | Sealed,
        ..
    })
    | WriteError::Overloaded(_)
    | WriteError::Unknown(_) = error
    {
        problem.message += "; for a new file, request a new fid from the master";
    }
    problem
}

/// Converts a write or delete that failed, or whose outcome is unknown, into an API error.
pub(super) fn write_problem(fid: Fid, error: &WriteError) -> Problem {
    let code = match error {
        WriteError::NotFound => Code::NotFound,
        WriteError::CookieMismatch => Code::CookieMismatch,
        WriteError::Exists => Code::Conflict,
        WriteError::Refused(Refusal { condition, .. }) => match condition {
            Condition::Full | Condition::NoRoom => Code::VolumeFull,
            Condition::Starting => Code::NotReady,
            _ => Code::VolumeReadOnly,
        },
        WriteError::Invalid(_) | WriteError::NoOffsets(_) => Code::BadRequest,
        WriteError::Unreadable(_) => Code::Corrupt,
        WriteError::Mangled(_) => Code::Internal,
        WriteError::NotStored(_) => Code::VolumeUnavailable,
        WriteError::Overloaded(_) => Code::Overloaded,
        WriteError::Unknown(_) => Code::WriteUnknown,
    };
    let is_sealed =
        matches!(error, WriteError::Refused(Refusal { condition: Condition::Sealed, .. }));
    let advice = if is_sealed { ": try again later, and see `dulse status`" } else { "" };
    Problem::new(code, format!("error writing or deleting needle {fid}: {error}{advice}"))
}
