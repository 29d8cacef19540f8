//! Splits a `multipart/form-data` body into its parts, piece by piece. Pure.
//!
//! The data of a part comes out unchanged, and a form that can be read in two ways is an error.
//! Hand-written clients end lines in a bare LF: the first boundary line decides for the whole form.

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use memchr::memmem::{self, Finder};

use crate::form::text::excerpt;

/// The maximum total size of a form's preamble, boundaries and part headers, which are all
/// buffered.
const MAX_FRAMING_BYTES: usize = 64 << 10;
/// The maximum number of headers in one part. Clients send two or three.
const MAX_PART_HEADERS: usize = 32;

#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub enum FormError {
    #[error(
        "its preamble, boundaries and part headers exceed {} KiB; check that the boundary matches \
         the Content-Type", MAX_FRAMING_BYTES >> 10
    )]
    TooMuchFraming,
    #[error("its line ends are ambiguous: use CRLF after each header and before each boundary")]
    AmbiguousLineEnds,
    #[error("its boundary also occurs in the data: use a random boundary")]
    BoundaryInData,
    #[error("cannot parse the part header {0:?}")]
    Header(String),
    #[error("a part has more than {MAX_PART_HEADERS} headers")]
    TooManyHeaders,
    #[error("it ends before the closing boundary")]
    Incomplete,
}

#[derive(Debug)]
pub enum Event {
    /// A part begins, with these headers.
    Part(HeaderMap),
    /// More data of the current part; never empty.
    Data(Bytes),
    /// The current part is complete.
    PartEnd,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Preamble,
    /// The parser is just after `--BOUNDARY`.
    BoundaryLine,
    Headers,
    DataStart,
    Data,
    Epilogue,
}

#[derive(Debug)]
pub struct FormParser {
    /// The searcher for the delimiter `\n--BOUNDARY`.
    delimiter: Finder<'static>,
    buffer: Bytes,
    state: State,
    /// Whether the form's lines end in CRLF rather than LF. `None` before the end of the first
    /// boundary line.
    is_crlf: Option<bool>,
    /// The header lines of the next part, with folded lines joined.
    header_lines: Vec<Vec<u8>>,
    framing_bytes: usize,
}

impl FormParser {
    pub fn new(boundary: &[u8]) -> Self {
        Self {
            delimiter: Finder::new(&[b"\n--", boundary].concat()).into_owned(),
            buffer: Bytes::new(),
            state: State::Preamble,
            is_crlf: None,
            header_lines: Vec::new(),
            framing_bytes: 0,
        }
    }

    /// Adds input. It is copied only if earlier input is left, so a form of one piece never is.
    pub fn push(&mut self, piece: Bytes) {
        if self.buffer.is_empty() {
            self.buffer = piece;
            return;
        }
        let mut joined = BytesMut::from(std::mem::take(&mut self.buffer));
        joined.extend_from_slice(&piece);
        self.buffer = joined.freeze();
    }

    /// Returns the next event, or `None` until more input is pushed.
    pub fn next_event(&mut self) -> Result<Option<Event>, FormError> {
        loop {
            let buffered = self.buffer.len();
            let event = match self.state {
                State::Preamble => self.skip_preamble().map(|()| None),
                State::BoundaryLine => self.end_boundary_line().map(|()| None),
                State::Headers => self.header_line(),
                State::DataStart => return self.data_start(),
                State::Data => return self.data(),
                State::Epilogue => Ok(None),
            }?;
            if event.is_some() {
                return Ok(event);
            }
            if self.buffer.len() == buffered {
                return self.check_framing(buffered).map(|()| None);
            }
        }
    }

    /// Checks that the form ended properly. Call it after all events have been taken.
    pub fn finish(&self) -> Result<(), FormError> {
        if self.state != State::Epilogue {
            return Err(FormError::Incomplete);
        }
        // What looked like the closing boundary was data, so the file would be cut short.
        if self.delimiter.find(&self.buffer).is_some() {
            return Err(FormError::BoundaryInData);
        }
        if self.is_crlf == Some(false) && self.buffer.starts_with(b"\r") {
            return Err(FormError::AmbiguousLineEnds);
        }
        Ok(())
    }

    fn dash_boundary(&self) -> &[u8] {
        &self.delimiter.needle()[1..]
    }

    fn check_framing(&self, more: usize) -> Result<(), FormError> {
        match self.framing_bytes + more {
            ..=MAX_FRAMING_BYTES => Ok(()),
            _ => Err(FormError::TooMuchFraming),
        }
    }

    fn take_framing(&mut self, len: usize) -> Result<Bytes, FormError> {
        self.check_framing(len)?;
        self.framing_bytes += len;
        Ok(self.buffer.split_to(len))
    }

