//! The query parameters of an upload, and the metadata and the kind of write that they ask for.

use std::sync::Arc;

use axum::http::{HeaderMap, request::Parts};
use bytes::Bytes;
use dulse_shared::{
    id::{Fid, Ttl},
    net::gateway::Caller,
    protocol::{
        chunk_mark::{self, UploadId},
        needle_restore::{self, RestoreMode},
    },
    wire::{Code, FeatureLevel, Problem},
};

use super::{
    link,
    query::Query,
    state::PublicPort,
    trust,
    upload::{self, Upload},
};
use crate::{
    engine::volume::Volume,
    format::{NeedleMeta, mark_chunk},
    io::writer::{self, PutMode},
};

pub(super) struct Options {
    /// The modification time in seconds since 1970, if the uploader gave one.
    ts: Option<u64>,
    ttl: Option<Ttl>,
    pub(super) is_chunk_manifest: bool,
    /// The upload of which the needle is a chunk.
    chunk_of: Option<UploadId>,
    /// Set if the needle is restored, which is possible only on the cluster port.
    pub(super) restore: Option<RestoreMode>,
}

impl Options {
    pub(super) fn parse(state: &PublicPort, query: Query<'_>) -> Result<Self, Problem> {
        // Validated but ignored: every write is synced.
        query.flag("fsync")?;
        let restore = match state.caller {
            Caller::Gateway => query.parsed(needle_restore::PARAMETER)?,
            Caller::Public | Caller::Trusted => None,
        };
        let is_chunk_manifest = query.flag("cm")? == Some(true);
        let chunk_of = query.parsed(chunk_mark::PARAMETER)?;
        if is_chunk_manifest && chunk_of.is_some() {
            return Err(Problem::new(
                Code::BadRequest,
                "a chunk manifest cannot be a chunk: omit cm or chunkOf",
            ));
        }
        let stores_marks = state.settings.store.level().active() >= FeatureLevel::CHUNK_MARKS;
        Ok(Self {
            restore,
            chunk_of: chunk_of.filter(|_| stores_marks),
            ts: query.parsed("ts")?.filter(|ts| *ts > 0),
            ttl: query.parsed("ttl")?,
            is_chunk_manifest,
        })
    }

    pub(super) async fn put_mode(
        &self,
        state: &PublicPort,
        request: &Parts,
        volume: &Arc<Volume>,
        fid: Fid,
    ) -> Result<PutMode, Problem> {
        let Some(restore) = self.restore else {
            let is_time_given = self.ts.is_some();
            return Ok(if link::of(request).is_none() && !trust::is_untrusted(state) {
                PutMode::Upload { is_time_given }
            } else {
                PutMode::Create { is_time_given }
            });
        };
        let condition = Box::pin(writer::prepare_restore(volume, fid.key, fid.cookie, restore));
        condition.await.map(PutMode::Restore).ok_or_else(|| restore_conflict(fid))
    }

    /// Fails if the upload's TTL is longer than the volume's, because a volume with a TTL is
    /// deleted as a whole.
    pub(super) fn refuse_to_outlive(&self, volume: &Volume) -> Result<(), Problem> {
        let (Some(asked), Some(longest)) = (self.ttl, volume.ttl().duration()) else {
            return Ok(());
        };
        let remedy = match asked.duration() {
            Some(asked_for) if asked_for <= longest => return Ok(()),
            Some(_) => format!("assign with ttl={asked}"),
            None => "assign without ttl".to_owned(),
        };
        let id = volume.id();
        let ttl = volume.ttl();
        let text = format!(
            "the upload's TTL is too long: the needle would outlive volume {id}, which has a \
                 ttl of {ttl}: {remedy}"
        );
        Err(Problem::new(Code::BadRequest, text))
    }

    pub(super) fn meta(
        &self,
        upload: &Upload,
        headers: &HeaderMap,
        volume: &Volume,
    ) -> Result<NeedleMeta, Problem> {
        let mut pairs = upload::pairs(headers);
        if self.chunk_of.is_some_and(|id| !mark_chunk(&mut pairs, id)) {
            let text = "the Seaweed- headers leave no space for the mark of a chunk: shorten them";
            return Err(Problem::new(Code::BadRequest, text));
        }
        let present = |bytes: &Bytes| (!bytes.is_empty()).then(|| bytes.clone());
        Ok(NeedleMeta {
            is_gzipped: upload.info.is_gzipped,
            is_chunk_manifest: self.is_chunk_manifest,
            name: present(&upload.info.name),
            mime: present(&upload.info.mime),
            last_modified_secs: Some(self.ts.unwrap_or_else(|| volume.clock().wall_secs())),
            ttl: self.ttl.unwrap_or_else(|| volume.ttl()),
            pairs,
        })
    }
}

pub(super) fn restore_conflict(fid: Fid) -> Problem {
    let text = format!("needle {fid} is not restored: it exists, or has changed meanwhile");
    Problem::new(Code::Conflict, text)
}
