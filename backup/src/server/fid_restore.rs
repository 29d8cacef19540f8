//! Writes one file of a generation into a running cluster, under its own fid and those of its chunks.
//!
//! Every needle is verified and compared with the cluster's before any is written. A manifest is written last, so that its file
//! is never visible without its chunks.

use std::{collections::HashSet, fmt::Display, future::ready, sync::Arc};

use axum::{
    http::{HeaderValue, Method, header},
    response::Response,
};
use dulse_s3::HttpTransport;
use dulse_shared::{
    id::{Fid, Ttl},
    shell::ShellCommand,
    wire::{Code, Problem, needle_restore::RestoreMode},
};
use dulse_volume::{
    http::{
        archive::DAMAGE_ADVICE,
        reupload::{NeedleRequest, upload_of},
    },
    io::reader::Found,
};
use futures_util::TryStreamExt;

use super::{cluster_access::ClusterAccess, volumes::BackupFiles};
use crate::directory::Generation;

const UNDER_A_NEW_FID: &str = "download the file from `dulse backup serve`, and store it \
                               under a new fid with `dulse put`";

/// The result of a restore that succeeded.
pub enum Restored {
    /// Nothing was written, because the cluster already has the backup's content.
    Unchanged,
    /// The file was written. Its TTL, if it has one, starts again now.
    Written { has_replaced: bool },
}

/// Why a file was not restored.
#[derive(Debug)]
pub enum NotRestored {
    /// The cluster has other content under this fid, of the file or of a chunk.
    Differs(Fid),
    /// The cluster's needle is corrupt, so it cannot be compared with the backup's.
    Corrupt(Fid),
    /// The message says what has failed, and what to do instead.
    Failed(String),
}

pub struct FidRestore {
    pub files: BackupFiles,
    cluster: ClusterAccess,
    /// Whether to overwrite a needle whose content differs from the backup's.
    may_overwrite: bool,
    /// Whether to decide as usual, but write nothing.
    pub is_dry_run: bool,
}

/// What the cluster has under a fid, compared with the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClusterContent {
    Absent,
    Same,
    Different,
    Corrupt,
}

struct ComparedNeedle {
    fid: Fid,
    current: ClusterContent,
    ttl: Ttl,
}

/// Why a needle was not restored.
struct Failure {
    cause: NotRestored,
    /// Whether the file may exist after all, or come to exist when the command is repeated. Its
    /// restored chunks are then kept.
    keeps_chunks: bool,
}

impl FidRestore {
    /// Restores through the cluster ports of `volumes`, also into full volumes, and never over a
    /// concurrent upload.
    pub fn new(
        generation: Arc<Generation>,
        volumes: Arc<dyn HttpTransport>,
        may_overwrite: bool,
    ) -> Self {
        Self {
            files: BackupFiles::of(generation),
            cluster: ClusterAccess(volumes),
            may_overwrite,
            is_dry_run: false,
        }
    }

    /// Restores the file with this fid, and its chunks.
    pub async fn restore(&self, fid: Fid) -> Result<Restored, NotRestored> {
        let chunks = self.files.0.chunks(fid).await;
        let chunks = chunks.map_err(|problem| NotRestored::Failed(problem.message))?;
        let file = self.compare(fid).await.map_err(|failure| failure.cause)?;
        let mut listed = HashSet::from([fid]);
        let mut needles = Vec::new();
        for chunk in chunks.into_iter().filter(|chunk| listed.insert(*chunk)) {
            needles.push(self.compare(chunk).await.map_err(|failure| failure.cause)?);
        }
        needles.push(file);
        let conflict = needles.iter().find_map(|needle| match needle.current {
            ClusterContent::Different => Some(NotRestored::Differs(needle.fid)),
            ClusterContent::Corrupt => Some(NotRestored::Corrupt(needle.fid)),
            ClusterContent::Absent | ClusterContent::Same => None,
        });
        let has_replaced = conflict.is_some();
        if let Some(conflict) = conflict.filter(|_| !self.may_overwrite) {
            return Err(conflict);
        }
        if needles.iter().all(|needle| needle.current == ClusterContent::Same) {
            return Ok(Restored::Unchanged);
        }
        // Also rewrite unchanged chunks that have a TTL, which would otherwise expire before their
        // manifest.
        needles.retain(|needle| needle.current != ClusterContent::Same || !needle.ttl.is_none());
        if !self.is_dry_run {
            self.write_all(&needles).await?;
        }
        Ok(Restored::Written { has_replaced })
    }

