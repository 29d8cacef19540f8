//! The form of a POST upload, and its translation into the equivalent PUT request.
//!
//! The fields are read from a bounded prefix of the body. The file is read only after the fields
//! are authorized. It is then received completely, because a needle's size must be known before it
//! is written.

use std::collections::BTreeMap;

use bytes::Bytes;
use dulse_s3_store::metadata::xml::Element;
use dulse_shared::form::{Event, FormError, FormParser, Parameters, base_name};
use futures_util::{Stream, TryStreamExt, stream};
use http::{HeaderMap, HeaderValue, Method, header};

use super::{
    body::RequestBody,
    head::{CONTENT_HEADERS, Head, METADATA_PREFIX, SIGNATURE_FIELDS, check_key, header_of},
    query::{Query, canonical},
    stray_parameters::means_another_operation,
};
use crate::api::errors::{S3Error, S3Result, s3_error};

pub(crate) const MAX_FILE_BYTES: u64 = 64 << 20;
/// The maximum size of the part of a form that precedes the file's content.
const MAX_FIELDS_BYTES: usize = 64 << 10;

const HEADER_FIELDS: &[&str] = &["expires", "if-match", "if-none-match"];
/// The form fields that affect the upload, other than headers and signature fields.
const CONTROL_FIELDS: &[&str] = &[
    "acl",
    "bucket",
    "file",
    "key",
    "policy",
    "redirect",
    "success_action_redirect",
    "success_action_status",
    "tagging",
];

pub(crate) struct Form {
    /// The form's fields by lowercase name, with their values as sent.
    pub(crate) fields: BTreeMap<String, String>,
    file_name: String,
    boundary: Vec<u8>,
    start: Bytes,
}

pub(crate) fn is_form(head: &Head) -> bool {
    let is_multipart = |kind: &str| kind.to_ascii_lowercase().starts_with("multipart/form-data");
    head.method == Method::POST
        && !head.bucket.is_empty()
        && !["delete", "uploads", "uploadId"].iter().any(|name| head.query.has(name))
        && head.header("content-type").is_some_and(is_multipart)
}

impl Form {
    pub(crate) async fn read(content_type: &str, body: &RequestBody) -> S3Result<Self> {
        if body.length.is_some_and(|length| length > MAX_FILE_BYTES + MAX_FIELDS_BYTES as u64) {
            return Err(too_large(MAX_FILE_BYTES));
        }
        let boundary = Parameters::parse(content_type.as_bytes()).boundary().map(<[u8]>::to_vec);
        let boundary = boundary.ok_or_else(|| malformed("its Content-Type has no boundary"))?;
        let mut start = Vec::new();
        while start.len() <= MAX_FIELDS_BYTES
            && let Some(data) = body.next().await?
        {
            start.extend_from_slice(&data);
        }
        let mut form = Self {
            fields: BTreeMap::new(),
            file_name: String::new(),
            boundary,
            start: start.into(),
        };
        form.read_fields()?;
        Ok(form)
    }

    fn read_fields(&mut self) -> S3Result<()> {
        let mut parser = FormParser::new(&self.boundary);
        parser.push(self.start.slice(..self.start.len().min(MAX_FIELDS_BYTES)));
        let mut name = String::new();
        let mut value = Vec::new();
        while let Some(event) = parser.next_event().map_err(malformed)? {
            match event {
                Event::Part(headers) => {
                    let disposition = disposition_of(&headers);
                    name = name_of(&disposition);
                    if name == "file" {
                        self.file_name = file_name_of(&disposition)?;
                        return Ok(());
                    }
                }
                Event::Data(data) => value.extend_from_slice(&data),
                Event::PartEnd => self.add_field(&name, std::mem::take(&mut value))?,
            }
        }
        match parser.finish() {
            Err(FormError::Incomplete) if self.start.len() > MAX_FIELDS_BYTES => Err(s3_error!(
                MaxPostPreDataLengthExceededError,
                "invalid POST upload: the form fields before `file` exceed 64 KiB"
            )),
            Err(cause) => Err(malformed(cause)),
            Ok(()) => Err(malformed("it has no field named `file`")),
        }
    }

    fn add_field(&mut self, name: &str, value: Vec<u8>) -> S3Result<()> {
        let value = String::from_utf8(value)
            .map_err(|_| malformed(format!("the field {name:?} is not UTF-8")))?;
        match self.fields.get_mut(name) {
            Some(earlier) if name.starts_with(METADATA_PREFIX) || !has_effect(name) => {
                *earlier += &format!(",{value}");
            }
            Some(earlier) if *earlier != value => {
                return Err(malformed(format!("the field {name:?} has two different values")));
            }
            _ => drop(self.fields.insert(name.to_owned(), value)),
        }
        Ok(())
    }

