//! The Files pages: `/ui/fids` uploads files, and `/ui/fids?fid=FID` shows one file.
//!
//! These pages show only what any web page can see with the fid API. The master reads a file's
//! headers from a public port without a token, and never reads its data. The browser previews the
//! file at its `fileUrl`. A delete and an undelete are an administrator's actions.

use std::time::Duration;

use askama::Template;
use axum::{
    body::Body,
    extract::State,
    http::{HeaderMap, Request, StatusCode, header, request::Parts},
};
use dulse_master_core::http::{
    client_location::for_client, lookup::holders, params::Params, render::Reply, state::HttpState,
};
use dulse_shared::{
    id::Fid,
    net::{
        pages::{PageFrame, page},
        peer::PeerError,
    },
    shell::ShellCommand,
    terminal::prose,
    wire::{Code, Problem},
};
use percent_encoding::percent_decode_str;

use super::{
    file_metadata::{FileMetadata, MAX_IMAGE_BYTES, Preview},
    frame::frame,
    ui::{FILES_POLICY, own_address},
    volume_detail::{VolumeDetail, detail_of},
};

/// The timeout of a `HEAD` request to one replica. Up to `MAX_ASKED` replicas are tried in turn.
const HEAD_LIMIT: Duration = Duration::from_secs(3);
const MAX_ASKED: usize = 3;

/// What a browser may do with the fid API.
#[derive(Clone, Copy)]
enum Access {
    Full,
    /// The browser can only read, because writes need tokens, which no web page gets.
    ReadOnly,
    /// The browser can neither read nor write, because reads need tokens too.
    TokensOnly,
    S3Only,
}

#[derive(Template)]
#[template(path = "fids.html")]
struct UploadPage {
    frame: PageFrame,
    access: Access,
    /// Whether an undelete needs no sign-in.
    is_owner: bool,
    /// The cluster's id, because a browser may remember uploads to an earlier cluster at the same
    /// address.
    cluster: String,
    max_bytes: u64,
    submit_url: ShellCommand,
}

#[derive(Template)]
#[template(path = "fid.html")]
struct FilePage {
    frame: PageFrame,
    /// Whether a delete or an undelete needs no sign-in.
    is_owner: bool,
    cluster: String,
    /// The requested fid, or the text as entered if it is not a valid fid.
    fid: String,
    file: Result<StoredFile, Problem>,
    detail: Option<VolumeDetail>,
    max_image_bytes: u64,
}

struct StoredFile {
    /// The file's URL without a scheme, like every address in the API. Behind a proxy, only the
    /// browser knows the scheme.
    url: String,
    metadata: FileMetadata,
}

impl Access {
    fn of(state: &HttpState) -> Self {
        match (&state.tokens.read, &state.tokens.write) {
            _ if state.s3_only => Self::S3Only,
            (Some(_), _) => Self::TokensOnly,
            (None, Some(_)) => Self::ReadOnly,
            (None, None) => Self::Full,
        }
    }

    const fn may_read(self) -> bool {
        matches!(self, Self::Full | Self::ReadOnly)
    }
}

impl FilePage {
    fn name(&self) -> &str {
        let file = self.file.as_ref().ok();
        file.and_then(|file| file.metadata.name.as_deref()).unwrap_or(&self.fid)
    }

    fn is_missing(&self) -> bool {
        self.file.as_ref().is_err_and(|problem| problem.code == Code::NotFound)
    }
}

