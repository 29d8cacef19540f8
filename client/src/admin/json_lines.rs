//! Reads a server's response of JSON lines, as it arrives.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use futures_util::StreamExt;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// How long a server may send nothing.
pub(crate) const SILENCE_LIMIT: Duration = Duration::from_secs(120);

pub(crate) struct JsonLines {
    pieces: BodyDataStream,
    /// The start of a line whose end has not arrived.
    partial_line: Vec<u8>,
}

/// Whole lines.
pub(crate) struct Lines(pub(crate) Vec<u8>);

impl JsonLines {
    pub(crate) fn new(body: Body) -> Self {
        Self { pieces: body.into_data_stream(), partial_line: Vec::new() }
    }

    /// The next lines. A response has a last line that says so, and its end is therefore an error.
    pub(crate) async fn next(&mut self) -> Result<Lines, String> {
        loop {
            let piece = match timeout(SILENCE_LIMIT, self.pieces.next()).await {
                Ok(Some(Ok(piece))) => piece,
                Ok(Some(Err(error))) => return Err(format!("its response broke off: {error}")),
                Ok(None) => return Err("its response ends too early".to_owned()),
                Err(_) => return Err("it has stalled".to_owned()),
            };
            let Some(last) = piece.iter().rposition(|byte| *byte == b'\n') else {
                self.partial_line.extend_from_slice(&piece);
                continue;
            };
            let (ends, rest) = piece.split_at(last + 1);
            let mut lines = std::mem::replace(&mut self.partial_line, rest.to_vec());
            lines.extend_from_slice(ends);
            return Ok(Lines(lines));
        }
    }
}

impl Lines {
    pub(crate) fn parsed<T: DeserializeOwned>(&self) -> impl Iterator<Item = Result<T, String>> {
        let values = serde_json::Deserializer::from_slice(&self.0).into_iter();
        values.map(|value| value.map_err(|error| format!("its response is invalid: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn only_whole_lines_are_read_however_the_response_is_cut_into_pieces() {
        let response = "[1]\n  [2,3]\n[]\n[4]";
        for piece_bytes in 1..=response.len() {
            let pieces = response.as_bytes().chunks(piece_bytes).map(Ok::<_, std::io::Error>);
            let mut reader = JsonLines::new(Body::from_stream(stream::iter(pieces)));
            let mut read = Vec::new();
            let error = loop {
                match reader.next().await {
                    Ok(lines) => read.extend(lines.parsed::<Vec<u8>>().map(Result::unwrap)),
                    Err(error) => break error,
                }
            };
            assert_eq!(read, [vec![1], vec![2, 3], vec![]]);
            assert_eq!(error, "its response ends too early");
        }
    }
}
