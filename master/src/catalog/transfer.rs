//! All rows on their way to a master that lacks more of the log than there is still: a line of JSON each,
//! behind one that says how far they have the log.

use std::{io, sync::Arc};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use dulse_catalog::{FeatureLevel, row_stream::RowWriter};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{
    file::failed,
    rows::{Catalog, Change},
};

/// Bytes that are sent at a time.
const PIECE_BYTES: usize = 64 << 10;
/// Pieces that wait for the other side.
const PIECES: usize = 16;

type Line = (Arc<str>, u64, Arc<str>);

impl Catalog {
    /// All rows, as they are sent.
    pub(crate) fn send(&self, level: FeatureLevel) -> Body {
        let (pieces, taken) = mpsc::channel(PIECES);
        let catalog = self.clone();
        // It ends when nobody takes any more.
        drop(spawn_blocking(move || {
            if let Err(error) = catalog.send_to(&pieces, level) {
                // Whoever is gone needs no reason.
                let _ = pieces.blocking_send(Err(error));
            }
        }));
        let pieces = stream::unfold(taken, async |mut taken| Some((taken.recv().await?, taken)));
        Body::from_stream(pieces)
    }

    fn send_to(
        &self,
        pieces: &mpsc::Sender<io::Result<Bytes>>,
        level: FeatureLevel,
    ) -> io::Result<()> {
        self.write()?;
        let (applied, rows) = self.whole()?;
        let mut writer = match level {
            FeatureLevel::INITIAL => RowWriter::without_end_marker(applied)?,
            _ => RowWriter::new(applied)?,
        };
        let rows = rows.map(|rows| rows.range::<&str>(..)).transpose();
        for row in rows.map_err(failed)?.into_iter().flatten() {
            let (key, value) = row.map_err(failed)?;
            writer.push(key.value(), &super::file::row(value.value()))?;
            if let Some(piece) = writer.take(PIECE_BYTES) {
                pieces.blocking_send(Ok(piece)).map_err(io::Error::other)?;
            }
        }
        pieces.blocking_send(writer.finish()).map_err(io::Error::other)
    }

    /// Takes the rows that another master sends, unless there are later ones here.
    pub(crate) async fn receive(&self, sent: Body) -> io::Result<()> {
        let mut sent = sent.into_data_stream().map_err(io::Error::other);
        let (lines, taken) = mpsc::channel::<io::Result<Bytes>>(PIECES);
        let catalog = self.clone();
        let written = spawn_blocking(move || {
            let mut lines = Lines { pieces: taken, left: BytesMut::new() };
            let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
            let applied = serde_json::from_slice(&first)?;
            let rows = lines.map(|line| {
                let (key, revision, value): Line = serde_json::from_slice(&line?)?;
                Ok((key, Change { revision, value: Some(value) }))
            });
            catalog.replace(applied, rows)
        });
        while let Some(piece) = sent.next().await {
            if lines.send(piece).await.is_err() {
                break;
            }
        }
        drop(lines);
        written.await.map_err(io::Error::from).flatten()
    }
}

/// Lines of what comes in pieces.
struct Lines {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    left: BytesMut,
}

impl Iterator for Lines {
    type Item = io::Result<BytesMut>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(end) = self.left.iter().position(|byte| *byte == b'\n') {
                let line = self.left.split_to(end + 1);
                return Some(Ok(line));
            }
            match self.pieces.blocking_recv() {
                Some(Ok(piece)) => self.left.extend_from_slice(&piece),
                Some(Err(error)) => return Some(Err(error)),
                None if self.left.is_empty() => return None,
                None => return Some(Err(io::ErrorKind::UnexpectedEof.into())),
            }
        }
    }
}
