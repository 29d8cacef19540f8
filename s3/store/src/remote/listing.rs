//! Listing another store's buckets, keys and versions.

use std::collections::BTreeMap;

use http::Method;
use percent_encoding::percent_decode_str;

use super::{
    client::Remote,
    description::parse_time,
    error::{RemoteError, RemoteResult},
    request::Request,
};
use crate::metadata::{rows::NULL_VERSION, xml::Element};

/// The maximum size of a version id, as in S3. It also applies to ETags, because rows store both.
const MAX_ID_BYTES: usize = 1_024;
/// The maximum number of a store's buckets, as on AWS. All their names are held in memory.
const MAX_BUCKETS: usize = 1_000_000;

/// A version or a delete marker, as a listing shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listed {
    pub key: String,
    pub version_id: String,
    pub is_marker: bool,
    pub is_latest: bool,
    pub modified_ms: u64,
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
}

/// The position at which a listing of versions continues. The default is its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cursor {
    key: String,
    version_id: String,
}

impl Cursor {
    pub fn after(version: &Listed) -> Self {
        Self { key: version.key.clone(), version_id: version.version_id.clone() }
    }

    /// The position after all versions of a key.
    pub fn after_key(key: &str) -> Self {
        Self { key: key.to_owned(), version_id: String::new() }
    }

    pub fn key_marker(&self) -> &str {
        &self.key
    }

    /// Whether the next page can have more versions of this key. MinIO appends its own state to the marker.
    pub fn may_continue(&self, key: &str) -> bool {
        self.key.starts_with(key)
    }
}

pub struct Page {
    /// The versions in the order of the response, which for S3 is by key and then newest first.
    pub versions: Vec<Listed>,
    pub next: Option<Cursor>,
    /// Whether any version has a storage class other than `STANDARD`.
    pub has_storage_classes: bool,
    /// Whether the listing may omit keys, as MinIO's does: it does not list a key such as `a/b`
    /// while `a` has any version.
    pub may_hide_keys: bool,
}

impl Page {
    pub fn into_versions_of(self, key: &str) -> Vec<Listed> {
        self.versions.into_iter().filter(|version| version.key == key).collect()
    }
}

/// One page of the keys that have a current version.
pub struct KeyPage {
    /// This listing has no version ids, so each is the null version.
    pub objects: Vec<Listed>,
    /// The continuation token for the next page, or `None` on the last page.
    pub next: Option<String>,
}

impl Remote {
    pub async fn list_keys(
        &self,
        bucket: &str,
        prefix: &str,
        token: Option<&str>,
    ) -> RemoteResult<KeyPage> {
        let mut request = Request::bucket(Method::GET, bucket)
            .query("list-type", 2)
            .query("encoding-type", "url")
            .query("prefix", prefix);
        if let Some(token) = token {
            request = request.query("continuation-token", token);
        }
        let document = self.send(request).await?.document("ListBucketResult").await?;
        let entries = document.children.iter().filter(|it| it.name == "Contents");
        let objects = entries.map(|entry| {
            let key = decode_key(&document, required(entry, "Key")?)?;
            Ok(Listed { is_latest: true, ..parse_version(entry, key)? })
        });
        let next = match required(&document, "IsTruncated")? {
            "false" => None,
            _ => Some(required(&document, "NextContinuationToken")?),
        };
        if next.is_some_and(|next| next.is_empty() || Some(next) == token) {
            return Err(RemoteError::invalid_response("a truncated listing does not advance"));
        }
        Ok(KeyPage {
            objects: objects.collect::<RemoteResult<_>>()?,
            next: next.map(str::to_owned),
        })
    }

    /// Lists the store's buckets, each with its creation time in milliseconds since 1970.
    pub async fn list_buckets(&self) -> RemoteResult<BTreeMap<String, u64>> {
        let mut buckets = BTreeMap::new();
        let mut request = Request::bucket(Method::GET, "");
        loop {
            let page = self.send(request).await?.document("ListAllMyBucketsResult").await?;
            let known = buckets.len();
            for bucket in page.child("Buckets").into_iter().flat_map(|list| &list.children) {
                let created_ms = parse_time(required(bucket, "CreationDate")?)?;
                buckets.insert(required(bucket, "Name")?.to_owned(), created_ms);
            }
            let token = page.text_of("ContinuationToken").filter(|token| !token.is_empty());
            if token.is_none() && page.text_of("IsTruncated") != Some("true") {
                return Ok(buckets);
            }
            let Some(token) = token.filter(|_| (known + 1..MAX_BUCKETS).contains(&buckets.len()))
            else {
                return Err(RemoteError::invalid_response("the list of buckets does not end"));
            };
            request = Request::bucket(Method::GET, "").query("continuation-token", token);
        }
    }

