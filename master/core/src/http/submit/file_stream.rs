//! The bytes of the file in a large upload, whether the body is the file or a form.
//!
//! The stream ends only once the whole body has proved valid, so its end permits storing the file.

use axum::http::{HeaderMap, request::Parts};
use bytes::{Bytes, BytesMut};
use dulse_shared::{
    form::{FileEvent, FileInfo, FileReader, FormFields, check_md5, is_form},
    net::incoming::max_body_bytes,
    size::ByteSize,
    wire::{Code, Problem},
};
use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use md5::{Digest, Md5};

/// How much of a part without a file name is held back, in case a later part is the file.
const MAX_HELD_BYTES: usize = 64 << 10;

pub(super) struct FileStream<'a> {
    body: FileBody<'a>,
    pub(super) info: FileInfo,
    /// The file's first bytes, which were read to choose its part.
    held: Bytes,
    md5: Option<Md5>,
    file_bytes: u64,
}

struct FileBody<'a> {
    pieces: BoxStream<'a, Result<Bytes, Problem>>,
    form: Option<FileReader>,
    received_bytes: u64,
    max_file_bytes: u64,
}

impl<'a> FileStream<'a> {
    /// Reads the body up to the start of its file.
    pub(super) async fn open(
        request: &Parts,
        pieces: BoxStream<'a, Result<Bytes, Problem>>,
        max_file_bytes: u64,
    ) -> Result<Self, Problem> {
        let pieces = pieces.fuse().boxed();
        let mut body = FileBody { pieces, form: None, received_bytes: 0, max_file_bytes };
        let (info, held) = if is_form(request)? {
            let query = request.uri.query().unwrap_or_default().to_owned();
            let fields = FormFields { query, is_submit: true };
            body.form = Some(FileReader::new(&request.headers, fields)?);
            let (part, held) = body.choose_part().await?;
            (FileInfo::of_part(&part, &request.headers)?, held)
        } else {
            (FileInfo::of_body(&request.headers, "")?, Bytes::new())
        };
        let md5 = info.content_md5.is_some().then(Md5::new);
        Ok(Self { body, info, held, md5, file_bytes: 0 })
    }

    /// The file's next bytes, which are never empty. `None` at the end of a valid body.
    pub(super) async fn next_piece(&mut self) -> Result<Option<Bytes>, Problem> {
        let mut piece = std::mem::take(&mut self.held);
        while piece.is_empty() {
            piece = match self.body.next_event().await? {
                Some(FileEvent::Data(piece)) => piece,
                Some(FileEvent::Candidate(_)) => return Err(outranked()),
                None => return self.check_md5().map(|()| None),
            };
        }
        self.file_bytes += piece.len() as u64;
        if self.file_bytes > self.body.max_file_bytes {
            return Err(exceeds(self.body.max_file_bytes));
        }
        if let Some(md5) = &mut self.md5 {
            md5.update(&piece);
        }
        Ok(Some(piece))
    }

    fn check_md5(&mut self) -> Result<(), Problem> {
        match self.md5.take().zip(self.info.content_md5.as_ref()) {
            Some((md5, expected)) => check_md5(&md5.finalize(), expected),
            None => Ok(()),
        }
    }
}

impl FileBody<'_> {
    /// Reads a form until one part is certain to be the file, or is too long to hold back. Returns its
    /// headers and its first bytes.
    async fn choose_part(&mut self) -> Result<(HeaderMap, Bytes), Problem> {
        let mut part = HeaderMap::new();
        let mut held = BytesMut::new();
        while held.len() <= MAX_HELD_BYTES
            && !self.form.as_ref().is_some_and(FileReader::is_candidate_final)
        {
            match self.next_event().await? {
                Some(FileEvent::Candidate(headers)) => (part, held) = (headers, BytesMut::new()),
                Some(FileEvent::Data(piece)) => held.extend_from_slice(&piece),
                None => break,
            }
        }
        Ok((part, held.freeze()))
    }

    async fn next_event(&mut self) -> Result<Option<FileEvent>, Problem> {
        let Some(form) = &mut self.form else {
            return Ok(self.pieces.try_next().await?.map(FileEvent::Data));
        };
        loop {
            if let Some(event) = form.next_event()? {
                return Ok(Some(event));
            }
            let Some(piece) = self.pieces.try_next().await? else {
                return form.finish().map(|()| None);
            };
            self.received_bytes += piece.len() as u64;
            if self.received_bytes > max_body_bytes(self.max_file_bytes) {
                return Err(exceeds(self.max_file_bytes));
            }
            form.push(piece);
        }
    }
}

pub(super) fn exceeds(max_file_bytes: u64) -> Problem {
    let message = format!(
        "the upload exceeds the limit of /submit, which is {}; nothing was stored: upload the file \
         with `dulse put`",
        ByteSize(max_file_bytes)
    );
    Problem::new(Code::TooLarge, message)
}

fn outranked() -> Problem {
    let message = format!(
        "a field of over {} precedes the file in this large form; nothing was stored: send the file \
         first",
        ByteSize(MAX_HELD_BYTES as u64)
    );
    Problem::new(Code::BadMultipart, message)
}
