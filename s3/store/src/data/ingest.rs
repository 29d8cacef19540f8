//! Streams a request body into needles, several at a time, and verifies its length and checksums.
//!
//! The last bytes are held back until the body is verified, so a rebuild never finds a complete
//! copy of an invalid body.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::body::{Body, HttpBody, to_bytes};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{BoxStream, FuturesOrdered},
};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    checksums::{self, Digests, Hasher},
    copy::SourceNeedles,
    encryption::segments::{Encryptor, stored_size},
    fids::NewNeedle,
    needle_write::{CONCURRENT_PIECES, store_needle},
    needles::{BUFFERED_BYTES, NeedleBody},
    record::Record,
    retained::RetainedBody,
    shared_md5::SharedMd5,
    storage::Storage,
};
use crate::{
    error::{Error, Result},
    metadata::{
        encryption::envelope::Sse,
        object::upload_rows::UploadRows,
        rows::{Bucket, Checksums, Object, Piece},
    },
};

/// An upload's body, with the size, checksums and encryption that the client declared for it.
pub struct Payload {
    pub body: BoxStream<'static, io::Result<Bytes>>,
    pub size: u64,
    /// The declared Content-MD5, in base64.
    pub md5: Option<String>,
    pub checksums: Checksums,
    /// The checksum algorithms to compute in addition to those in `checksums`.
    pub algorithms: Vec<String>,
    /// Returns the checksums in the request's trailer. It is called after the body has been read.
    pub trailer: Option<Box<dyn FnOnce() -> Result<Checksums> + Send>>,
    /// A callback that can inspect and reject the new version. It runs before the body is read, and
    /// before each commit attempt.
    pub on_version: Option<VersionHook>,
    /// The rows that were read to authorize the upload, which saves a round trip to read them
    /// again.
    pub authorized_rows: Option<Box<UploadRows>>,
    pub sse: Option<Sse>,
    /// For a copy: the needles that hold the same bytes as `body`.
    pub source_needles: Option<Box<SourceNeedles>>,
}

/// A callback that inspects an upload's bucket and new version. Returning an error cancels the
/// upload.
pub type VersionHook = Box<dyn Fn(&Bucket, &Object) -> Result<()> + Send + Sync>;

impl Payload {
    pub fn new(body: Body, size: u64) -> Self {
        let body = body.into_data_stream().map(|data| data.map_err(io::Error::other)).boxed();
        Self {
            body,
            size,
            md5: None,
            checksums: Checksums::new(),
            algorithms: Vec::new(),
            trailer: None,
            on_version: None,
            authorized_rows: None,
            sse: None,
            source_needles: None,
        }
    }
}

/// A body that has been stored and verified. Its needles are queued for deletion unless they are
/// committed.
pub(crate) struct Ingested {
    pub(crate) data: Vec<Piece>,
    pub(crate) needles: Vec<NewNeedle>,
    pub(crate) etag: String,
    pub(crate) checksums: Checksums,
}

/// An upload's body, encrypted if necessary, from which its needles read their bytes one after
/// another.
struct Source {
    plaintext: Plaintext,
    encryptor: Option<Box<Encryptor>>,
    /// The number of bytes that the needles have read so far.
    position: u64,
    /// The total number of bytes to store, which is the ciphertext's size if the body is encrypted.
    size: u64,
    /// The body's last bytes, which are withheld until it has been verified.
    held_back: Option<Bytes>,
}

/// The body as the client sent it, and its digests so far.
struct Plaintext {
    body: BoxStream<'static, io::Result<Bytes>>,
    /// Bytes that have been received but not yet passed on.
    pending: Bytes,
    md5: SharedMd5,
    hasher: Hasher,
    declared: Declared,
    /// The result of verifying the body, or `None` until the body has ended.
    verified: Option<Result<Digests>>,
}

/// The digests that the client sent, as in [`Payload`].
struct Declared {
    md5: Option<String>,
    checksums: Checksums,
    trailer: Option<Box<dyn FnOnce() -> Result<Checksums> + Send>>,
}

