//! MinIO's data directory as an import source. The reader does blocking I/O, so every call to it
//! runs on the blocking pool.

use std::{collections::BTreeMap, ops::Range, path::Path};

use dulse_s3_minio::{Drive, Entry, Error, KmsKey, SYSTEM_DIR, Survey, Version, has_plain_files};
use dulse_s3_store::{
    metadata::{
        keys::ObjectPath,
        rows::{NULL_VERSION, ObjectMetadata},
    },
    remote::description::Description,
};
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_LENGTH};

use super::found::{ByteStream, OpenedVersion};
use crate::{
    api::foreign::check_metadata,
    import::failure::{ImportFailure, ImportResult},
};

const ONLINE_IMPORT: &str = "Use the online import: run MinIO on this data as a second service, give \
    dulse an empty directory, and run `dulse s3 import http://HOST:PORT` (see \
    docs/reference/minio.md)";
/// The advice for a MinIO that stores objects as plain files. Such a MinIO cannot list versions,
/// which the online import needs.
const MIRROR: &str = "Run the same release of MinIO on this data as a second service, give dulse an \
    empty directory, and copy with `mc mirror --preserve MINIO_ALIAS DULSE_ALIAS`. Then create the \
    users and the buckets' settings again (see docs/reference/minio.md)";
/// The maximum number of unfinished uploads that get their own warning. The rest are only counted.
const MAX_NAMED_UPLOADS: usize = 20;

/// Opens MinIO's data directory. The error message tells the operator what to do instead.
pub fn open_drive(dir: &Path, kms_key: Option<KmsKey>) -> Result<Drive, String> {
    if let Ok(false) = dir.join(SYSTEM_DIR).try_exists() {
        return Err(format!(
            "{} has no {SYSTEM_DIR}: name MinIO's data directory, or a URL such as http://HOST:PORT",
            dir.display()
        ));
    }
    Drive::open(dir, kms_key).map_err(|error| {
        let advice = if has_plain_files(dir) { MIRROR } else { ONLINE_IMPORT };
        format!("cannot read MinIO's data: {error}. {advice}")
    })
}

/// Fails if the survey found files that dulse cannot read, and names some of them.
pub fn refuse_unsupported(survey: &Survey) -> Result<(), String> {
    match survey.unsupported_count {
        0 => Ok(()),
        count => Err(format!(
            "nothing was imported, because dulse cannot read {count} of MinIO's files, such as: \
             {}. {ONLINE_IMPORT}",
            survey.unsupported.join("; ")
        )),
    }
}

/// A warning for each of the drive's unfinished multipart uploads, which no import copies. Does
/// blocking I/O.
pub fn describe_uploads(drive: &Drive) -> Vec<String> {
    let uploads = match drive.uploads() {
        Ok(uploads) => uploads,
        Err(cause) => return vec![format!("cannot look for unfinished uploads: {cause}")],
    };
    let describe = |dir| {
        format!(
            "the unfinished multipart upload in {dir:?} is not copied, so its client must start again. \
             The directory above it is named by the SHA-256 of BUCKET/KEY"
        )
    };
    let mut lines: Vec<String> = uploads.iter().take(MAX_NAMED_UPLOADS).map(describe).collect();
    if uploads.len() > MAX_NAMED_UPLOADS {
        lines.push(format!("{} unfinished multipart uploads in all are not copied", uploads.len()));
    }
    lines
}

/// The bucket features that the objects in a bucket's directory require.
#[derive(Clone, Copy, Default)]
pub(in crate::import) struct RequiredFeatures {
    pub(in crate::import) versioning: bool,
    pub(in crate::import) object_lock: bool,
}

/// Finds out whether a bucket's objects require versioning or object lock. Reads the metadata of
/// all its objects.
pub(super) async fn needs(drive: &Drive, bucket: &str) -> ImportResult<RequiredFeatures> {
    let walk = drive.walk(bucket);
    blocking(move || {
        let mut needs = RequiredFeatures::default();
        for entry in walk {
            let Entry::Key(_, Ok(versions)) = entry else { continue };
            for version in versions {
                let is_lock = |(name, value): &(String, Vec<u8>)| {
                    name.starts_with("x-amz-object-lock-") && !value.is_empty()
                };
                needs.versioning |= version.id != NULL_VERSION || version.content.is_none();
                needs.object_lock |= version.headers.iter().any(is_lock);
            }
        }
        Ok(needs)
    })
    .await
}

/// Whether a bucket's directory contains any object. A key that cannot be read counts as an object.
pub(super) async fn has_objects(drive: &Drive, bucket: &str) -> ImportResult<bool> {
    let mut walk = drive.walk(bucket);
    blocking(move || Ok(walk.any(|entry| matches!(entry, Entry::Key(..))))).await
}

pub(super) async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> ImportResult<T> {
    let ended = tokio::task::spawn_blocking(read).await;
    Ok(ended.map_err(|error| ImportFailure::Refused(error.to_string()))??)
}