    /// The value of a form field. An empty field counts as absent.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn required(&self, name: &str) -> S3Result<&str> {
        self.field(name).ok_or_else(|| {
            s3_error!(InvalidRequest, "the POST upload requires the field `{name}` before `file`")
        })
    }

    /// Replaces `${filename}` in a field's value with the name of the uploaded file.
    pub(crate) fn expand(&self, value: &str) -> S3Result<String> {
        const VARIABLE: &str = "${filename}";
        let uses = value.matches(VARIABLE).count();
        if uses > 0 && !(1..=2_048).contains(&(uses * self.file_name.len())) {
            return Err(s3_error!(
                InvalidArgument,
                "invalid POST upload: the variable {VARIABLE} must expand to between 1 and 2048 \
                 bytes per form field"
            ));
        }
        Ok(value.replace(VARIABLE, &self.file_name))
    }

    /// Builds the equivalent PUT request from the form's fields. The POST policy does not cover the
    /// POST's own headers and query, so those must have no effect.
    pub(crate) fn to_put(&self, post: &Head) -> S3Result<Head> {
        if !post.key.is_empty() {
            return Err(s3_error!(
                MethodNotAllowed,
                "a POST upload cannot target an object's URL: send it to the bucket, with a `key` field"
            ));
        }
        let headers = post.headers.keys().map(http::HeaderName::as_str);
        let is_neutral = |name: &str| {
            ["x-amz-cf-id", "x-amz-content-sha256", "x-amz-date", "x-amz-user-agent"]
                .contains(&name)
        };
        let headers = headers.filter(|name| {
            (name.starts_with("x-amz-") || name.starts_with("if-")) && !is_neutral(name)
        });
        let parameters = post.query.pairs().filter(|(name, value)| {
            has_effect(&name.to_ascii_lowercase()) || means_another_operation(post, name, value)
        });
        let parameters = parameters.map(|(name, _)| name);
        if let Some(name) = headers.chain(parameters).next() {
            return Err(s3_error!(
                InvalidRequest,
                "a POST upload takes {name:?} only as a form field"
            ));
        }
        if self.field("bucket").is_some_and(|bucket| bucket != post.bucket) {
            return Err(s3_error!(
                AccessDenied,
                "invalid POST upload: the field `bucket` differs from the bucket in the URL"
            ));
        }
        let key = self.expand(self.required("key")?)?;
        check_key(&key)?;
        let is_kept =
            |name: &str| ["host", "referer", "user-agent", "x-forwarded-proto"].contains(&name);
        let kept = post.headers.iter().filter(|(name, _)| is_kept(name.as_str()));
        let headers = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        let query = Query::default();
        let mut put = Head { method: Method::PUT, key, query, headers, ..post.clone() };
        for (name, value) in &self.fields {
            let (name, value) = match &**name {
                "acl" => header_of("x-amz-acl", value)?,
                "tagging" if !value.is_empty() => {
                    header_of("x-amz-tagging", &tags_as_header(value)?)?
                }
                "content-md5" if value.is_empty() => continue,
                "x-amz-copy-source" | "x-amz-decoded-content-length" | "x-amz-trailer" => {
                    return Err(s3_error!(
                        NotImplemented,
                        "PostObject with {name} is not implemented"
                    ));
                }
                name if is_header(name) => header_of(name, &self.expand(value)?)?,
                _ => continue,
            };
            if put.headers.insert(&name, value.clone()).is_some_and(|other| other != value) {
                return Err(malformed(format!("two fields give different values for {name}")));
            }
        }
        Ok(put)
    }

    /// Reads the rest of the body, and returns the file's content in memory.
    pub(crate) async fn read_file(&self, body: &RequestBody, max_bytes: u64) -> S3Result<Bytes> {
        let join = |mut file: Vec<u8>, chunk: Bytes| {
            file.extend_from_slice(&chunk);
            std::future::ready(Ok(file))
        };
        self.file_chunks(body, max_bytes).try_fold(Vec::new(), join).await.map(Bytes::from)
    }

    /// Streams the file's content. The stream ends only after the rest of the body has been read
    /// and validated.
    pub(crate) fn file_chunks(
        &self,
        body: &RequestBody,
        max_bytes: u64,
    ) -> impl Stream<Item = S3Result<Bytes>> + Send + use<> {
        let mut parser = FormParser::new(&self.boundary);
        parser.push(self.start.clone());
        let body = body.clone();
        let reader = FileReader { parser, position: Position::Before, len: 0, body, max_bytes };
        stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.next().await?.map(|chunk| (chunk, reader)))
        })
    }
}

