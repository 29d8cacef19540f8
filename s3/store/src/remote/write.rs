//! Writing versions, delete markers, tags and locks to another store. Every request is marked as
//! coming from replication.

use axum::body::Body;
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use http::Method;
use md5::{Digest, Md5};

use super::{
    client::Remote,
    description::format_time,
    error::{RemoteError, RemoteResult},
    request::Request,
    response::Response,
};
use crate::metadata::{
    keys::ObjectPath,
    object::object_lock::Governance,
    replication::rules::REPLICA_HEADER,
    rows::{NULL_VERSION, Retention, Tags},
    xml::Element,
};

/// The maximum size of a version id, as in S3. It is enforced because rows store the id.
const MAX_ID_BYTES: usize = 1_024;

pub type Headers = Vec<(String, String)>;

/// The bytes of an object or a part.
pub struct Content {
    pub body: Body,
    pub size: u64,
    /// The MD5 digest of the bytes, for the destination store to verify.
    pub md5: Option<[u8; 16]>,
}

/// One object key in another store. The methods that add a version return its id.
#[derive(Clone, Copy)]
pub struct RemoteKey<'a> {
    pub remote: &'a Remote,
    pub path: ObjectPath<'a>,
}

impl RemoteKey<'_> {
    pub async fn put(self, headers: Headers, content: Content) -> RemoteResult<String> {
        let request = with_content(self.request(Method::PUT, None).headers(headers), content);
        version_id(&self.remote.send(request).await?)
    }

    /// Adds a delete marker, and returns its version id. If the bucket is not versioned, this
    /// deletes the object permanently.
    pub async fn add_marker(self) -> RemoteResult<String> {
        version_id(&self.remote.send(self.request(Method::DELETE, None)).await?)
    }

    /// Starts a multipart upload, and returns its id.
    pub async fn begin_upload(self, headers: Headers) -> RemoteResult<String> {
        identifier("upload id", self.initiate(headers).await?.text_of("UploadId"))
    }

    /// Fails if the store would write this key under another name, as MinIO does by removing a
    /// leading slash. The check starts and aborts a multipart upload, whose response shows the name
    /// without changing any object.
    pub async fn check_name(self) -> RemoteResult<()> {
        if !self.path.key.starts_with('/') {
            return Ok(());
        }
        let document = self.initiate(Headers::new()).await?;
        self.abort_upload(&identifier("upload id", document.text_of("UploadId"))?).await?;
        if document.text_of("Key").is_some_and(|key| key.starts_with('/')) {
            return Ok(());
        }
        let message = "the destination cannot store a key that begins with a slash";
        Err(RemoteError::Invalid(message.to_owned()))
    }

    async fn initiate(self, headers: Headers) -> RemoteResult<Element> {
        let request = self.request(Method::POST, None).query("uploads", "").headers(headers);
        let response = self.remote.send(request.bytes("")).await?;
        response.document("InitiateMultipartUploadResult").await
    }

    /// Uploads one part, and returns its ETag.
    pub async fn put_part(
        self,
        upload: &str,
        number: u32,
        content: Content,
    ) -> RemoteResult<String> {
        let request =
            self.request(Method::PUT, None).query("uploadId", upload).query("partNumber", number);
        identifier("ETag", self.remote.send(with_content(request, content)).await?.header("etag"))
    }

    /// Completes a multipart upload from the numbers and ETags of its parts, and returns the new
    /// version's id.
    pub async fn complete_upload(
        self,
        upload: &str,
        parts: &[(u32, String)],
    ) -> RemoteResult<String> {
        let part = |(number, etag): &(u32, String)| {
            Element::parent(
                "Part",
                [Element::leaf("PartNumber", &number.to_string()), Element::leaf("ETag", etag)],
            )
        };
        let document = Element::parent("CompleteMultipartUpload", parts.iter().map(part));
        let request = self.request(Method::POST, None).query("uploadId", upload);
        let response = self.remote.send(request.bytes(document.to_xml())).await?;
        let id = version_id(&response)?;
        response.document("CompleteMultipartUploadResult").await.map(|_| id)
    }

    pub async fn abort_upload(self, upload: &str) -> RemoteResult<()> {
        let request = self.request(Method::DELETE, None).query("uploadId", upload);
        self.remote.send(request).await.map(drop)
    }

    pub async fn set_tags(self, version: &str, tags: &Tags) -> RemoteResult<()> {
        let tag = |(key, value): (&String, &String)| {
            Element::parent("Tag", [Element::leaf("Key", key), Element::leaf("Value", value)])
        };
        let document =
            Element::parent("Tagging", [Element::parent("TagSet", tags.iter().map(tag))]);
        self.remote.send(self.edit(version, "tagging", &document)).await.map(drop)
    }

    pub async fn place_legal_hold(self, version: &str) -> RemoteResult<()> {
        let document = Element::parent("LegalHold", [Element::leaf("Status", "ON")]);
        self.remote.send(self.edit(version, "legal-hold", &document)).await.map(drop)
    }

    pub async fn set_retention(
        self,
        version: &str,
        retention: Retention,
        governance: Governance,
    ) -> RemoteResult<()> {
        let mode = Element::leaf("Mode", retention.mode());
        let until = Element::leaf("RetainUntilDate", &format_time(retention.until_ms)?);
        let mut request =
            self.edit(version, "retention", &Element::parent("Retention", [mode, until]));
        if governance == Governance::Bypass {
            request = request.header("x-amz-bypass-governance-retention", true);
        }
        self.remote.send(request).await.map(drop)
    }

    fn request(self, method: Method, version: Option<&str>) -> Request {
        Request::object(method, self.path, version).header(REPLICA_HEADER, true)
    }

    fn edit(self, version: &str, subresource: &str, document: &Element) -> Request {
        let xml = document.to_xml();
        let request = self.request(Method::PUT, Some(version)).query(subresource, "");
        request.header("content-md5", BASE64.encode(Md5::digest(&xml))).bytes(xml)
    }
}

impl Remote {
    /// Whether the bucket has versioning enabled for all keys, so that a write never destroys a
    /// version.
    pub async fn keeps_versions(&self, bucket: &str) -> RemoteResult<bool> {
        let request = Request::bucket(Method::GET, bucket).query("versioning", "");
        let response = self.send(request.header(REPLICA_HEADER, true)).await?;
        let document = response.document("VersioningConfiguration").await?;
        // MinIO can exclude prefixes from versioning.
        Ok(document.text_of("Status") == Some("Enabled")
            && document.child("ExcludedPrefixes").is_none())
    }
}

fn with_content(request: Request, Content { body, size, md5 }: Content) -> Request {
    let digest = md5.map(|md5| ("content-md5".to_owned(), BASE64.encode(md5)));
    request.headers(digest).stream(body, size)
}

fn version_id(response: &Response) -> RemoteResult<String> {
    let id = response.header("x-amz-version-id").filter(|id| !id.is_empty());
    identifier("version id", id.or(Some(NULL_VERSION)))
}

fn identifier(what: &str, text: Option<&str>) -> RemoteResult<String> {
    let invalid =
        || RemoteError::invalid_response(format!("no {what} of 1 to {MAX_ID_BYTES} bytes"));
    text.filter(|it| (1..=MAX_ID_BYTES).contains(&it.len())).map(str::to_owned).ok_or_else(invalid)
}
