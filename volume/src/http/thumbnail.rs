//! Serves a needle's image cropped, resized or converted.

use std::io;

use axum::{http::request::Parts, response::Response};
use dulse_image::{CacheKey, Source, Transform, transformed};
use dulse_shared::wire::Problem;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    manifest::{Manifest, code_of},
    needle_path::NeedlePath,
    pair_headers::pairs_for_caches,
    query::Query,
    responder::Responder,
    source::NeedleSource,
};
use crate::{format::NeedleMeta, io::reader::Found};

pub(super) async fn serve(
    source: &impl NeedleSource,
    request: &Parts,
    path: NeedlePath<'_>,
    found: Found,
    etag: &str,
    transform: Transform,
) -> Result<Response, Problem> {
    let is_chunked =
        found.meta().is_chunk_manifest && !Query::new(request.uri.query()).wants_raw_manifest()?;
    let manifest =
        if is_chunked { Some(Manifest::of(path.fid.volume, &found).await?) } else { None };
    let original = manifest.as_ref().map_or(found.meta().clone(), |it| it.describe(found.meta()));
    // A site may show thumbnails to visitors who must not learn the original's name or metadata.
    let mut meta = NeedleMeta {
        last_modified_secs: original.last_modified_secs,
        pairs: pairs_for_caches(&original.pairs),
        ..NeedleMeta::default()
    };
    if let Some(response) = Responder::new(request, path, &meta, etag).unmet_condition() {
        return Ok(response);
    }
    let cache_key = Some(CacheKey::of(&(found.version(path.fid.volume), is_chunked)));
    let len = match (&manifest, &found) {
        (Some(manifest), _) => manifest.len(),
        (None, Found::Whole(needle)) => needle.data.len() as u64,
        (None, Found::Large(needle)) => needle.data_len(),
    };
    let data = async {
        let pieces = match (manifest, found) {
            (Some(manifest), _) => manifest.stream(source, 0..len).boxed(),
            (None, Found::Whole(needle)) => stream::iter([Ok(needle.data)]).boxed(),
            (None, Found::Large(needle)) => source.stream(path.fid, needle, None).await?,
        };
        Ok(pieces.map_err(|error| unreadable(&error)).boxed())
    };
    let stored = Source { cache_key, len, is_gzipped: original.is_gzipped };
    let image = transformed(stored, data, transform).await?;
    meta.mime = Some(image.media_type.into());
    let responder = Responder::new(request, path, &meta, etag);
    responder.content(responder.described.headers(), image.data)
}

fn unreadable(error: &io::Error) -> Problem {
    Problem::new(code_of(error), format!("cannot read the image: {error}"))
}