/// Where the reader is, relative to the file's part.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Before,
    Inside,
    After,
}

struct FileReader {
    parser: FormParser,
    position: Position,
    /// The number of file bytes read so far.
    len: u64,
    body: RequestBody,
    max_bytes: u64,
}

impl FileReader {
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        while let Some(event) = self.next_event().await? {
            match (event, self.position) {
                (Event::Part(headers), _) => {
                    self.begin_part(&name_of(&disposition_of(&headers)))?
                }
                (Event::Data(chunk), Position::Inside) => {
                    self.len += chunk.len() as u64;
                    if self.len > self.max_bytes {
                        return Err(too_large(self.max_bytes));
                    }
                    return Ok(Some(chunk));
                }
                (Event::PartEnd, Position::Inside) => self.position = Position::After,
                (Event::Data(_) | Event::PartEnd, _) => {}
            }
        }
        Ok(None)
    }

    fn begin_part(&mut self, name: &str) -> S3Result<()> {
        if self.position == Position::After && has_effect(name) {
            return Err(malformed(format!(
                "the field {name:?} follows `file`, which must be last"
            )));
        }
        if name == "file" {
            self.position = Position::Inside;
        }
        Ok(())
    }

    /// Returns the parser's next event, reading more of the body as needed. `None` at the end of a
    /// complete form.
    async fn next_event(&mut self) -> S3Result<Option<Event>> {
        loop {
            if let Some(event) = self.parser.next_event().map_err(malformed)? {
                return Ok(Some(event));
            }
            let Some(piece) = self.body.next().await? else {
                return self.parser.finish().map(|()| None).map_err(malformed);
            };
            if self.body.received_bytes() > self.max_bytes + 2 * MAX_FIELDS_BYTES as u64 {
                return Err(too_large(self.max_bytes));
            }
            self.parser.push(piece);
        }
    }
}

fn disposition_of(part: &HeaderMap) -> Parameters<'_> {
    Parameters::parse(part.get(header::CONTENT_DISPOSITION).map_or(&[], HeaderValue::as_bytes))
}

fn name_of(disposition: &Parameters<'_>) -> String {
    String::from_utf8_lossy(disposition.value("name").unwrap_or_default()).to_ascii_lowercase()
}

/// The file's name without its path. Empty if it has none in UTF-8, which only `${filename}` needs.
fn file_name_of(disposition: &Parameters<'_>) -> S3Result<String> {
    // A browser sends this when the user has chosen no file.
    if disposition.value("filename").is_some() && !disposition.names_a_file() {
        return Err(malformed("the file has an empty name"));
    }
    let path = disposition.file_name().unwrap_or_default();
    Ok(str::from_utf8(base_name(&path)).unwrap_or_default().to_owned())
}

fn is_header(name: &str) -> bool {
    let is_extension = name.starts_with("x-amz-") || name.starts_with("x-minio-");
    CONTENT_HEADERS.contains(&name)
        || HEADER_FIELDS.contains(&name)
        || (is_extension && !SIGNATURE_FIELDS.contains(&name))
}

fn has_effect(name: &str) -> bool {
    is_header(name) || CONTROL_FIELDS.contains(&name) || SIGNATURE_FIELDS.contains(&name)
}

fn tags_as_header(xml: &str) -> S3Result<String> {
    let invalid = |cause| s3_error!(MalformedXML, "invalid `tagging` field: {cause}");
    let root = Element::parse_request(xml.as_bytes()).map_err(invalid)?;
    match &root.children[..] {
        [set] if set.name == "TagSet" => Ok(canonical(set.tags().map_err(invalid)?.into_iter())),
        _ => Err(invalid("it must have one TagSet".to_owned())),
    }
}

fn malformed(cause: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedPOSTRequest, "invalid multipart/form-data body: {cause}")
}

fn too_large(limit: u64) -> S3Error {
    s3_error!(EntityTooLarge, "the file exceeds this POST upload's limit of {limit} bytes")
        .with_element("MaxSizeAllowed", limit)
}