    async fn compare(&self, fid: Fid) -> Result<ComparedNeedle, Failure> {
        let needle = self.find(fid).await?;
        if let Found::Large(large) = &needle {
            let verified = large.clone().stream().try_for_each(|_| ready(Ok(()))).await;
            verified.map_err(Failure::of_backup)?;
        }
        let mut request = NeedleRequest::for_itself();
        request.headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        let current = match self.cluster.send(Method::GET, fid, request).await {
            Ok(response) if has_content_of(&response, &needle) => ClusterContent::Same,
            Ok(_) => ClusterContent::Different,
            Err(Problem { code: Code::Corrupt, .. }) => ClusterContent::Corrupt,
            Err(Problem { code: Code::NotFound, .. }) => ClusterContent::Absent,
            Err(refusal) => return Err(Failure::of_cluster(fid, &refusal)),
        };
        Ok(ComparedNeedle { fid, current, ttl: needle.meta().ttl })
    }

    /// Writes the needles in order. After a permanent failure, deletes the chunks that it has
    /// created, because no manifest will ever list them.
    async fn write_all(&self, needles: &[ComparedNeedle]) -> Result<(), NotRestored> {
        for (position, needle) in needles.iter().enumerate() {
            let Err(Failure { mut cause, keeps_chunks }) = self.write(needle).await else {
                continue;
            };
            if !keeps_chunks
                && let Err(refusal) = self.delete_created(&needles[..position]).await
                && let NotRestored::Failed(message) = &mut cause
            {
                *message += &format!("; restored chunks remain: {}", refusal.message);
            }
            return Err(cause);
        }
        Ok(())
    }

    async fn delete_created(&self, written: &[ComparedNeedle]) -> Result<(), Problem> {
        for chunk in written.iter().filter(|it| it.current == ClusterContent::Absent) {
            self.cluster.send(Method::DELETE, chunk.fid, NeedleRequest::for_itself()).await?;
        }
        Ok(())
    }

    async fn write(&self, compared: &ComparedNeedle) -> Result<(), Failure> {
        let fid = compared.fid;
        let needle = self.find(fid).await?;
        let upload = upload_of(&needle).await.map_err(Failure::of_backup)?;
        let mode = match compared.current {
            ClusterContent::Absent => RestoreMode::Missing,
            ClusterContent::Same | ClusterContent::Different | ClusterContent::Corrupt => {
                RestoreMode::Replace
            }
        };
        let response = self.cluster.send(Method::PUT, fid, upload.restoring(mode)).await;
        if has_content_of(&response.map_err(|refusal| Failure::of_cluster(fid, &refusal))?, &needle)
        {
            return Ok(());
        }
        Err(Failure::transient(format!(
            "checksum mismatch in the upload of needle {fid}: repeat the command, and let it \
             replace the file"
        )))
    }

    async fn find(&self, fid: Fid) -> Result<Found, Failure> {
        self.files.0.find(fid).await.map_err(|problem| Failure::lasting(problem.message))
    }
}

impl Failure {
    fn lasting(message: String) -> Self {
        Self { cause: NotRestored::Failed(message), keeps_chunks: false }
    }

    fn transient(message: String) -> Self {
        Self { cause: NotRestored::Failed(message), keeps_chunks: true }
    }

    fn of_backup(cause: impl Display) -> Self {
        Self::lasting(format!("{cause}; {DAMAGE_ADVICE}"))
    }

    fn of_cluster(fid: Fid, refusal: &Problem) -> Self {
        let volume = fid.volume;
        let message = &refusal.message;
        Self::lasting(match refusal.code {
            Code::Conflict => {
                return Self { cause: NotRestored::Differs(fid), keeps_chunks: true };
            }
            Code::VolumeNotFound => format!(
                "the cluster has no volume {volume}: bring all of it back with `{}`, or \
                 {UNDER_A_NEW_FID}",
                ShellCommand::new("dulse volume restore").arg(volume.to_string())
            ),
            Code::VolumeFull => format!(
                "the disk of volume {volume} is full: free space and repeat the command, or \
                 {UNDER_A_NEW_FID}"
            ),
            Code::VolumeReadOnly => format!(
                "volume {volume} is read-only: see `{}` and repeat the command once it takes \
                 writes, or {UNDER_A_NEW_FID}",
                ShellCommand::new("dulse volume show").arg(volume.to_string())
            ),
            Code::CookieMismatch => {
                format!("the key of needle {fid} now belongs to another file: {UNDER_A_NEW_FID}")
            }
            _ if refusal.code.status() >= 500 => {
                return Self::transient(format!("{message}; repeat the command to resume"));
            }
            _ => format!("{message}; {UNDER_A_NEW_FID}"),
        })
    }
}

/// Whether the response's ETag, which is the CRC-32C of the uploaded bytes, matches the backup's
/// needle.
fn has_content_of(response: &Response, needle: &Found) -> bool {
    let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok());
    let crc = etag.and_then(|etag| u32::from_str_radix(etag.trim_matches('"'), 16).ok());
    crc.is_some_and(|crc| needle.has_checksum(crc))
}
