//! The query parameters of an upload to a fid. Pure.

use std::fmt;

use crate::{
    id::Ttl,
    net::query::Query,
    wire::{
        Code, Problem,
        chunk_mark::{self, UploadId},
        needle_restore::{self, RestoreMode},
    },
};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UploadQuery {
    pub is_chunk_manifest: bool,
    /// The modification time in seconds since 1970, if the uploader gave one.
    pub modified_secs: Option<u64>,
    pub ttl: Option<Ttl>,
    /// The upload of which the needle is a chunk.
    pub chunk_of: Option<UploadId>,
    /// Set if the needle is restored, which is possible only on the cluster port.
    pub restore: Option<RestoreMode>,
}

impl UploadQuery {
    pub fn of_chunk(upload: UploadId) -> Self {
        Self { chunk_of: Some(upload), ..Self::default() }
    }

    /// Parses a query. `restore` is an unknown parameter unless the caller `may_restore`.
    pub fn parse(query: Query<'_>, may_restore: bool) -> Result<Self, Problem> {
        // Validated but ignored: every write is synced.
        query.flag("fsync")?;
        let parsed = Self {
            is_chunk_manifest: query.flag("cm")? == Some(true),
            modified_secs: query.parsed("ts")?.filter(|secs| *secs > 0),
            ttl: query.parsed("ttl")?,
            chunk_of: query.parsed(chunk_mark::PARAMETER)?,
            restore: if may_restore { query.parsed(needle_restore::PARAMETER)? } else { None },
        };
        if parsed.is_chunk_manifest && parsed.chunk_of.is_some() {
            let text = "a chunk manifest cannot be a chunk: omit cm or chunkOf";
            return Err(Problem::new(Code::BadRequest, text));
        }
        Ok(parsed)
    }
}

impl fmt::Display for UploadQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_chunk_manifest, modified_secs, ttl, chunk_of, restore } = self;
        let parameters = [
            is_chunk_manifest.then(|| "cm=true".to_owned()),
            modified_secs.map(|secs| format!("ts={secs}")),
            ttl.map(|ttl| format!("ttl={ttl}")),
            chunk_of.map(UploadId::parameter),
            restore.map(|mode| format!("{}={mode}", needle_restore::PARAMETER)),
        ];
        f.write_str(&Vec::from_iter(parameters.into_iter().flatten()).join("&"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_parses_to_the_same_parameters() {
        let full = UploadQuery {
            is_chunk_manifest: true,
            modified_secs: Some(7),
            ttl: "3d".parse().ok(),
            chunk_of: None,
            restore: Some(RestoreMode::Missing),
        };
        for query in [full, UploadQuery::of_chunk(UploadId::random()), UploadQuery::default()] {
            let text = query.to_string();
            assert_eq!(UploadQuery::parse(Query::new(Some(&text)), true).unwrap(), query);
            assert_eq!(UploadQuery::parse(Query::new(Some(&text)), false).unwrap().restore, None);
        }
    }
}
