//! The calls on a volume server's cluster port that find deleted files, and write them again.
//!
//! A *version* is one record of a needle. Its stamp identifies it on every replica. It *ends* when it is
//! deleted or overwritten, and stays in its volume until a vacuum moves it to a *saved file* in the trash.
//! A *lapse* is the loss of ended versions before `--keep-deleted` is over.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use super::listing::ListedNeedle;
use crate::id::{Fid, Ts, VolumeId};

/// The default of the masters' `--keep-deleted`.
pub const DEFAULT_KEEP_DELETED: Duration = Duration::from_secs(3 * 24 * 3600);

/// A search of a server's members and saved files. The response has one [`SearchLine`] of JSON on each
/// line, and is complete only if the last one is [`SearchLine::End`]. With `?large=true`, a server may
/// omit the ended versions that are neither manifests nor marked chunks.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Search {
    /// The versions that ended at this time or later.
    Since(Ts),
    /// All versions of these fids, including the live ones.
    Fids(Vec<Fid>),
}

impl Search {
    /// The maximum number of fids in one request.
    pub const MAX_FIDS: usize = 40_000;
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SearchLine {
    Ended {
        version: Version,
        ended: Ts,
        place: RecordPlace,
        /// Whether an overwrite is known to have ended it.
        #[serde(default)]
        is_overwritten: bool,
    },
    Live(Version),
    /// This server is a member of the volume, and has searched its replica on the disk `device`.
    /// `problem` says why it may have missed versions.
    Member {
        volume: VolumeId,
        device: u64,
        problem: Option<String>,
        /// The stamp of the replica's last record.
        #[serde(default)]
        newest_stamp: Ts,
    },
    /// A replica or a saved file with this period was searched without an error.
    Searched {
        volume: VolumeId,
        period: Period,
    },
    /// Versions of the volume that ended up to this time may be lost.
    #[serde(rename = "gap")]
    Lapse {
        volume: VolumeId,
        until: Ts,
    },
    /// The `--keep-deleted` that this server applies, in seconds.
    #[serde(rename = "period")]
    KeepDeleted(u64),
    /// A part of the trash was not searched, for this reason. The search goes on.
    Unread(String),
    /// The search has stopped, for this reason.
    Failed(String),
    End,
}

/// The times for which a file has every version that ended in them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Period {
    /// The last stamp before the period.
    pub after: Ts,
    /// The last stamp in it.
    pub until: Ts,
}

impl Period {
    /// The end of a replica's period.
    pub const PRESENT: Ts = Ts(u64::MAX);
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Version {
    pub needle: ListedNeedle,
    /// The CRC-32C of the uploaded data.
    pub checksum: u32,
    /// The length of the record's body.
    pub body_bytes: u32,
}

/// Where a server has an ended version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordPlace {
    /// The time in the name of the saved file. `None` for the server's replica.
    pub saved_at: Option<Ts>,
    pub offset: u64,
}

/// Has the server that holds an ended version upload it again. It fails with `conflict` if the needle is
/// not as `replaces` says, and with `not_found` if the version is no longer at its place.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Undelete {
    pub fid: Fid,
    pub stamp: Ts,
    pub body_bytes: u32,
    pub place: RecordPlace,
    /// The stamp of the live version, if there is one.
    pub replaces: Option<Ts>,
    /// The last time at which the fid held other data, if it did after this version. A client may have
    /// that data, so the file then needs a later `Last-Modified`.
    pub superseded_until: Option<Ts>,
}

/// One file system of a server.
#[derive(Debug, Serialize, Deserialize)]
pub struct DiskSpace {
    pub device: u64,
    /// The free space, plus the trash.
    pub available_bytes: u64,
    pub reserve_bytes: u64,
    /// The bytes that can be written without a purge, and without using the reserve.
    #[serde(default)]
    pub spare_bytes: u64,
    /// The time and the size of each saved file. They are purged last, and oldest first.
    pub saved_files: Vec<(Ts, u64)>,
}

/// Has a drained server copy its saved files to servers that stay. The request begins that work, or
/// asks whether it has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopySavedFiles {
    /// The cluster addresses of the servers that stay.
    pub servers: Vec<String>,
    /// For each volume, the positions in `servers` of its members, which are preferred.
    pub members: BTreeMap<VolumeId, Vec<usize>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SavedFilesCopied {
    InProgress,
    /// `left_behind` has the volumes with a saved file that no server could take.
    Done {
        left_behind: Vec<VolumeId>,
    },
}

/// Has a member of the volume record that versions which ended up to this time may be lost.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RecordLapse {
    pub volume: VolumeId,
    pub until: Ts,
}
