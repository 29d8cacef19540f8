//! Streams one version to another store, in the parts in which it was uploaded.

use std::{ops::Range, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::{encryption::read::read_plaintext, storage::Storage},
    error::{Error, Result},
    metadata::{
        encryption::{digests, envelope::DataKey},
        keys::ObjectPath,
        object::uploads,
        rows::{CompletedUpload, Object},
    },
    remote::{
        description::{Description, Difference},
        error::RemoteError,
        write::{Content, RemoteKey},
    },
};
use dulse_shared::backoff::Backoff;
use futures_util::future::OptionFuture;

use super::{
    comparison::describe,
    destination::{AddedCopy, CopyError},
    throttle::Throttle,
};

/// The retries of one part. Once they are exhausted, the whole upload starts again.
const PART_BACKOFF: Backoff = Backoff::exponential(4, Duration::from_secs(1), Duration::MAX);

pub(super) struct Upload<'a> {
    pub(super) storage: &'a Storage,
    pub(super) throttle: Option<&'a Arc<Throttle>>,
    pub(super) path: ObjectPath<'a>,
    pub(super) version: &'a Object,
    /// The version's data key. `None` unless the version is encrypted.
    pub(super) data_key: Option<&'a DataKey>,
    pub(super) to: RemoteKey<'a>,
}

/// The byte range that one upload request sends, and its MD5 digest if known.
struct Span {
    range: Range<u64>,
    md5: Option<[u8; 16]>,
}

/// Why an upload attempt failed.
#[derive(thiserror::Error, Debug)]
enum Failure {
    #[error(transparent)]
    Local(#[from] Error),
    #[error(transparent)]
    Remote(#[from] RemoteError),
}

impl Upload<'_> {
    /// Uploads the version. The bytes matter most, so attributes that the destination rejects are
    /// left out.
    pub(super) async fn send(&self) -> Result<AddedCopy, CopyError> {
        let whole = describe(self.version, self.storage.store.now().await?.latest_ms());
        let mut result = self.attempt(&whole).await;
        let mut refusal = None;
        let mut reductions = reductions(&whole);
        while let Err(Failure::Remote(error)) = &result
            && let Some(reduced) = reductions.find(|reduced| may_help(error, &whole, reduced))
        {
            refusal.get_or_insert_with(|| error.to_string());
            result = self.attempt(&reduced).await;
        }
        match result {
            Ok(version_id) => Ok(AddedCopy { version_id, refusal }),
            Err(Failure::Local(error)) => Err(error.into()),
            Err(Failure::Remote(error)) => Err(CopyError::of_key(error)),
        }
    }

    /// Uploads the version once with these attributes, and returns the version id of the copy.
    async fn attempt(&self, description: &Description) -> Result<String, Failure> {
        let mut headers = description.to_headers()?;
        if self.data_key.is_some() {
            headers.push(("x-amz-server-side-encryption".to_owned(), "AES256".to_owned()));
        }
        let Some(completed) = &self.version.upload else {
            let _turn = OptionFuture::from(self.throttle.map(|it| it.admit())).await;
            return Ok(self.to.put(headers, self.read(&self.whole()?).await?).await?);
        };
        let parts = self.parts(completed).await?;
        let upload = self.to.begin_upload(headers).await?;
        let result = self.send_parts(&upload, &parts).await;
        if result.is_err()
            && let Err(error) = self.to.abort_upload(&upload).await
        {
            tracing::debug!("S3: cannot abort the upload of a copy of {}: {error}", self.path);
        }
        result
    }

    async fn send_parts(&self, upload: &str, parts: &[(u32, Span)]) -> Result<String, Failure> {
        let mut etags = Vec::new();
        for (number, span) in parts {
            etags.push((*number, self.send_part(upload, *number, span).await?));
        }
        Ok(self.to.complete_upload(upload, &etags).await?)
    }

    async fn send_part(&self, upload: &str, number: u32, span: &Span) -> Result<String, Failure> {
        let _turn = OptionFuture::from(self.throttle.map(|it| it.admit())).await;
        let mut backoff = PART_BACKOFF;
        loop {
            match self.to.put_part(upload, number, self.read(span).await?).await {
                Err(error) if error.is_transient() && backoff.pause().await => {}
                result => return Ok(result?),
            }
        }
    }

    fn whole(&self) -> Result<Span> {
        let mut object = self.version.clone();
        digests::reveal_object(&mut object, self.data_key)?;
        // A rebuild without the master key leaves only the opaque ETag.
        let is_digest = object.encryption.is_none_or(|it| it.digests.is_some());
        Ok(Span { range: 0..object.size, md5: md5_of(&object.etag).filter(|_| is_digest) })
    }

    /// The byte range of each of the version's parts, with its part number.
    async fn parts(&self, upload: &CompletedUpload) -> Result<Vec<(u32, Span)>> {
        let mut spans = Vec::new();
        let mut offset = 0;
        for (number, mut part) in uploads::parts(&self.storage.store, &upload.id).await? {
            digests::reveal_part(&mut part, self.data_key)?;
            let is_digest =
                self.data_key.is_none() || part.encryption.is_some_and(|it| it.digests.is_some());
            let md5 = md5_of(&part.etag).filter(|_| is_digest);
            spans.push((number, Span { range: offset..offset + part.size, md5 }));
            offset += part.size;
        }
        if spans.len() != upload.count as usize || offset != self.version.size {
            let message = "the catalog lacks a part of the object: run `dulse s3 check`";
            return Err(Error::Corrupt(message.to_owned()));
        }
        Ok(spans)
    }

    async fn read(&self, Span { range, md5 }: &Span) -> Result<Content> {
        let Self { storage, path, version, data_key, .. } = *self;
        let body = read_plaintext(storage, path, version, data_key, range.clone()).await?;
        let body = match self.throttle {
            Some(throttle) => throttle.clone().pace(body),
            None => body,
        };
        Ok(Content { body, size: range.end - range.start, md5: *md5 })
    }
}

/// Whether a retry with the `reduced` attributes could avoid `error`. AccessDenied counts if only
/// tags are dropped, because tags need their own permission.
fn may_help(error: &RemoteError, whole: &Description, reduced: &Description) -> bool {
    error.refuses_attribute()
        || (error.has_code("AccessDenied") && whole.differences(reduced) == [Difference::Tags])
}

/// The fallback attribute sets, in order: without user metadata, without tags, without both, and
/// also without headers. Locks are always kept.
fn reductions(whole: &Description) -> impl Iterator<Item = Description> {
    let mut tried = Vec::new();
    let steps =
        [[true, false, false], [false, true, false], [true, true, false], [true, true, true]];
    steps.into_iter().filter_map(move |[user_defined, tags, headers]| {
        let mut reduced = whole.clone();
        reduced.metadata.user_defined.retain(|_, _| !user_defined);
        reduced.metadata.tags.retain(|_, _| !tags);
        reduced.metadata.headers.retain(|_, _| !headers);
        let is_new = reduced != *whole && !tried.contains(&reduced);
        tried.push(reduced.clone());
        is_new.then_some(reduced)
    })
}

fn md5_of(etag: &str) -> Option<[u8; 16]> {
    hex_simd::decode_to_vec(etag).ok()?.try_into().ok()
}
