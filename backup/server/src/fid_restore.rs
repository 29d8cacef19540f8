//! Writes one file of a generation into a running cluster, under its own fid and those of its chunks.
//!
//! Every needle is verified and compared with the cluster's before any is written. A manifest is written last, so that its file
//! is never visible without its chunks.

use std::{collections::HashSet, fmt::Display, future::ready, sync::Arc, time::Duration};

use axum::{
    http::{HeaderValue, Method, Request, header},
    response::Response,
};
use dulse_backup_directory::Generation;
use dulse_client::{Client, ClientError};
use dulse_process::one_line;
use dulse_shared::{
    clock::Clock,
    id::{Fid, Ttl},
    net::{
        gateway::Caller,
        peer::PeerError,
        public_url::direct_address,
        token::{Claim, TokenKeys},
    },
    wire::Code,
};
use dulse_volume::{
    http::archive::{ArchivePort, DAMAGE_ADVICE},
    reader::Found,
};
use futures_util::TryStreamExt;

use super::{
    upload::{NeedleRequest, upload_of},
    volumes::Volumes,
};

/// The timeout of a request, before time is added for its body. A server may queue an upload for a
/// minute before it reports that it is overloaded.
const BASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The lowest upload rate that a request's timeout allows for.
const MIN_BYTES_PER_SEC: u64 = 128 << 10;
const UNDER_A_NEW_FID: &str = "download the file from `dulse cluster serve-backup`, and store it \
                               under a new fid with `dulse put`";

/// The result of a restore that succeeded.
pub enum Restored {
    /// Nothing was written, because the cluster already has the backup's content.
    Unchanged,
    /// The file was written. Its TTL, if it has one, starts again now.
    Written { ttl: Ttl },
}

pub struct FidRestore {
    backup: ArchivePort,
    client: Client,
    tokens: TokenKeys,
    /// Whether to overwrite a needle whose content differs from the backup's.
    may_overwrite: bool,
}

/// What the cluster has under a fid, compared with the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClusterContent {
    Absent,
    Same,
    Different,
}

struct ComparedNeedle {
    fid: Fid,
    current: ClusterContent,
    ttl: Ttl,
}

/// Why a needle was not restored.
struct Failure {
    message: String,
    /// Whether repeating the command may succeed. If so, the failed write may have taken effect.
    is_transient: bool,
}

impl FidRestore {
    pub fn new(
        generation: Arc<Generation>,
        client: Client,
        tokens: TokenKeys,
        may_overwrite: bool,
    ) -> Self {
        let archive = Arc::new(Volumes::of(generation));
        let backup = ArchivePort { archive, caller: Caller::Public };
        Self { backup, client, tokens, may_overwrite }
    }

    /// Restores the file with this fid, and its chunks. An error says why that failed, and what to
    /// do instead.
    pub async fn restore(&self, fid: Fid) -> Result<Restored, String> {
        let chunks = self.backup.chunks(fid).await.map_err(|problem| problem.message)?;
        let file = self.compare(fid).await.map_err(|failure| failure.message)?;
        let ttl = file.ttl;
        let mut listed = HashSet::from([fid]);
        let mut needles = Vec::new();
        for chunk in chunks.into_iter().filter(|chunk| listed.insert(*chunk)) {
            needles.push(self.compare(chunk).await.map_err(|failure| failure.message)?);
        }
        needles.push(file);
        if !self.may_overwrite {
            if let Some(changed) = needles.iter().find(|it| it.current == ClusterContent::Different)
            {
                return Err(format!(
                    "needle {} has other content now, or is corrupt: replace it with --may-lose, or \
                     {UNDER_A_NEW_FID}",
                    changed.fid
                ));
            }
            if needles.iter().all(|needle| needle.current == ClusterContent::Same) {
                return Ok(Restored::Unchanged);
            }
        }
        // Also rewrite unchanged chunks that have a TTL, which would otherwise expire before their
        // manifest, and the file itself, whose metadata may have changed.
        needles.retain(|needle| {
            needle.current != ClusterContent::Same
                || !needle.ttl.is_none()
                || (needle.fid == fid && self.may_overwrite)
        });
        self.write_all(&needles).await.map(|()| Restored::Written { ttl })
    }

    async fn compare(&self, fid: Fid) -> Result<ComparedNeedle, Failure> {
        let needle = self.find(fid).await?;
        if let Found::Large(large) = &needle {
            let verified = large.clone().stream().try_for_each(|_| ready(Ok(()))).await;
            verified.map_err(Failure::of_backup)?;
        }
        let mut request = NeedleRequest::for_itself();
        request.headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        let current = match self.send(Method::GET, fid, request).await {
            Ok(response) if has_content_of(&response, &needle) => ClusterContent::Same,
            Ok(_) => ClusterContent::Different,
            Err(error) if error.code() == Some(Code::Corrupt) => ClusterContent::Different,
            Err(ClientError::Peer(PeerError::Refused { status: 404, code: None, .. })) => {
                ClusterContent::Absent
            }
            Err(error) => return Err(Failure::of_cluster(fid, &error)),
        };
        Ok(ComparedNeedle { fid, current, ttl: needle.meta().ttl })
    }