pub(super) async fn list_buckets(drive: &Drive) -> ImportResult<BTreeMap<String, u64>> {
    let drive = drive.clone();
    blocking(move || {
        // Ignore corrupt settings here: they fail only their own bucket, when they are read again.
        let created_ms = |name: &str| drive.settings(name).map_or(0, |it| it.created_ms);
        Ok(drive.buckets()?.iter().map(|name| (name.clone(), created_ms(name))).collect())
    })
    .await
}

pub(super) async fn subresource(
    drive: &Drive,
    bucket: &str,
    name: &str,
) -> ImportResult<Option<Vec<u8>>> {
    let drive = drive.clone();
    let bucket = bucket.to_owned();
    Ok(blocking(move || drive.settings(&bucket)).await?.documents.remove(name))
}

pub(super) async fn is_gone(drive: &Drive, path: ObjectPath<'_>, id: &str) -> ImportResult<bool> {
    let drive = drive.clone();
    let bucket = path.bucket.to_owned();
    let key = path.key.to_owned();
    Ok(blocking(move || drive.versions(&bucket, &key)).await?.iter().all(|it| it.id != id))
}

/// Opens a version in MinIO's directory for reading. Metadata that dulse would reject in an upload
/// is left out, and `omit` gets a message for each such entry.
pub(super) fn open(record: &Version, omit: impl Fn(String)) -> ImportResult<OpenedVersion> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_LENGTH, record.size().into());
    for (name, value) in record.headers.iter().filter(|(name, _)| name != "content-length") {
        let pair = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value).ok());
        if pair.and_then(|(name, value)| headers.try_insert(name, value).ok()).is_none() {
            omit(format!("its metadata {name:?} is not copied: it is not valid in a header"));
        }
    }
    let mut found = Description {
        checksums: record.checksums.clone(),
        is_encrypted: false,
        ..Description::of_headers(&headers)?
    };
    if check_metadata(&found.metadata).is_err() {
        found.metadata = within_limits(found.metadata, omit);
    }
    Ok(OpenedVersion {
        found,
        has_unknown_tags: false,
        sse: None,
        unknown_lock: None,
        body: read(record, 0..record.size()),
    })
}

type Entries = BTreeMap<String, String>;
type EntriesOf = fn(&mut ObjectMetadata) -> &mut Entries;

/// Reduces metadata to dulse's limits by keeping as many entries as fit, shortest first.
fn within_limits(mut metadata: ObjectMetadata, omit: impl Fn(String)) -> ObjectMetadata {
    let kinds: [(&str, EntriesOf); 3] = [
        ("header", |it| &mut it.headers),
        ("metadata", |it| &mut it.user_defined),
        ("tag", |it| &mut it.tags),
    ];
    let taken = kinds.map(|(_, entries_of)| std::mem::take(entries_of(&mut metadata)));
    for ((kind, entries_of), entries) in kinds.into_iter().zip(taken) {
        let mut entries = Vec::from_iter(entries);
        entries.sort_by_key(|(name, value)| name.len() + value.len());
        for (name, value) in entries {
            entries_of(&mut metadata).insert(name.clone(), value);
            if let Err(cause) = check_metadata(&metadata) {
                entries_of(&mut metadata).remove(&name);
                omit(format!("its {kind} {name:?} is not copied: {cause}"));
            }
        }
    }
    metadata
}

pub(super) fn read(record: &Version, range: Range<u64>) -> ByteStream {
    let Some(content) = &record.content else { return stream::empty().boxed() };
    let blocks = stream::try_unfold(content.read(range), |mut blocks| async {
        if blocks.has_ended() {
            return Ok(None);
        }
        blocking(move || Ok(blocks.next().transpose()?.map(|block| (block.into(), blocks)))).await
    });
    blocks.boxed()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn metadata_beyond_the_limits_costs_only_itself() {
        let header = |name: &str, value: &str| (name.to_owned(), value.as_bytes().to_vec());
        let record = Version {
            id: NULL_VERSION.to_owned(),
            modified_ns: 1,
            content: None,
            headers: vec![
                header("x-amz-meta-a b", "invalid name"),
                header("x-amz-meta-large", &"x".repeat(3_000)),
                header("x-amz-meta-small", "kept"),
                header("x-amz-tagging", "team=red"),
            ],
            checksums: BTreeMap::new(),
        };
        let omitted = RefCell::new(Vec::new());
        let opened = open(&record, |text| omitted.borrow_mut().push(text)).unwrap();
        let ObjectMetadata { user_defined, tags, .. } = opened.found.metadata;
        assert_eq!(
            Vec::from_iter(user_defined.into_keys().chain(tags.into_keys())),
            ["small", "team"]
        );
        let omitted = omitted.into_inner();
        assert!(
            matches!(&omitted[..], [one, other] if one.contains("a b") && other.contains("large"))
        );
    }
}
