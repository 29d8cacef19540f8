//! Classifies the parts of a form: the file, a parameter, or a field of the client's own. Pure.
//!
//! Parameters decide where and how a file is stored before its form is read, so they belong in the
//! query. A field that would set one is refused, unless the query says the same.

use http::HeaderMap;

use super::{
    OCTET_STREAM, Parameters, excerpt,
    file_info::{has_type, invalid, single},
};
use crate::wire::Problem;

const UPLOAD_PARAMETERS: [&str; 3] = ["ttl", "ts", "cm"];
/// The parameters that choose a volume. They matter only to `/submit`, which also assigns the fid.
const PLACEMENT_PARAMETERS: [&str; 6] =
    ["collection", "replication", "disk", "dataCenter", "rack", "dataNode"];
/// The number of bytes after which reading a parameter's form field stops. No valid value is this
/// long.
pub(super) const MAX_PARAMETER_BYTES: usize = 1 << 10;

/// How strongly a form's part appears to be the uploaded file, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum FileLikelihood {
    Field,
    /// A file part without a file name, which is how libraries send a buffer, and browsers an empty
    /// file input.
    UnnamedFile,
    NamedFile,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum PartRole {
    Candidate(FileLikelihood),
    Parameter(&'static str),
}

/// Classifies a form's parts, and checks its parameter fields against the query that the client
/// sent.
#[derive(Debug)]
pub struct FormFields {
    pub query: String,
    /// Whether the client has sent the form to `/submit`.
    pub is_submit: bool,
}

impl FormFields {
    pub(super) fn role(&self, part: &HeaderMap) -> Result<PartRole, Problem> {
        let disposition = Parameters::parse(single(part, "Content-Disposition")?);
        if disposition.names_a_file() {
            return Ok(PartRole::Candidate(FileLikelihood::NamedFile));
        }
        let field = disposition.value("name").unwrap_or_default();
        let is_field = |name: &str| field.eq_ignore_ascii_case(name.as_bytes());
        let placement = PLACEMENT_PARAMETERS.into_iter().filter(|_| self.is_submit);
        if let Some(name) = UPLOAD_PARAMETERS.into_iter().chain(placement).find(|it| is_field(it)) {
            return Ok(PartRole::Parameter(name));
        }
        let is_file = is_field("file")
            || disposition.value("filename").is_some()
            || has_type(part, OCTET_STREAM);
        Ok(PartRole::Candidate(if is_file {
            FileLikelihood::UnnamedFile
        } else {
            FileLikelihood::Field
        }))
    }

    pub(super) fn check_parameter(&self, name: &str, value: &[u8]) -> Result<(), Problem> {
        let mut pairs = form_urlencoded::parse(self.query.as_bytes());
        let (_, in_query) =
            pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).unwrap_or_default();
        if value.is_empty() || value == in_query.as_bytes() {
            return Ok(());
        }
        let why = format!(
            "parameters are not read from a multipart form: add ?{name}={} to the URL",
            excerpt(value)
        );
        Err(invalid(&format!("form field {name:?}"), &why))
    }
}