    /// Writes the needles in order. After a permanent failure, deletes the chunks that it has
    /// created, because no manifest will ever list them.
    async fn write_all(&self, needles: &[ComparedNeedle]) -> Result<(), String> {
        for (position, needle) in needles.iter().enumerate() {
            let Err(Failure { mut message, is_transient }) = self.write(needle.fid).await else {
                continue;
            };
            if is_transient {
                return Err(message);
            }
            for chunk in
                needles[..position].iter().filter(|it| it.current == ClusterContent::Absent)
            {
                let deleted = self.send(Method::DELETE, chunk.fid, NeedleRequest::for_itself());
                if let Err(error) = deleted.await {
                    message += &format!("; restored chunks remain: {}", one_line(&error));
                    break;
                }
            }
            return Err(message);
        }
        Ok(())
    }

    async fn write(&self, fid: Fid) -> Result<(), Failure> {
        let needle = self.find(fid).await?;
        let upload = upload_of(&needle).await.map_err(Failure::of_backup)?;
        let response = self.send(Method::PUT, fid, upload).await;
        if has_content_of(&response.map_err(|error| Failure::of_cluster(fid, &error))?, &needle) {
            return Ok(());
        }
        let message = format!(
            "checksum mismatch in the upload of needle {fid}: repeat the command with --may-lose"
        );
        Err(Failure { message, is_transient: true })
    }

    async fn find(&self, fid: Fid) -> Result<Found, Failure> {
        self.backup.find(fid).await.map_err(|problem| Failure::lasting(problem.message))
    }

    /// Sends a request once, to any replica. A server forwards what it cannot serve itself.
    async fn send(
        &self,
        method: Method,
        fid: Fid,
        request: NeedleRequest,
    ) -> Result<Response, ClientError> {
        let NeedleRequest { query, mut headers, body, body_bytes } = request;
        let locations = self.client.lookup(fid.volume).await?;
        let server = locations.first().ok_or(ClientError::NotFound(fid))?;
        // Sign the token here, because no master issues one that lets an existing fid become a
        // chunk manifest.
        let key = if method.is_safe() { &self.tokens.read } else { &self.tokens.write };
        let claim = Claim { may_list: true, ..fid.into() };
        headers.extend(key.as_ref().and_then(|key| key.header(claim, Clock::System.wall_secs())));
        let request = Request::builder().method(method).uri(format!("/{fid}?{query}")).body(body);
        let request = request.map(|mut request| {
            *request.headers_mut() = headers;
            request
        });
        let timeout = BASE_TIMEOUT + Duration::from_secs(body_bytes / MIN_BYTES_PER_SEC);
        let address = direct_address(&server.url, &server.public_url);
        Ok(self.client.http().send(address, request, timeout).await?)
    }
}

impl Failure {
    fn lasting(message: String) -> Self {
        Self { message, is_transient: false }
    }

    fn of_backup(cause: impl Display) -> Self {
        Self::lasting(format!("{cause}; {DAMAGE_ADVICE}"))
    }

    fn of_cluster(fid: Fid, error: &ClientError) -> Self {
        let volume = fid.volume;
        Self::lasting(match error.code() {
            Some(Code::VolumeNotFound) => format!(
                "the cluster has no volume {volume}: bring all of it back with `dulse volume \
                 restore {volume}`, or {UNDER_A_NEW_FID}"
            ),
            Some(Code::VolumeFull) => format!(
                "volume {volume} takes no writes, because it or its disk is full, or it is \
                 erasure-coded: {UNDER_A_NEW_FID}"
            ),
            Some(Code::VolumeReadOnly) => format!(
                "volume {volume} is read-only: see `dulse volume show {volume}` and repeat the \
                 command once it takes writes, or {UNDER_A_NEW_FID}"
            ),
            Some(Code::CookieMismatch) => {
                format!("the key of needle {fid} now belongs to another file: {UNDER_A_NEW_FID}")
            }
            Some(Code::Unauthorized) => "the cluster requires tokens: give its keys with \
                                         --jwt-signing-key-file and --jwt-read-signing-key-file"
                .to_owned(),
            _ if error.is_passing() => {
                let message = format!("{}; repeat the command to resume", one_line(error));
                return Self { message, is_transient: true };
            }
            _ => format!("{}; {UNDER_A_NEW_FID}", one_line(error)),
        })
    }
}

/// Whether the response's ETag, which is the CRC-32C of the stored bytes, matches the backup's
/// needle.
fn has_content_of(response: &Response, needle: &Found) -> bool {
    let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok());
    let crc = etag.and_then(|etag| u32::from_str_radix(etag.trim_matches('"'), 16).ok());
    crc.is_some_and(|crc| needle.has_checksum(crc))
}