/// The HTTP body of one needle, which reads the next `remaining` bytes of the upload.
struct PieceBody {
    source: Arc<Mutex<Source>>,
    remaining: u64,
    consumed: Arc<Notify>,
}

impl HttpBody for PieceBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.remaining == 0 {
            return Poll::Ready(None);
        }
        let bytes = ready!(self.source.lock().poll_bytes(self.remaining, context))?;
        let bytes = bytes
            .ok_or_else(|| io::Error::other("the upload is shorter than its declared length"))?;
        self.remaining -= bytes.len() as u64;
        if self.remaining == 0 {
            self.consumed.notify_one();
        }
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}

impl Source {
    fn poll_bytes(
        &mut self,
        at_most: u64,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Bytes>>> {
        if self.held_back.is_none() {
            let mut plaintext = |at_most| self.plaintext.poll_bytes(at_most, context);
            let bytes = ready!(match &mut self.encryptor {
                Some(encryptor) => encryptor.poll_bytes(at_most, plaintext),
                None => plaintext(at_most),
            })?;
            let end = self.position + bytes.as_ref().map_or(0, Bytes::len) as u64;
            if end < self.size {
                self.position = end;
                return Poll::Ready(Ok(bytes));
            }
            self.held_back = bytes;
        }
        let verified = ready!(self.plaintext.poll_verified(context));
        self.position = self.size;
        Poll::Ready(verified.map(|()| self.held_back.take()).map_err(io::Error::other))
    }
}

impl Plaintext {
    fn poll_bytes(
        &mut self,
        at_most: u64,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Bytes>>> {
        while self.pending.is_empty() {
            match ready!(self.body.poll_next_unpin(context)) {
                Some(bytes) => self.pending = bytes?,
                None => return Poll::Ready(Ok(None)),
            }
        }
        let len = usize::try_from(at_most).unwrap_or(usize::MAX).min(self.pending.len());
        let bytes = self.pending.split_to(len);
        self.md5.update(&bytes);
        self.hasher.update(&bytes);
        Poll::Ready(Ok(Some(bytes)))
    }

    /// Waits for the end of the body, and verifies its length and digests. Call this after reading
    /// the declared number of bytes.
    fn poll_verified(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let verified = match self.verified.take() {
            Some(verified) => verified,
            None => match ready!(self.poll_bytes(1, context)) {
                Ok(None) => self.verify_digests(),
                Ok(Some(_)) => Err(invalid_body("the upload is longer than its declared length")),
                Err(error) => Err(invalid_body(error)),
            },
        };
        Poll::Ready(self.verified.insert(verified).as_ref().map(drop).map_err(Error::clone))
    }

    /// Reads a body of `size` bytes only for its digests.
    async fn digest_all(&mut self, size: u64) -> Result<Digests> {
        let mut left = size;
        while left > 0 {
            let bytes = poll_fn(|context| self.poll_bytes(left, context)).await;
            let bytes = bytes.map_err(invalid_body)?;
            left -= bytes.ok_or_else(|| invalid_body("the source ends early"))?.len() as u64;
        }
        self.verify_digests()
    }

    fn verify_digests(&mut self) -> Result<Digests> {
        let md5 = self.md5.finish();
        let computed = std::mem::replace(&mut self.hasher, Hasher::new(|_| false)).finish();
        if let Some(trailer) = self.declared.trailer.take() {
            checksums::verify(&trailer()?, &computed)?;
        }
        if let Some(declared) = &self.declared.md5 {
            checksums::verify_one("Content-MD5", declared, &BASE64.encode(md5))?;
        }
        checksums::verify(&self.declared.checksums, &computed)?;
        Ok(Digests { etag: checksums::etag(md5), checksums: computed })
    }
}

fn invalid_body(cause: impl ToString) -> Error {
    Error::IncompleteBody(cause.to_string())
}

pub(crate) async fn ingest(
    storage: &Storage,
    payload: Payload,
    encryptor: Option<Box<Encryptor>>,
    record: &Record,
) -> Result<Ingested> {
    let Payload { body, size, md5, checksums, algorithms, trailer, source_needles, .. } = payload;
    let hasher = Hasher::new(|name| {
        checksums.contains_key(name) || algorithms.iter().any(|wanted| wanted == name)
    });
    let mut plaintext = Plaintext {
        body,
        pending: Bytes::new(),
        md5: SharedMd5::new(size),
        hasher,
        declared: Declared { md5, checksums, trailer },
        verified: None,
    };
    if let (Some(source), None) = (source_needles, &encryptor) {
        // The unread body keeps the source's download registered.
        let Digests { etag, checksums } = match source.digests(&algorithms) {
            Some(digests) => digests,
            None => Box::pin(plaintext.digest_all(size)).await?,
        };
        let (data, needles) = Box::pin(source.copy(storage, record)).await?.into_iter().unzip();
        return Ok(Ingested { data, needles, etag, checksums });
    }
    if size == 0 {
        poll_fn(|context| plaintext.poll_verified(context)).await?;
    }
    // Authentication tags do not count toward the needle size, so that encryption does not add a
    // needle.
    let sizes = [size, storage.sizes.piece_bytes];
    let [size, piece_bytes] = if encryptor.is_some() { sizes.map(stored_size) } else { sizes };
    let source = Source { plaintext, encryptor, position: 0, size, held_back: None };
    let source = Arc::new(Mutex::new(source));
    let pieces = store_pieces(storage, &source, size, piece_bytes, record).await;
    // Report a failed verification first: it also fails the last needle, with an error that does
    // not say why.
    let digests = source.lock().plaintext.verified.take().transpose()?;
    let (data, needles) = pieces?.into_iter().unzip();
    let Digests { etag, checksums } =
        digests.ok_or_else(|| Error::internal("an upload was stored before it was verified"))?;
    Ok(Ingested { data, needles, etag, checksums })
}

/// Stores the source as needles of `piece_bytes`, several at a time. Even an empty body gets a
/// needle, so that a rebuild finds the object.
async fn store_pieces(
    storage: &Storage,
    source: &Arc<Mutex<Source>>,
    size: u64,
    piece_bytes: u64,
    record: &Record,
) -> Result<Vec<(Piece, NewNeedle)>> {
    let mut stored = Vec::new();
    let mut in_flight = FuturesOrdered::new();
    let mut offset = 0;
    loop {
        let remaining = piece_bytes.min(size - offset);
        let consumed = Arc::new(Notify::new());
        let body = PieceBody { source: source.clone(), remaining, consumed: consumed.clone() };
        in_flight.push_back(store_piece(storage, body, Record { offset, ..record.clone() }));
        offset += remaining;
        let may_remain = if offset == size { 0 } else { CONCURRENT_PIECES - 1 };
        // The next needle can start only after this one has read all its bytes from the source.
        let mut is_consumed = false;
        while !is_consumed || in_flight.len() > may_remain {
            tokio::select! {
                biased;
                () = consumed.notified(), if !is_consumed => is_consumed = true,
                Some(piece) = in_flight.next() => {
                    stored.push(piece?);
                    is_consumed |= in_flight.is_empty();
                }
            }
        }
        if offset == size {
            return Ok(stored);
        }
    }
}

async fn store_piece(
    storage: &Storage,
    body: PieceBody,
    record: Record,
) -> Result<(Piece, NewNeedle)> {
    let size = body.remaining;
    let needle = if size <= BUFFERED_BYTES {
        let bytes = to_bytes(Body::new(body), size as usize).await.map_err(invalid_body)?;
        store_bytes(storage, &record, bytes).await?
    } else {
        let body = RetainedBody::new(Body::new(body), size);
        store_needle(storage, &record, size, || body.next_attempt(), || body.may_leave()).await?
    };
    Ok((Piece { fid: needle.fid, size }, needle))
}

pub(crate) async fn store_bytes(
    storage: &Storage,
    record: &Record,
    bytes: Bytes,
) -> Result<NewNeedle> {
    let next_body = || Some(NeedleBody::from(Body::from(bytes.clone())));
    store_needle(storage, record, bytes.len() as u64, next_body, || true).await
}
