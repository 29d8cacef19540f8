//! The form of a POST upload, and its translation into the equivalent PUT request.
//!
//! The fields are read from a bounded prefix of the body. The file is read only after the fields
//! are authorized. It is then received completely, because a needle's size must be known before it
//! is written.

use std::{collections::BTreeMap, convert::Infallible};

use bytes::Bytes;
use dulse_s3_store::metadata::xml::Element;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::Method;
use multer::{Constraints, Field, Multipart, SizeLimit};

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
    boundary: String,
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
        let boundary = multer::parse_boundary(content_type).map_err(malformed)?;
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
        form.read_fields().await?;
        Ok(form)
    }

    async fn read_fields(&mut self) -> S3Result<()> {
        use multer::Error::{IncompleteFieldData, IncompleteHeaders, IncompleteStream};
        let start = self.start.slice(..self.start.len().min(MAX_FIELDS_BYTES));
        let is_cut = start.len() < self.start.len();
        let invalid = |error| match error {
            IncompleteFieldData { .. } | IncompleteHeaders | IncompleteStream if is_cut => {
                s3_error!(
                    MaxPostPreDataLengthExceededError,
                    "invalid POST upload: the form fields before `file` exceed 64 KiB"
                )
            }
            _ => malformed(error),
        };
        let mut parts = Multipart::new(stream::iter([Ok::<_, Infallible>(start)]), &self.boundary);
        while let Some(field) = parts.next_field().await.map_err(invalid)? {
            let name = name_of(&field);
            if name == "file" {
                // A browser sends this when the user has chosen no file.
                if field.file_name() == Some("") {
                    return Err(malformed("the file has an empty name"));
                }
                let path = field.file_name().unwrap_or_default();
                self.file_name = path.rsplit(['/', '\\']).next().unwrap_or_default().to_owned();
                return Ok(());
            }
            let value = String::from_utf8(field.bytes().await.map_err(invalid)?.into());
            let value = value.map_err(|_| malformed(format!("the field {name:?} is not UTF-8")))?;
            match self.fields.get_mut(&name) {
                Some(earlier) if name.starts_with(METADATA_PREFIX) || !has_effect(&name) => {
                    *earlier += &format!(",{value}");
                }
                Some(earlier) if *earlier != value => {
                    return Err(malformed(format!("the field {name:?} has two different values")));
                }
                _ => drop(self.fields.insert(name, value)),
            }
        }
        Err(malformed("it has no field named `file`"))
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
        let rest = stream::try_unfold(body.clone(), |body| async move {
            body.next()
                .await
                .map(|data| data.map(|data| (data, body.clone())))
                .map_err(|error| body.fail(error))
        });
        let limit = SizeLimit::new().whole_stream(max_bytes + 2 * MAX_FIELDS_BYTES as u64);
        let whole = stream::iter([Ok(self.start.clone())]).chain(rest);
        let parts = Multipart::with_constraints(
            whole,
            &self.boundary,
            Constraints::new().size_limit(limit),
        );
        let reader = FileReader { parts, file: None, len: None, body: body.clone(), max_bytes };
        stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.next().await?.map(|chunk| (chunk, reader)))
        })
    }
}

struct FileReader {
    parts: Multipart<'static>,
    /// The form's `file` field, while it is being read.
    file: Option<Field<'static>>,
    /// The number of file bytes read so far. `None` until the file begins.
    len: Option<u64>,
    body: RequestBody,
    max_bytes: u64,
}

impl FileReader {
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        let Self { parts, file, len, body, max_bytes } = self;
        let max_bytes = *max_bytes;
        // Detect the size limit by the byte count, because the parser wraps its size error in
        // another error while it reads a field.
        let invalid = |error| {
            if body.received_bytes() > max_bytes + 2 * MAX_FIELDS_BYTES as u64 {
                too_large(max_bytes)
            } else {
                malformed(error)
            }
        };
        loop {
            if let Some(field) = file
                && let Some(chunk) = field.chunk().await.map_err(invalid)?
            {
                let len = len.insert(len.unwrap_or(0) + chunk.len() as u64);
                return if *len <= max_bytes { Ok(Some(chunk)) } else { Err(too_large(max_bytes)) };
            }
            *file = None;
            let Some(field) = parts.next_field().await.map_err(invalid)? else { return Ok(None) };
            let name = name_of(&field);
            if len.is_some() && has_effect(&name) {
                return Err(malformed(format!(
                    "the field {name:?} follows `file`, which must be last"
                )));
            }
            if name == "file" {
                (*file, *len) = (Some(field), Some(0));
            }
        }
    }
}

fn name_of(field: &Field<'_>) -> String {
    field.name().unwrap_or_default().to_ascii_lowercase()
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
