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

/// Converts one form, piece by piece.
#[derive(Debug)]
pub(super) struct LineEnds {
    /// `\n--BOUNDARY`. Only its first byte is an LF, so a failed match never has to back up.
    delimiter: Vec<u8>,
    /// How much of the delimiter the input ends with. In [`State::Data`] these bytes are held back.
    matched: usize,
    previous: u8,
    state: State,
}

impl LineEnds {
    pub(super) fn new(boundary: &str) -> Self {
        let delimiter = format!("\n--{boundary}").into_bytes();
        Self { delimiter, matched: 1, previous: b'\n', state: State::Preamble }
    }

    /// The next piece of the converted form, which may be empty.
    pub(super) fn convert(&mut self, piece: Bytes) -> Bytes {
        let mut output = Vec::new();
        for byte in piece.iter().copied() {
            match self.state {
                // No state that leads here changes anything.
                State::Standard => return piece,
                State::Preamble => self.in_preamble(byte, &mut output),
                State::FirstBoundary | State::Headers { .. } => self.in_headers(byte, &mut output),
                State::Data => self.in_data(byte, &mut output),
            }
            self.previous = byte;
        }
        output.into()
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
        if byte == b'\n' && self.previous != b'\r' {
            output.push(b'\r');
        }
        output.push(byte);
        self.state = match (self.state, byte) {
            (State::FirstBoundary, b'\r') => State::Standard,
            (State::Headers { is_line_empty: true }, b'\n') => State::Data,
            (_, b'\n') => State::Headers { is_line_empty: true },
            (State::FirstBoundary, _) | (_, b'\r') => self.state,
            _ => State::Headers { is_line_empty: false },
        };
    }

    fn in_data(&mut self, byte: u8, output: &mut Vec<u8>) {
        if self.matched > 0 && !self.continues_match(byte) {
            output.extend_from_slice(&self.delimiter[..self.matched]);
            self.matched = 0;
        }
        if !self.continues_match(byte) {
            return output.push(byte);
        }
        self.matched += 1;
        if self.matched == self.delimiter.len() {
            output.push(b'\r');
            output.extend_from_slice(&self.delimiter);
            (self.state, self.matched) = (State::Headers { is_line_empty: false }, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn convert(form: &str, piece_len: usize) -> String {
        let mut line_ends = LineEnds::new("XX");
        let pieces = form.as_bytes().chunks(piece_len).map(Bytes::copy_from_slice);
        String::from_utf8(pieces.flat_map(|piece| line_ends.convert(piece)).collect()).unwrap()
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
            prop_assert_eq!(convert(&form("\n"), piece_len), form("\r\n"));
            prop_assert_eq!(convert(&form("\r\n"), piece_len), form("\r\n"));
            let converted = convert(&noise, piece_len);
            prop_assert!(noise.replace('\r', "").starts_with(&converted.replace('\r', "")));
            prop_assert_eq!(converted, convert(&noise, usize::MAX));
        }
    }
}
