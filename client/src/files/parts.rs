//! Cuts the data of a large upload into the parts that become its chunks.

use std::{error::Error, io};

use bytes::{Bytes, BytesMut};
use dulse_shared::size::ByteSize;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};

use super::source::Source;
use crate::error::ClientError;

/// The chunk size. It is raised for a source that would otherwise exceed [`MAX_CHUNKS`].
const CHUNK_BYTES: usize = 4 << 20;
/// The most chunks of one file. Their list must fit the servers' limit for a manifest.
const MAX_CHUNKS: u64 = 10_000;

/// The consecutive parts of a file.
pub(super) type Parts<'a> = BoxStream<'a, Result<Source, ClientError>>;

pub(super) fn split(source: &Source) -> Parts<'_> {
    let chunk_bytes = source.len().div_ceil(MAX_CHUNKS).max(CHUNK_BYTES as u64);
    let part = move |index| Ok(source.part(index * chunk_bytes, chunk_bytes));
    stream::iter(0..source.len().div_ceil(chunk_bytes)).map(part).boxed()
}

/// Collects a stream's bytes into parts in memory, from which an upload can be retried.
pub(super) struct PartReader<'a> {
    data: BoxStream<'a, io::Result<Bytes>>,
    /// What the stream's last item had beyond the last part.
    rest: Bytes,
    has_ended: bool,
    parts: u64,
}

impl<'a> PartReader<'a> {
    pub(super) fn new<B, E>(data: impl Stream<Item = Result<B, E>> + Send + 'a) -> Self
    where
        B: Into<Bytes>,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let data = data.map(|item| item.map(Into::into).map_err(io::Error::other)).boxed();
        Self { data, rest: Bytes::new(), has_ended: false, parts: 0 }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// The next part, which is never empty. Only the last one is short.
    pub(super) async fn next_part(&mut self) -> Result<Option<Source>, ClientError> {
        let mut part = BytesMut::new();
        while part.len() < CHUNK_BYTES && !self.has_ended {
            if self.rest.is_empty() {
                match self.data.next().await {
                    Some(item) => self.rest = item.map_err(unreadable)?,
                    None => self.has_ended = true,
                }
            }
            let len = self.rest.len().min(CHUNK_BYTES - part.len());
            part.extend_from_slice(&self.rest.split_to(len));
        }
        if part.is_empty() {
            return Ok(None);
        }
        self.parts += 1;
        if self.parts > MAX_CHUNKS {
            let limit = ByteSize(MAX_CHUNKS * CHUNK_BYTES as u64);
            let text = format!("it exceeds {limit}: upload it from a file instead");
            return Err(unreadable(io::Error::new(io::ErrorKind::FileTooLarge, text)));
        }
        Ok(Some(part.freeze().into()))
    }

    pub(super) fn into_parts(self) -> Parts<'a> {
        let next = |mut reader: Self| async move {
            Ok(reader.next_part().await?.map(|part| (part, reader)))
        };
        stream::try_unfold(self, next).boxed()
    }
}

fn unreadable(source: io::Error) -> ClientError {
    ClientError::Source { name: "the stream".to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_with_too_many_chunks_is_refused() {
        let data = stream::iter([Ok::<_, io::Error>(vec![0; CHUNK_BYTES + 1])]);
        let mut reader = PartReader { parts: MAX_CHUNKS - 1, ..PartReader::new(data) };
        assert_eq!(reader.next_part().await.unwrap().unwrap().len(), CHUNK_BYTES as u64);
        let error = reader.next_part().await.unwrap_err().to_string();
        assert!(error.contains("upload it from a file"), "{error}");
    }
}