    /// The next line of framing without its line end, once it is complete.
    fn take_line(&mut self) -> Result<Option<Bytes>, FormError> {
        let Some(end) = memchr::memchr(b'\n', &self.buffer) else { return Ok(None) };
        let mut line = self.take_framing(end + 1)?;
        let has_cr = line.ends_with(b"\r\n");
        // In an LF form, a CR before a boundary could then be data or framing.
        if has_cr && !*self.is_crlf.get_or_insert(true) {
            return Err(FormError::AmbiguousLineEnds);
        }
        self.is_crlf.get_or_insert(false);
        line.truncate(end - usize::from(has_cr));
        Ok(Some(line))
    }

    /// Skips to the first boundary. It need not begin a line, because some clients send a byte
    /// order mark before it.
    fn skip_preamble(&mut self) -> Result<(), FormError> {
        if let Some(at) = memmem::find(&self.buffer, self.dash_boundary()) {
            self.take_framing(at + self.dash_boundary().len())?;
            self.state = State::BoundaryLine;
        }
        Ok(())
    }

    fn end_boundary_line(&mut self) -> Result<(), FormError> {
        if self.buffer.starts_with(b"--") {
            self.take_framing(2)?;
            self.state = State::Epilogue;
        } else if let Some(padding) = self.take_line()? {
            if !padding.trim_ascii().is_empty() {
                return Err(FormError::BoundaryInData);
            }
            self.state = State::Headers;
        }
        Ok(())
    }

    fn header_line(&mut self) -> Result<Option<Event>, FormError> {
        let Some(line) = self.take_line()? else { return Ok(None) };
        match (line.first(), self.header_lines.last_mut()) {
            (None, _) => {
                self.state = State::DataStart;
                let headers = self.header_lines.drain(..).map(|line| parse_header(&line));
                return Ok(Some(Event::Part(headers.collect::<Result<_, _>>()?)));
            }
            (Some(b' ' | b'\t'), Some(folded)) => folded.extend_from_slice(&line),
            _ => self.header_lines.push(line.to_vec()),
        }
        if self.header_lines.len() > MAX_PART_HEADERS {
            return Err(FormError::TooManyHeaders);
        }
        Ok(None)
    }

    /// Handles the start of a part's data. In an empty part, the blank line after the headers may
    /// also be the start of the delimiter.
    fn data_start(&mut self) -> Result<Option<Event>, FormError> {
        if self.buffer.len() < self.dash_boundary().len() {
            return Ok(None);
        }
        if !self.buffer.starts_with(self.dash_boundary()) {
            self.state = State::Data;
            return self.data();
        }
        if self.is_crlf == Some(false) {
            return Err(FormError::AmbiguousLineEnds);
        }
        self.end_part(self.dash_boundary().len())
    }

    fn data(&mut self) -> Result<Option<Event>, FormError> {
        let delimiter_len = self.delimiter.needle().len();
        let len = match self.delimiter.find(&self.buffer) {
            None => self.start_of_partial_delimiter(),
            Some(at) if self.is_crlf == Some(false) || self.buffer[..at].ends_with(b"\r") => {
                let cr_len = usize::from(self.is_crlf == Some(true));
                if at == cr_len {
                    return self.end_part(cr_len + delimiter_len);
                }
                at - cr_len
            }
            // A boundary after a bare LF is data, unless it ends like one of this form's boundary
            // lines.
            Some(at) => match self.buffer.get(at + delimiter_len..at + delimiter_len + 2) {
                None => at,
                Some(b"\r\n") => return Err(FormError::AmbiguousLineEnds),
                Some(_) => at + 1,
            },
        };
        Ok((len > 0).then(|| Event::Data(self.buffer.split_to(len))))
    }

    /// The position of the last bytes if they may be a CR and the start of a delimiter, or else the
    /// buffer's length. Holding back more would make [`Self::push`] copy the next piece.
    fn start_of_partial_delimiter(&self) -> usize {
        let delimiter = self.delimiter.needle();
        let len = self.buffer.len();
        let may_start_delimiter = |at: &usize| {
            let rest = &self.buffer[*at..];
            delimiter.starts_with(rest.strip_prefix(b"\r").unwrap_or(rest))
        };
        (len.saturating_sub(delimiter.len())..len).find(may_start_delimiter).unwrap_or(len)
    }

    fn end_part(&mut self, delimiter_len: usize) -> Result<Option<Event>, FormError> {
        self.take_framing(delimiter_len)?;
        self.state = State::BoundaryLine;
        Ok(Some(Event::PartEnd))
    }
}

fn parse_header(line: &[u8]) -> Result<(HeaderName, HeaderValue), FormError> {
    let parsed = memchr::memchr(b':', line).and_then(|colon| {
        let name = HeaderName::from_bytes(line[..colon].trim_ascii()).ok()?;
        Some((name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?))
    });
    parsed.ok_or_else(|| FormError::Header(excerpt(line)))
}
