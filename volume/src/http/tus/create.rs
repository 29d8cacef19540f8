//! POST, which begins an upload. A repeat changes nothing, so a reloaded page can use its link again.

use axum::{
    http::{HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_shared::{
    net::{
        incoming::{Incoming, Pace},
        upload_link::MAX_NEEDLES,
    },
    size::ByteSize,
    wire::{Code, Problem, chunk_mark::UploadId},
};

use super::{
    draft::{Draft, Stored, Upload},
    headers::{LENGTH, byte_count, file_info, invalid},
    reminders,
};
use crate::{
    format::{DraftMark, NeedleMeta},
    http::link::{self, Issued},
};

pub(super) async fn create(
    upload: &Upload,
    request: &Parts,
    mut body: Incoming,
) -> Result<Response, Problem> {
    if Pace::default().next_chunk(&mut body).await?.is_some_and(|data| !data.is_empty()) {
        body.discard().await;
        return Err(invalid("a POST cannot have data: upload without uploadDataDuringCreation"));
    }
    let issued: &Issued =
        request.extensions.get().ok_or_else(|| invalid("the request has no link"))?;
    let draft = first_draft(upload, request)?;
    let _lock = upload.lock().await;
    let stored = match upload.read().await? {
        Some(stored) => Some(stored),
        None => {
            if draft.mark.length > 0 {
                reminders::leave(upload, issued.expires_at_secs).await?;
            }
            match upload.begin(&draft).await {
                Ok(()) => return created(upload, issued),
                Err(problem) if problem.code == Code::Conflict => upload.read().await?,
                Err(problem) => return Err(problem),
            }
        }
    };
    let (meta, length) = match stored.ok_or_else(link::already_used)? {
        Stored::Draft(Draft { mark, meta, .. }) => (meta, mark.length),
        Stored::File { meta, length } => (meta, length),
    };
    if (length, &meta.name, &meta.mime) != (draft.mark.length, &draft.meta.name, &draft.meta.mime) {
        return Err(link::already_used());
    }
    created(upload, issued)
}

/// The draft without chunks that the request asks for, if its link permits that.
fn first_draft(upload: &Upload, request: &Parts) -> Result<Draft, Problem> {
    let Upload { port, volume, .. } = upload;
    if !volume.ttl().is_none() || volume.collection().is_s3() {
        return Err(invalid(
            "a file with a ttl or in the collection s3 cannot be sent by tus: use PUT",
        ));
    }
    let length = byte_count(&request.headers, &LENGTH)?;
    let max_needle_bytes = port.settings.max_needle_bytes;
    let permitted_bytes =
        link::of(request).and_then(|link| link.max_bytes).unwrap_or(max_needle_bytes);
    let max_bytes = permitted_bytes.min(max_needle_bytes * MAX_NEEDLES);
    if length > max_bytes {
        let text = format!(
            "the upload exceeds this link's limit of {}; nothing was stored",
            ByteSize(max_bytes)
        );
        return Err(Problem::new(Code::TooLarge, text));
    }
    let mut info = file_info(&request.headers)?;
    link::check_file(request, &mut info)?;
    let present = |bytes: Bytes| (!bytes.is_empty()).then_some(bytes);
    let meta = NeedleMeta {
        name: present(info.name),
        mime: present(info.mime),
        pairs: link::pairs(request, volume)?,
        ..NeedleMeta::default()
    };
    Ok(Draft { mark: DraftMark { length, upload: UploadId::random() }, meta, chunks: Vec::new() })
}

/// The location is relative, so it holds behind a proxy.
fn created(upload: &Upload, issued: &Issued) -> Result<Response, Problem> {
    let location = HeaderValue::try_from(format!("{}?jwt={}", upload.fid, issued.token));
    let location = location.map_err(|_| invalid("the link is not valid in a header"))?;
    Ok((StatusCode::CREATED, [(header::LOCATION, location)]).into_response())
}
