//! Finds the file in an uploaded form, piece by piece. Pure.
//!
//! The file is the part that most clearly looks like one, whatever its field is called. A form in
//! which two parts could be the file is refused. That is known only at the form's end, so nothing may
//! be stored before [`FileReader::finish`] has succeeded.

use std::cmp::Ordering;

use bytes::Bytes;
use http::{HeaderMap, Method, request::Parts};

use super::{
    Event, FormError, FormParser, Parameters, excerpt,
    fields::{FileLikelihood, FormFields, MAX_PARAMETER_BYTES, PartRole},
    file_info::{check_form, content_type, has_type, invalid},
};
use crate::wire::{Code, Problem};

/// The maximum number of parts in a form. An upload has one file, plus the other fields of a web
/// form.
const MAX_PARTS: usize = 500;

#[derive(Debug)]
pub enum FileEvent {
    /// A part begins that is the file, unless another such event follows. It has these headers.
    Candidate(HeaderMap),
    /// More data of the last candidate; never empty.
    Data(Bytes),
}

#[derive(Debug)]
enum Part {
    Ignored,
    Candidate,
    /// A field with this name, and as much of its value as has been read.
    Parameter(&'static str, Vec<u8>),
}

#[derive(Debug)]
pub struct FileReader {
    parser: FormParser,
    fields: FormFields,
    current: Part,
    parts: usize,
    best_rank: Option<FileLikelihood>,
    is_tied: bool,
    has_field: bool,
    is_candidate_empty: bool,
}

/// Whether an upload's body is a multipart form. Only a POST can be one, and a POST without a content
/// type is assumed to be.
pub fn is_form(request: &Parts) -> Result<bool, Problem> {
    if request.method == Method::POST {
        let kind = content_type(&request.headers).to_ascii_lowercase();
        return Ok(kind.is_empty() || memchr::memmem::find(&kind, b"form-data").is_some());
    }
    // A PUT of a form is ambiguous: the sender may mean the file in it, or the form itself.
    if boundary(&request.headers).is_some() {
        let why = "a PUT stores its body as it is: send a multipart form with POST, or give the \
                   body another type";
        return Err(invalid("Content-Type", why));
    }
    Ok(false)
}

/// The boundary of a multipart form. `None` unless the content type is `multipart/form-data` and
/// has a boundary.
pub fn boundary(request: &HeaderMap) -> Option<Vec<u8>> {
    if !has_type(request, "multipart/form-data") {
        return None;
    }
    Parameters::parse(content_type(request)).boundary().map(<[u8]>::to_vec)
}

impl FileReader {
    /// Checks the headers of a request whose body is a form.
    pub fn new(request: &HeaderMap, fields: FormFields) -> Result<Self, Problem> {
        let boundary = boundary(request).ok_or_else(|| {
            bad_form(format!(
                "invalid Content-Type {:?}: expected multipart/form-data with a boundary (curl -F \
                 file=@FILE), or the file's own type for a raw upload",
                excerpt(content_type(request))
            ))
        })?;
        check_form(request)?;
        Ok(Self {
            parser: FormParser::new(&boundary),
            fields,
            current: Part::Ignored,
            parts: 0,
            best_rank: None,
            is_tied: false,
            has_field: false,
            is_candidate_empty: true,
        })
    }

    pub fn push(&mut self, piece: Bytes) {
        self.parser.push(piece);
    }

    /// Returns the next event, or `None` until more input is pushed.
    pub fn next_event(&mut self) -> Result<Option<FileEvent>, Problem> {
        while let Some(event) = self.parser.next_event().map_err(unreadable)? {
            match (event, &mut self.current) {
                (Event::Part(headers), _) => {
                    self.current = self.classify(&headers)?;
                    if matches!(self.current, Part::Candidate) {
                        return Ok(Some(FileEvent::Candidate(headers)));
                    }
                }
                (Event::Data(data), Part::Candidate) => {
                    self.is_candidate_empty = false;
                    return Ok(Some(FileEvent::Data(data)));
                }
                (Event::Data(data), Part::Parameter(_, value)) => {
                    let room = (MAX_PARAMETER_BYTES + 1).saturating_sub(value.len());
                    value.extend(data.iter().take(room));
                }
                (Event::PartEnd, Part::Parameter(name, value)) => {
                    self.fields.check_parameter(name, value)?;
                }
                (Event::Data(_) | Event::PartEnd, _) => {}
            }
        }
        Ok(None)
    }

    /// Whether no later part can take the last candidate's place.
    pub fn is_candidate_final(&self) -> bool {
        self.best_rank == Some(FileLikelihood::NamedFile)
    }

    /// Checks that the form is complete, and that the last candidate is its only file. Call it after
    /// all events have been taken.
    pub fn finish(&self) -> Result<(), Problem> {
        self.parser.finish().map_err(unreadable)?;
        // A browser sends an unused file input as an empty unnamed file, and the content may then
        // be in a field.
        let is_unused_input =
            self.best_rank == Some(FileLikelihood::UnnamedFile) && self.is_candidate_empty;
        if self.is_tied || (is_unused_input && self.has_field) {
            return Err(bad_form(
                "several parts of the multipart form could be the file; nothing was stored: give \
                 the file's part a filename",
            ));
        }
        if self.best_rank.is_none() {
            return Err(bad_form("the multipart form has no file: send one"));
        }
        Ok(())
    }

    fn classify(&mut self, headers: &HeaderMap) -> Result<Part, Problem> {
        self.parts += 1;
        if self.parts > MAX_PARTS {
            return Err(bad_form(format!("the multipart form has more than {MAX_PARTS} parts")));
        }
        let rank = match self.fields.role(headers)? {
            PartRole::Candidate(rank) => rank,
            PartRole::Parameter(name) => return Ok(Part::Parameter(name, Vec::new())),
        };
        self.has_field |= rank == FileLikelihood::Field;
        match Some(rank).cmp(&self.best_rank) {
            Ordering::Greater => {
                (self.best_rank, self.is_tied, self.is_candidate_empty) = (Some(rank), false, true);
                return Ok(Part::Candidate);
            }
            Ordering::Equal if rank == FileLikelihood::NamedFile => {
                return Err(bad_form(
                    "the multipart form has several files; nothing was stored: send one file per \
                     request",
                ));
            }
            Ordering::Equal => self.is_tied = true,
            Ordering::Less => {}
        }
        Ok(Part::Ignored)
    }
}

fn bad_form(message: impl Into<String>) -> Problem {
    Problem::new(Code::BadMultipart, message)
}

fn unreadable(cause: FormError) -> Problem {
    bad_form(format!(
        "invalid multipart form: {cause}; nothing was stored: correct the form, or PUT the raw file"
    ))
}
