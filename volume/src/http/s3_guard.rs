//! Keeps S3's needles from callers of the public port, from feature level 2 on.
//!
//! An S3 needle is one in the collection `s3` that carries the pair `S3`. Public callers can neither touch
//! nor create one. They keep their plain files in that collection, and create new ones only under keys with
//! [`PLAIN_KEY_BIT`]. No gateway writes to those, so no needle changes sides between a check and a write.

use std::{collections::BTreeMap, sync::Arc};

use axum::http::HeaderMap;
use dulse_shared::{
    id::Fid,
    net::gateway::{Caller, PLAIN_KEY_BIT},
    wire::{Code, FeatureLevel, Problem},
};
use serde::de::IgnoredAny;

use super::{error::read_problem, state::PublicPort, upload};
use crate::{
    engine::volume::Volume,
    format::NeedleMeta,
    io::reader::{ReadError, describe},
};

/// The pair in which a gateway records the object that a needle belongs to.
const RECORD_PAIR: &str = "s3";

/// The checks for one request.
pub(super) struct S3Guard<'a> {
    volume: &'a Arc<Volume>,
    fid: Fid,
    /// False while a restarted server does not know yet whether the level was raised in its absence.
    is_certain: bool,
}

impl<'a> S3Guard<'a> {
    /// `None` if the request is unrestricted.
    pub(super) fn of(port: &PublicPort, volume: &'a Arc<Volume>, fid: Fid) -> Option<Self> {
        if port.caller == Caller::Gateway || !volume.collection().is_s3() {
            return None;
        }
        let level = port.settings.store.level();
        // In this order, because the level is raised before it is confirmed.
        let is_confirmed = level.is_confirmed();
        let is_certain = level.active() >= FeatureLevel::PROTECTED_S3;
        (is_certain || !is_confirmed).then_some(Self { volume, fid, is_certain })
    }

    /// Refuses a stored needle that is S3's.
    pub(super) fn check_stored(&self, meta: &NeedleMeta) -> Result<(), Problem> {
        if has_record(&meta.pairs) {
            Err(self.refusal("it belongs to an S3 object: use the S3 endpoint"))
        } else {
            Ok(())
        }
    }

    pub(super) async fn check_write(&self, headers: &HeaderMap) -> Result<(), Problem> {
        if has_record(&upload::pairs(headers)) {
            return Err(self.refusal("the header Seaweed-S3 is reserved in the collection s3"));
        }
        self.check_change().await.map_err(|problem| match problem.code {
            Code::NotFound => self.refusal("the fid is reserved for S3: assign a new one"),
            _ => problem,
        })
    }

    /// Passes if the fid is certainly a plain file's. [`Code::NotFound`] if a gateway may still write to it.
    pub(super) async fn check_change(&self) -> Result<(), Problem> {
        match describe(self.volume, self.fid.key).await {
            Ok(needle) => self.check_stored(needle.meta()),
            Err(_) if self.fid.key.as_u64() & PLAIN_KEY_BIT != 0 => Ok(()),
            Err(ReadError::Corrupt { .. }) => {
                Err(self.refusal("it is corrupt and may belong to an S3 object"))
            }
            Err(error) => Err(read_problem(self.fid, &error)),
        }
    }

    fn refusal(&self, reason: &str) -> Problem {
        let (code, reason) = if self.is_certain {
            (Code::Forbidden, reason)
        } else {
            (Code::NotReady, "this server has not reached the leading master yet: try again")
        };
        Problem::new(code, format!("access to needle {} is denied: {reason}", self.fid))
    }
}

/// Pairs that cannot be parsed count as S3's.
pub(super) fn has_record(pairs: &[u8]) -> bool {
    if pairs.is_empty() {
        return false;
    }
    let pairs = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(pairs).ok();
    pairs.is_none_or(|pairs| pairs.keys().any(|name| name.eq_ignore_ascii_case(RECORD_PAIR)))
}