    pub async fn list_versions(
        &self,
        bucket: &str,
        prefix: &str,
        cursor: &Cursor,
    ) -> RemoteResult<Page> {
        let mut request = Request::bucket(Method::GET, bucket)
            .query("versions", "")
            .query("encoding-type", "url");
        let parameters = [
            ("prefix", prefix),
            ("key-marker", &cursor.key),
            ("version-id-marker", &cursor.version_id),
        ];
        for (name, value) in parameters.into_iter().filter(|(_, value)| !value.is_empty()) {
            request = request.query(name, value);
        }
        let response = self.send(request).await?;
        let may_hide_keys = response.header("server").is_some_and(|it| it.starts_with("MinIO"));
        let page = parse_page(&response.document("ListVersionsResult").await?, may_hide_keys)?;
        if page.next.as_ref().is_some_and(|next| next == cursor || next.key.is_empty()) {
            return Err(RemoteError::invalid_response("a truncated listing does not advance"));
        }
        Ok(page)
    }
}

fn decode_key(document: &Element, text: &str) -> RemoteResult<String> {
    if document.text_of("EncodingType") == Some("url") {
        String::from_utf8(percent_decode_str(&text.replace('+', " ")).collect())
            .map_err(|_| RemoteError::invalid_response(format!("the key {text} is not UTF-8")))
    } else {
        Ok(text.to_owned())
    }
}

fn parse_page(document: &Element, may_hide_keys: bool) -> RemoteResult<Page> {
    let decode = |text: &str| decode_key(document, text);
    let mut versions = Vec::new();
    for entry in
        document.children.iter().filter(|it| it.name == "Version" || it.name == "DeleteMarker")
    {
        versions.push(parse_version(entry, decode(required(entry, "Key")?)?)?);
    }
    // Ceph encodes the keys, but not the marker.
    let decode_marker = |text: &str| match versions.last() {
        Some(Listed { key, .. }) if key == text => Ok(key.clone()),
        _ => decode(text),
    };
    let next = match required(document, "IsTruncated")? {
        "false" => None,
        _ => Some(Cursor {
            key: decode_marker(required(document, "NextKeyMarker")?)?,
            version_id: document.text_of("NextVersionIdMarker").unwrap_or_default().to_owned(),
        }),
    };
    let mut classes = document.children.iter().filter_map(|entry| entry.text_of("StorageClass"));
    let has_storage_classes = classes.any(|class| !["", "STANDARD"].contains(&class));
    Ok(Page { versions, next, has_storage_classes, may_hide_keys })
}

fn parse_version(entry: &Element, key: String) -> RemoteResult<Listed> {
    let version_id = entry.text_of("VersionId").filter(|id| !id.is_empty()).unwrap_or(NULL_VERSION);
    let etag = entry.text_of("ETag").unwrap_or_default().trim_matches('"');
    if version_id.len().max(etag.len()) > MAX_ID_BYTES {
        return Err(RemoteError::invalid_response(format!(
            "a version id or an ETag exceeds {MAX_ID_BYTES} bytes"
        )));
    }
    Ok(Listed {
        key,
        version_id: version_id.to_owned(),
        is_marker: entry.name == "DeleteMarker",
        is_latest: entry.text_of("IsLatest") == Some("true"),
        modified_ms: parse_time(required(entry, "LastModified")?)?,
        size: entry.value("Size").map_err(RemoteError::invalid_response)?.unwrap_or_default(),
        etag: etag.to_owned(),
    })
}

fn required<'a>(parent: &'a Element, name: &str) -> RemoteResult<&'a str> {
    parent
        .text_of(name)
        .ok_or_else(|| RemoteError::invalid_response(format!("{} lacks {name}", parent.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_marker_is_read_whether_or_not_it_is_encoded() {
        for marker in ["a%2Bb", "a+b"] {
            let xml = format!(
                "<ListVersionsResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>\
                 <NextKeyMarker>{marker}</NextKeyMarker><DeleteMarker><Key>a%2Bb</Key>\
                 <VersionId>1</VersionId><IsLatest>true</IsLatest>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></DeleteMarker></ListVersionsResult>"
            );
            let page = parse_page(&Element::parse(xml.as_bytes()).unwrap(), false).unwrap();
            assert_eq!(page.next.unwrap().key_marker(), "a+b", "{marker}");
        }
    }
}
