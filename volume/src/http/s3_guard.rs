//! Protects S3's needles from callers of the public port.
//!
//! An S3 needle is a needle in the collection `s3` that carries the pair `S3`. Public callers can
//! neither access nor create one. They keep access to their plain files in that collection, and can
//! create new ones only under keys with [`PLAIN_KEY_BIT`]. No gateway writes to those keys, so no
//! needle changes owner between a check and a write.

use std::{collections::BTreeMap, sync::Arc};

use axum::http::HeaderMap;
use dulse_shared::{
    form::Metadata,
    id::Fid,
    net::gateway::{Caller, PLAIN_KEY_BIT},
    wire::{Code, Problem},
};
use serde::de::IgnoredAny;

use super::{error::read_problem, state::PublicPort};
use crate::{
    engine::volume::Volume,
    format::NeedleMeta,
    io::{
        large_needle::LargeNeedle,
        reader::{ReadError, describe},
    },
};

/// The pair in which a gateway records the object that a needle belongs to.
const RECORD_PAIR: &str = "s3";

/// The access checks for one public request to a needle in the collection `s3`.
pub(super) struct S3Guard<'a> {
    volume: &'a Arc<Volume>,
    fid: Fid,
}

impl<'a> S3Guard<'a> {
    /// Returns the guard for a request, or `None` if the request is unrestricted.
    pub(super) fn of(port: &PublicPort, volume: &'a Arc<Volume>, fid: Fid) -> Option<Self> {
        (port.caller != Caller::Gateway && volume.collection().is_s3())
            .then_some(Self { volume, fid })
    }

    /// Fails if the stored needle belongs to an S3 object.
    pub(super) fn check_stored(&self, meta: &NeedleMeta) -> Result<(), Problem> {
        if has_s3_pair(&meta.pairs) {
            Err(self.refusal("it belongs to an S3 object: use the S3 endpoint"))
        } else {
            Ok(())
        }
    }

    pub(super) async fn check_write(
        &self,
        headers: &HeaderMap,
        copy: Option<&LargeNeedle>,
    ) -> Result<(), Problem> {
        if has_s3_pair(&Metadata::of(headers).to_pairs()) {
            return Err(self.refusal("the header Seaweed-S3 is reserved in the collection s3"));
        }
        self.check_change(copy).await.map_err(|problem| match problem.code {
            Code::NotFound => self.refusal("the fid is reserved for S3: assign a new one"),
            _ => problem,
        })
    }

    /// Succeeds if the fid certainly belongs to a plain file. Fails with [`Code::NotFound`] if it
    /// is unused, and a gateway may still write to it. Another replica's `copy` stands for a damaged
    /// record.
    pub(super) async fn check_change(&self, copy: Option<&LargeNeedle>) -> Result<(), Problem> {
        if let Some(copy) = copy {
            return self.check_stored(copy.meta());
        }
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
        Problem::new(Code::Forbidden, format!("access to needle {} is denied: {reason}", self.fid))
    }
}

/// Whether a needle's pairs mark it as part of an S3 object. Pairs that cannot be parsed count as
/// such a mark.
pub(super) fn has_s3_pair(pairs: &[u8]) -> bool {
    if pairs.is_empty() {
        return false;
    }
    let pairs = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(pairs).ok();
    pairs.is_none_or(|pairs| pairs.keys().any(|name| name.eq_ignore_ascii_case(RECORD_PAIR)))
}
