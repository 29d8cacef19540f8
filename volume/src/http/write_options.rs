//! The query parameters of an upload, and the metadata and the kind of write that they ask for.

use std::sync::Arc;

use axum::http::request::Parts;
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    net::{gateway::Caller, upload_query::UploadQuery},
    wire::{Code, FeatureLevel, Problem},
};

use super::{link, query::Query, state::PublicPort, trust, upload::Upload};
use crate::{
    engine::volume::Volume,
    format::{NeedleMeta, mark_chunk},
    io::writer::{self, PutMode},
};

pub(super) struct Options(pub(super) UploadQuery);

impl Options {
    pub(super) fn parse(state: &PublicPort, query: Query<'_>) -> Result<Self, Problem> {
        let query = UploadQuery::parse(query, state.caller == Caller::Gateway)?;
        let stores_marks = state.settings.store.level().active() >= FeatureLevel::CHUNK_MARKS;
        Ok(Self(UploadQuery { chunk_of: query.chunk_of.filter(|_| stores_marks), ..query }))
    }

    pub(super) async fn put_mode(
        &self,
        state: &PublicPort,
        request: &Parts,
        volume: &Arc<Volume>,
        fid: Fid,
    ) -> Result<PutMode, Problem> {
        let Some(restore) = self.0.restore else {
            let is_time_given = self.0.modified_secs.is_some();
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
        let (Some(asked), Some(longest)) = (self.0.ttl, volume.ttl().duration()) else {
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
        request: &Parts,
        volume: &Volume,
    ) -> Result<NeedleMeta, Problem> {
        let mut pairs = link::pairs(request, volume)?;
        if self.0.chunk_of.is_some_and(|id| !mark_chunk(&mut pairs, id)) {
            let text = "the Seaweed- headers leave no space for the mark of a chunk: shorten them";
            return Err(Problem::new(Code::BadRequest, text));
        }
        let present = |bytes: &Bytes| (!bytes.is_empty()).then(|| bytes.clone());
        Ok(NeedleMeta {
            is_gzipped: upload.info.is_gzipped,
            is_chunk_manifest: self.0.is_chunk_manifest,
            name: present(&upload.info.name),
            mime: present(&upload.info.mime),
            last_modified_secs: Some(
                self.0.modified_secs.unwrap_or_else(|| volume.clock().wall_secs()),
            ),
            ttl: self.0.ttl.unwrap_or_else(|| volume.ttl()),
            pairs,
        })
    }
}

pub(super) fn restore_conflict(fid: Fid) -> Problem {
    let text = format!("needle {fid} is not restored: it exists, or has changed meanwhile");
    Problem::new(Code::Conflict, text)
}