pub(super) async fn files(State(state): State<HttpState>, params: Params, request: Parts) -> Reply {
    let headers = &request.headers;
    let frame = frame("Files", &request.uri);
    let access = Access::of(&state);
    let cluster = state.cluster.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let is_owner = state.cluster.access.trusted_clients().is_owners_browser(&request);
    let asked = params.value("fid");
    let (html, status) = if let Some(asked) = asked.filter(|_| access.may_read()) {
        let fid = fid_in(asked);
        let file = match fid {
            Some(fid) => describe(&state, fid, headers).await,
            None => Err(Problem::new(
                Code::BadFid,
                "this is neither a fid, such as 3,01637037d6, nor a fileUrl",
            )),
        };
        let status = file.as_ref().map_or_else(|problem| problem.code.status(), |_| 200);
        let detail = fid.and_then(|fid| detail_of(&state, fid.volume).ok());
        let fid = fid.map_or_else(|| asked.to_owned(), |fid| fid.to_string());
        let max_image_bytes = MAX_IMAGE_BYTES;
        (FilePage { frame, is_owner, cluster, fid, file, detail, max_image_bytes }.render(), status)
    } else {
        let submit_url = state.relay.http.url(&own_address(&state, headers), "/submit");
        let submit_url = ShellCommand::only_arg(submit_url);
        let max_bytes = state.max_needle_bytes;
        let status = if asked.is_some() { Code::Forbidden.status() } else { 200 };
        (UploadPage { frame, access, is_owner, cluster, max_bytes, submit_url }.render(), status)
    };
    let mut response = page(html)?;
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, FILES_POLICY);
    Ok(response)
}

/// Parses a fid from `text`, which is either a fid or any URL of a file. The URL's host is ignored.
fn fid_in(text: &str) -> Option<Fid> {
    let path = text.trim().split(['?', '#']).next()?;
    let path = percent_decode_str(path).decode_utf8().ok()?;
    let parse = |text: &str| text.split('.').next()?.parse::<Fid>().ok();
    let segments: Vec<&str> = path.split('/').collect();
    // In `/VOLUME/KEY/NAME`, the name may look like a fid too.
    let mut pairs = segments.iter().zip(segments.iter().skip(1));
    let split = pairs.find_map(|(volume, key)| {
        volume
            .bytes()
            .all(|byte| byte.is_ascii_digit())
            .then(|| parse(&format!("{volume},{key}")))?
    });
    split.or_else(|| parse(segments.last()?))
}

/// Fetches a file's metadata with `HEAD`, trying replicas in turn until one returns it, reports it
/// missing or denies access.
async fn describe(state: &HttpState, fid: Fid, headers: &HeaderMap) -> Result<StoredFile, Problem> {
    let mut failures = Vec::new();
    for place in holders(&state.cluster, fid.volume).await?.iter().take(MAX_ASKED) {
        let request = Request::head(format!("/{fid}")).body(Body::empty());
        match state.relay.http.send(&place.url, request, HEAD_LIMIT).await {
            Ok(response) => {
                let public_url = for_client(place, headers).public_url;
                return Ok(StoredFile {
                    url: format!("{public_url}/{fid}"),
                    metadata: FileMetadata::of(response.headers()),
                });
            }
            Err(PeerError::Refused { status: 404, .. }) => {
                let message = "no file has this fid: it was deleted, has expired, or is mistyped";
                return Err(Problem::new(Code::NotFound, message));
            }
            Err(PeerError::Refused { status: 401 | 403, .. }) => {
                let message = "access is denied: the data belongs to an S3 object, or its server \
                               requires a token or runs with --s3-only";
                return Err(Problem::new(Code::Forbidden, message));
            }
            // The response to HEAD has no message.
            Err(PeerError::Refused { status, .. }) => {
                failures.push(format!("{} returned status {status}", place.url));
            }
            Err(error) => failures.push(error.to_string()),
        }
    }
    let message = format!("no replica can serve the file: {}", prose(failures.join("; ")));
    Err(Problem::new(Code::VolumeUnavailable, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fid_is_found_in_every_form_of_its_url() {
        for text in [
            " 3,01637037d6\n",
            "10.0.0.1:8080/3,01637037d6",
            "https://files.example/3%2C01637037d6.jpg?width=1#top",
            "http://[::1]:8080/3/01637037d6.jpg",
            "files.example/3/01637037d6/4,02637037d6",
        ] {
            assert_eq!(fid_in(text), "3,01637037d6".parse().ok(), "{text}");
        }
        for text in ["", "photo.jpg", "3,", "3/", "%ff,01637037d6", "http://host/?3,01637037d6"] {
            assert_eq!(fid_in(text), None, "{text}");
        }
    }
}
