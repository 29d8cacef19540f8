//! Turns a received upload into a request body again, so that it can be routed a second time.
//!
//! A raw upload stays raw, and a form keeps its boundary and its file's headers. The receiver thus
//! derives the same name and type as this server did.

use std::io;

use axum::{body::Body, http::HeaderMap};
use bytes::Bytes;
use dulse_shared::form::boundary;
use futures_util::{StreamExt, stream};

use crate::{engine::needle_data::NeedleData, format::DataLen, io::blocking::on_blocking_pool};

/// The size of the pieces in which spooled data is read.
const PIECE_BYTES: u64 = 256 << 10;

/// Rebuilds the body of `request`. `part` has the headers of the file, if it came in a form.
pub(in crate::http) fn replay(
    request: &HeaderMap,
    part: Option<&HeaderMap>,
    data: NeedleData,
) -> Body {
    let (before, after) = match part.zip(boundary(request)) {
        Some((part, boundary)) => {
            (form_start(&boundary, part), [b"\r\n--", &boundary[..], b"--\r\n"].concat())
        }
        None => Default::default(),
    };
    let once = |bytes: Vec<u8>| stream::iter((!bytes.is_empty()).then(|| Ok(bytes.into())));
    let pieces = stream::try_unfold((data, 0), next_piece);
    Body::from_stream(once(before).chain(pieces).chain(once(after)))
}

fn form_start(boundary: &[u8], part: &HeaderMap) -> Vec<u8> {
    let mut start = [b"--", boundary, b"\r\n"].concat();
    for (name, value) in part {
        start.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    start.extend(b"\r\n");
    start
}

async fn next_piece(
    (data, at): (NeedleData, u64),
) -> io::Result<Option<(Bytes, (NeedleData, u64))>> {
    let piece = match data.clone() {
        _ if at == data.data_len() => return Ok(None),
        NeedleData::Memory(bytes) => bytes,
        NeedleData::Spooled(spool) => {
            let mut piece = vec![0; (spool.len() - at).min(PIECE_BYTES) as usize];
            on_blocking_pool(move || spool.read_exact_at(&mut piece, at).map(|()| piece.into()))
                .await?
        }
    };
    let next = at + piece.len() as u64;
    Ok(Some((piece, (data, next))))
}
