//! Forms whose lines end in a bare LF, as hand-written clients send them. Pure.
//!
//! The first boundary line decides. In an LF form, boundaries and part headers get the CR that the parser
//! requires. The data of a part is never changed.

use bytes::Bytes;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// Before the first boundary.
    Preamble,
    /// On the line of the first boundary.
    FirstBoundary,
    /// The form has standard line ends, and passes through.
    Standard,
    /// From a boundary to the next empty line.
    Headers {
        is_line_empty: bool,
    },
    Data,
}

/// In an LF form, a CR before a boundary could be data or framing, and so could a missing empty line.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the multipart form has ambiguous line ends: use CRLF after each header and before each \
     boundary"
)]
pub(super) struct AmbiguousForm;

/// Converts one form, piece by piece.
#[derive(Debug)]
pub(super) struct LineEnds {
    /// `\n--BOUNDARY`. Only its first byte is an LF, so a failed match never has to back up.
    delimiter: Vec<u8>,
    /// How much of the delimiter the input ends with. In [`State::Data`] these bytes are held back.
    matched: usize,
    /// Whether the match began with the LF that ended the part's headers.
    is_at_data_start: bool,
    state: State,
}

impl LineEnds {
    pub(super) fn new(boundary: &str) -> Self {
        let delimiter = format!("\n--{boundary}").into_bytes();
        Self { delimiter, matched: 1, is_at_data_start: false, state: State::Preamble }
    }

    /// The next piece of the converted form, which may be empty.
    pub(super) fn convert(&mut self, piece: Bytes) -> Result<Bytes, AmbiguousForm> {
        let mut output = Vec::new();
        for byte in piece.iter().copied() {
            match self.state {
                // No state that leads here changes anything.
                State::Standard => return Ok(piece),
                State::Headers { .. } if byte == b'\r' => return Err(AmbiguousForm),
                State::Preamble => self.in_preamble(byte, &mut output),
                State::FirstBoundary | State::Headers { .. } => self.in_headers(byte, &mut output),
                State::Data => self.in_data(byte, &mut output)?,
            }
        }
        Ok(output.into())
    }

    fn continues_match(&self, byte: u8) -> bool {
        self.delimiter.get(self.matched) == Some(&byte)
    }

    fn in_preamble(&mut self, byte: u8, output: &mut Vec<u8>) {
        output.push(byte);
        self.matched =
            if self.continues_match(byte) { self.matched + 1 } else { usize::from(byte == b'\n') };
        if self.matched == self.delimiter.len() {
            (self.state, self.matched) = (State::FirstBoundary, 0);
        }
    }

    fn in_headers(&mut self, byte: u8, output: &mut Vec<u8>) {
        if byte == b'\n' {
            output.push(b'\r');
        }
        output.push(byte);
        self.state = match (self.state, byte) {
            (State::FirstBoundary, b'\r') => State::Standard,
            (State::Headers { is_line_empty: true }, b'\n') => {
                (self.matched, self.is_at_data_start) = (1, true);
                State::Data
            }
            (_, b'\n') => State::Headers { is_line_empty: true },
            (State::FirstBoundary, _) => self.state,
            _ => State::Headers { is_line_empty: false },
        };
    }

    fn in_data(&mut self, byte: u8, output: &mut Vec<u8>) -> Result<(), AmbiguousForm> {
        if self.matched > 0 && !self.continues_match(byte) {
            output.extend_from_slice(
                &self.delimiter[usize::from(self.is_at_data_start)..self.matched],
            );
            (self.matched, self.is_at_data_start) = (0, false);
        }
        if !self.continues_match(byte) {
            output.push(byte);
            return Ok(());
        }
        self.matched += 1;
        if self.matched == self.delimiter.len() {
            if self.is_at_data_start {
                return Err(AmbiguousForm);
            }
            output.push(b'\r');
            output.extend_from_slice(&self.delimiter);
            (self.state, self.matched) = (State::Headers { is_line_empty: false }, 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn convert(form: &str, piece_len: usize) -> Option<String> {
        let mut line_ends = LineEnds::new("XX");
        let pieces = form.as_bytes().chunks(piece_len).map(Bytes::copy_from_slice);
        let pieces: Option<Vec<Bytes>> =
            pieces.map(|piece| line_ends.convert(piece).ok()).collect();
        Some(String::from_utf8(pieces?.concat()).unwrap())
    }

    proptest! {
        #[test]
        fn fuzz_line_ends_change_framing_and_never_data(
            parts in vec("(\r|\n|-|\n--Xy|\n--|a){0,12}", 1..4),
            noise in "(\r|\n|-|X|\n--XX|a){0,30}",
            piece_len in 1..80_usize,
        ) {
            let form = |end: &str| {
                let part = |data| format!("--XX{end}A: b{end}{end}{data}{end}");
                format!("preamble\n{}--XX--{end}", parts.iter().map(part).collect::<String>())
            };
            prop_assert_eq!(convert(&form("\n"), piece_len), Some(form("\r\n")));
            prop_assert_eq!(convert(&form("\r\n"), piece_len), Some(form("\r\n")));
            let converted = convert(&noise, piece_len);
            let plain = |text: &str| text.replace('\r', "");
            prop_assert!(converted.iter().all(|text| plain(&noise).starts_with(&plain(text))));
            prop_assert_eq!(converted, convert(&noise, usize::MAX));
        }
    }
}
