//! Reads versions from a running S3 store. It may take writes during the import.

use std::ops::Range;

use dulse_s3_store::{
    error::Result,
    metadata::{
        encryption::{bucket_default, envelope::Sse},
        rows::{NULL_VERSION, Tags},
    },
    protocol::headers::{LEGAL_HOLD, LOCK_MODE, RETAIN_UNTIL},
    remote::{
        client::Remote,
        description::{Description, part_count},
        error::RemoteError,
        listing::Listed,
        request::Request,
        response::Response,
    },
};
use dulse_shared::net::conditional::parse_http_date;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;

use super::found::{ByteStream, OpenedVersion};
use crate::import::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    options::{CONCURRENT_PARTS, MAX_PARTS},
    report::Subject,
    settings::{grants_to_others, master_key_name},
};

/// One listed version in a running S3 store.
pub(in crate::import) struct OnlineVersion<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) remote: &'a Remote,
    pub(super) listed: &'a Listed,
}

impl OnlineVersion<'_> {
    pub(super) async fn open(&self, method: Method) -> ImportResult<OpenedVersion> {
        let Self { job, remote, listed } = self;
        let read =
            remote.read(method, job.source_path(&listed.key), self.version_id(), Some(listed.size));
        let (mut found, response) = read.await.map_err(ImportFailure::of_read)?;
        // A different ETag alone proves no replacement: SeaweedFS lists a different ETag than it
        // serves.
        let modified_secs = response.header("last-modified").and_then(parse_http_date);
        let is_replaced = listed.version_id == NULL_VERSION
            && found.etag != listed.etag
            && modified_secs != Some(listed.modified_ms / 1_000);
        if found.size != listed.size && found.etag == listed.etag {
            let text =
                "the source serves it with another size than it lists: copy it with an S3 client";
            return Err(ImportFailure::Refused(text.to_owned()));
        }
        if is_replaced || found.size != listed.size {
            return Err(ImportFailure::Changed);
        }
        let mut has_unknown_tags = false;
        let compares_tags = job.options.verifies || job.options.overwrites;
        if compares_tags && response.header("x-amz-tagging-count").is_none() {
            match self.uncounted_tags().await? {
                Some(mut tags) => found.metadata.tags.append(&mut tags),
                None => has_unknown_tags = true,
            }
        }
        complete_checksums(&mut found, &response);
        let unknown_lock = unknown_lock(&response);
        let sse = encryption_of(&response)?;
        Ok(OpenedVersion { found, has_unknown_tags, sse, unknown_lock, body: body_of(response) })
    }

    fn version_id(&self) -> Option<&str> {
        self.job.listings.id_to_request(&self.listed.version_id)
    }

    /// Requests the tags of a version whose response has not counted any, because some stores never
    /// count them. `None` if the source does not tell.
    async fn uncounted_tags(&self) -> ImportResult<Option<Tags>> {
        let Self { job, remote, listed } = self;
        if job.listings.lacks_tags() {
            return Ok(None);
        }
        match remote.tags(job.source_path(&listed.key), self.version_id()).await {
            // Ceph responds like this for a version without tags.
            Err(error) if error.is_absence() => Ok(Some(Tags::default())),
            Err(error) if error.is_unsupported() => {
                job.listings.note_lack_of_tags();
                Ok(None)
            }
            Err(error) if error.is_rejection() || error.is_wrong_method() => {
                if job.listings.note_lack_of_tags() {
                    job.warn(Subject::Bucket, format!("cannot verify the objects' tags: {error}"));
                }
                Ok(None)
            }
            tags => Ok(Some(tags?)),
        }
    }

    fn request(&self, method: Method, found: &Description) -> Request {
        let encoding = found.metadata.headers.get("content-encoding");
        Request::object(method, self.job.source_path(&self.listed.key), self.version_id())
            .header("if-match", format_args!("\"{}\"", found.etag))
            .accept_gzip(encoding.is_some_and(|encoding| encoding == "gzip"))
    }

    pub(super) async fn part_sizes(
        &self,
        found: &Description,
        count: u32,
    ) -> ImportResult<Option<Vec<u64>>> {
        if count > MAX_PARTS {
            return Ok(None);
        }
        let size = |number| self.job.retry(async move |_| self.size_of(found, number).await);
        let sizes: Vec<Option<u64>> =
            stream::iter(1..=count).map(size).buffered(CONCURRENT_PARTS).try_collect().await?;
        Ok(sizes.into_iter().collect())
    }

    async fn size_of(&self, found: &Description, number: u32) -> ImportResult<Option<u64>> {
        let request = self.request(Method::HEAD, found).query("partNumber", number);
        match self.remote.send(request).await {
            Ok(response) => {
                Ok(response.header("content-length").and_then(|size| size.parse().ok()))
            }
            Err(error) if error.is_transient() => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    pub(super) async fn read(
        &self,
        found: &Description,
        range: &Range<u64>,
    ) -> ImportResult<ByteStream> {
        // HTTP has no empty range, so use the empty body of a HEAD.
        if range.is_empty() {
            let response = self.remote.send(self.request(Method::HEAD, found)).await;
            return response.map(body_of).map_err(ImportFailure::of_read);
        }
        let bytes = format!("{}-{}", range.start, range.end - 1);
        let request = self.request(Method::GET, found).header("range", format!("bytes={bytes}"));
        let response = self.remote.send(request).await.map_err(ImportFailure::of_read)?;
        if response.header("content-range") != Some(&format!("bytes {bytes}/{}", found.size)) {
            return Err(RemoteError::invalid_response("not the requested range").into());
        }
        Ok(body_of(response))
    }

    pub(super) async fn report_acl(&self) -> ImportResult<()> {
        let Self { job, remote, listed: Listed { key, version_id, .. } } = self;
        let request =
            Request::object(Method::GET, job.source_path(key), self.version_id()).query("acl", "");
        let acl = async { remote.send(request).await?.document("AccessControlPolicy").await };
        let subject = Subject::Version(key, version_id);
        match acl.await {
            Ok(acl) if grants_to_others(&acl) => job.warn(subject, "its ACL is not copied"),
            Ok(_) => {}
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(error) => job.warn(subject, format!("cannot read its ACL: {error}")),
        }
        Ok(())
    }
}

/// Adds the part count that Garage omits from a composite checksum. A multipart object's checksum is
/// composite unless the response says otherwise, or its algorithm has no such form.
fn complete_checksums(found: &mut Description, response: &Response) {
    let Some(count) = part_count(&found.etag) else { return };
    // If the guess is wrong, only the ETag can verify the bytes, and an encrypted object's cannot.
    if found.is_encrypted || response.header("x-amz-checksum-type") == Some("FULL_OBJECT") {
        return;
    }
    for (algorithm, checksum) in &mut found.checksums {
        if algorithm != "crc64nvme" && part_count(checksum).is_none() {
            *checksum = format!("{checksum}-{count}");
        }
    }
}

/// The name of a header that sets a kind of lock which dulse lacks.
fn unknown_lock(response: &Response) -> Option<String> {
    let is_unknown = |name: &str| {
        name.starts_with("x-amz-object-lock-")
            && ![LEGAL_HOLD, LOCK_MODE, RETAIN_UNTIL].contains(&name)
            && !matches!(response.header(name), Some("" | "OFF"))
    };
    response
        .headers
        .keys()
        .map(|name| name.as_str())
        .find(|name| is_unknown(name))
        .map(str::to_owned)
}

fn body_of(response: Response) -> ByteStream {
    response.into_stream().map_err(ImportFailure::Source).boxed()
}

/// The encryption that the source's response reports, so that an encrypted version is never stored
/// as plaintext.
fn encryption_of(response: &Response) -> Result<Option<Sse>> {
    let key_id =
        response.header("x-amz-server-side-encryption-aws-kms-key-id").map(master_key_name);
    let algorithm = response.header("x-amz-server-side-encryption");
    algorithm.map(|algorithm| bucket_default::parse(algorithm, key_id)).transpose()
}
