//! The rows that describe buckets, objects and multipart uploads. Their serialized names are a stored format.

use std::collections::BTreeMap;

use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::{
    access::{
        acl::{Acl, Ownership, PublicAccessBlock},
        generations,
    },
    codec::RowValue,
    encryption::{
        envelope::{Envelope, PartEnvelope},
        secret::Blob,
    },
    events::rules::Rule,
    keys,
    replication::rules::Replication,
};
use crate::error::{Error, Result};

/// The version id of a version that was stored while versioning was not enabled.
pub const NULL_VERSION: &str = "null";
/// The row format of everything that feature level 6 has added.
pub const FORMAT_6: u32 = 6;
/// The name of the bucket setting that holds the website configuration.
pub const WEBSITE_SETTING: &str = "WebsiteConfiguration";
/// The suffix of an object row's head line if its real ETag is stored encrypted.
const SEALED: &str = " sealed";

/// Base64 checksums by algorithm. A composite checksum ends with `-` and the number of parts.
pub type Checksums = BTreeMap<String, String>;
pub type Tags = BTreeMap<String, String>;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    #[serde(rename = "made_ms")]
    pub created_ms: u64,
    /// The name of the user who created the bucket.
    pub owner: String,
    /// The owner's principal generation, which distinguishes it from other users of that name. This
    /// field needs row format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owner_generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub acl: Acl,
    /// The versioning state, or `None` if versioning was never enabled. The bucket then has no rows
    /// in the versions table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versioning: Option<Versioning>,
    /// The bucket's configurations as S3's XML, by the name of their root element. A website
    /// configuration needs row format 6.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The digest of the bucket's policy, which is stored in a separate row. This field and the
    /// following ones need row format 2.
    #[serde(rename = "policy", default, skip_serializing_if = "Option::is_none")]
    pub policy_digest: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ownership: Option<Ownership>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_access_block: Option<PublicAccessBlock>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub metering: Metering,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// The bucket's notification rules for event targets. This field and `listeners` need row
    /// format 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notifications: Vec<Rule>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<Rule>,
    /// The bucket's replication configuration. This field needs row format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Box<Replication>>,
    /// The creation time of an import's source bucket, which an operator has accepted in place of
    /// an earlier one. This field needs row format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_source_ms: Option<u64>,
}

/// The state of a bucket's usage counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Metering {
    #[default]
    Off,
    /// Commits add to the counter, but the bucket's earlier contents have not been counted yet.
    Counting,
    Exact,
}

/// The limits on what a bucket may hold, including noncurrent versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// The maximum total size of the bucket's object versions, in bytes.
    pub max_bytes: Option<u64>,
    /// The maximum number of object versions in the bucket.
    pub max_versions: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Versioning {
    Enabled,
    Suspended,
}

/// A version of an object, or a delete marker.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Object {
    /// The version's timestamp, in nanoseconds since 1970. The commit raises it if necessary, so
    /// that it orders the versions of a key.
    pub stamp: u64,
    /// The stamp that the object's needles have in their records, which never changes. This field
    /// needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// Whether the version has a version id, which is derived from its stamp. Otherwise it is the
    /// null version.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_versioned: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_marker: bool,
    /// The object's needles, in order. For a multipart object, they are manifests that list the
    /// parts' needles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<Piece>,
    pub size: u64,
    pub etag: String,
    #[serde(rename = "sums", default, skip_serializing_if = "is_default")]
    pub checksums: Checksums,
    #[serde(rename = "about")]
    pub metadata: ObjectMetadata,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<CompletedUpload>,
    /// How the object is encrypted, if it is. `size` then counts plaintext, and `data` holds
    /// ciphertext. This field needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<Envelope>>,
    /// If the metadata was replaced in place: the empty needle whose record has the new stamp and
    /// metadata, for a rebuild. This field needs row format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amendment: Option<Fid>,
    /// The version's identity in its source store, if it was imported. This field needs row format
    /// 3, and needle records omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<Origin>>,
    /// The version's replication state. This field needs row format 3, and needle records omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Box<ReplicationState>>,
}

/// The identity that an imported version or delete marker had in its source store. A client's
/// change of its tags or locks removes it, and copies do not inherit it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// When the source bucket was created, which distinguishes it from other buckets of the same
    /// name.
    pub bucket_created_ms: u64,
    /// The version id in the source store, which may be `null`.
    pub version: String,
    pub modified_ms: u64,
    /// The ETag in the source store. It is empty for a delete marker, and for an encrypted version.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub etag: String,
}

/// The progress of bucket replication for one version or delete marker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationState {
    /// The id of the destination that this state refers to. For any other destination, the version
    /// has no state.
    pub destination: u64,
    pub status: ReplicationStatus,
    /// The version id of the copy at the destination, once there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationStatus {
    /// The version has no copy yet, or its tags or locks have changed since it was copied.
    Pending,
    Completed,
    /// The version can never be copied, or its copy lacks an attribute that the destination
    /// refused.
    Failed,
    /// The version is deliberately not copied: it is a lifecycle rule's delete marker, or is older
    /// than a copied version.
    Skipped,
}

/// The fields of an object that listings show, parsed from the head line of its row.
pub struct ObjectSummary<'a> {
    pub stamp: u64,
    pub size: u64,
    pub etag: &'a str,
    /// Whether `etag` is only an opaque stand-in. The ETag that clients see is then encrypted in
    /// the whole row.
    pub has_sealed_etag: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectMetadata {
    /// Stored HTTP headers, such as `content-type`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    #[serde(rename = "metadata", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub user_defined: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: Tags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub acl: Acl,
    #[serde(rename = "is_held", default, skip_serializing_if = "is_default")]
    pub has_legal_hold: bool,
    /// The uploader's name and id, if the bucket's ownership controls made it the object's owner.
    /// This field needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<(String, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    pub until_ms: u64,
    /// Whether the mode is COMPLIANCE. Otherwise it is GOVERNANCE, which can be bypassed.
    #[serde(rename = "is_strict")]
    pub is_compliance: bool,
}

/// One of the needles of an object or part, with the number of stored bytes that it holds or, as a
/// manifest, lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Piece {
    pub fid: Fid,
    pub size: u64,
}

/// The multipart upload that created an object. Its part rows live as long as the object.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompletedUpload {
    pub id: String,
    pub count: u32,
}

/// A multipart upload in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    #[serde(rename = "begun_ms")]
    pub initiated_ms: u64,
    #[serde(rename = "by")]
    pub initiator: String,
    /// The initiator's principal generation. This field needs row format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub initiator_generation: u64,
    #[serde(rename = "about")]
    pub metadata: ObjectMetadata,
    /// The checksum algorithm, and whether the object's checksum is composite.
    #[serde(rename = "sum", default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<(String, bool)>,
    /// The id of the attempt that is completing the upload, if any. No part can change meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_by: Option<u64>,
    /// The headers of CreateMultipartUpload that policies can test, which also apply to the
    /// upload's later requests. This field needs row format 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub condition_headers: BTreeMap<String, String>,
    /// How the upload is encrypted, if it is. This field needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<Envelope>>,
    /// The HMAC key for the part table, which lets an SSE-C upload be completed without the
    /// customer's key. This field needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_table_key: Option<Blob>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    pub stored_ms: u64,
    pub data: Vec<Piece>,
    pub size: u64,
    pub etag: String,
    #[serde(rename = "sums", default, skip_serializing_if = "is_default")]
    pub checksums: Checksums,
    /// How the part is encrypted, if it is. This field needs row format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<PartEnvelope>,
}

impl RowValue for Bucket {
    const NEWEST_FORMAT: u32 = FORMAT_6;

    fn format(&self) -> u32 {
        if self.settings.contains_key(WEBSITE_SETTING) {
            return FORMAT_6;
        }
        if self.owner_generation > 0 || self.acl.has_generations() {
            return generations::FORMAT;
        }
        if self.accepted_source_ms.is_some() {
            return 4;
        }
        if !self.notifications.is_empty()
            || !self.listeners.is_empty()
            || self.replication.is_some()
        {
            return 3;
        }
        let has_access_control = !self.acl.is_canned()
            || self.policy_digest.is_some()
            || self.ownership.is_some()
            || self.public_access_block.is_some();
        if has_access_control || self.metering != Metering::Off { 2 } else { 1 }
    }
}

impl RowValue for Upload {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.initiator_generation > 0 || self.metadata.acl.has_generations() {
            return generations::FORMAT;
        }
        let is_plain = self.condition_headers.is_empty() && self.encryption.is_none();
        if is_plain { self.metadata.format() } else { 2 }
    }
}

impl RowValue for Part {
    const NEWEST_FORMAT: u32 = 2;

    fn format(&self) -> u32 {
        if self.encryption.is_some() { 2 } else { 1 }
    }
}

impl RowValue for Object {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.metadata.acl.has_generations() {
            return generations::FORMAT;
        }
        if self.amendment.is_some() || self.origin.is_some() || self.replication.is_some() {
            return 3;
        }
        if self.id.is_some() || self.encryption.is_some() { 2 } else { self.metadata.format() }
    }

    fn head(&self) -> Option<String> {
        let is_sealed = self.encryption.as_ref().is_some_and(|it| it.master_key().is_some());
        let sealed = if is_sealed { SEALED } else { "" };
        Some(format!("{} {} {}{sealed}", self.stamp, self.size, self.etag))
    }
}

impl Bucket {
    /// Returns the name of the owner of an object in this bucket.
    pub fn owner_of<'a>(&'a self, object: &'a ObjectMetadata) -> &'a str {
        self.writer_of(object).map_or(&self.owner, |(name, _)| name)
    }

    /// Returns the name and id of an object's uploader, if the bucket's ownership controls make it
    /// the object's owner.
    pub(crate) fn writer_of<'a>(&self, object: &'a ObjectMetadata) -> Option<&'a (String, u64)> {
        object.owner.as_ref().filter(|_| self.lets_writers_own())
    }

    /// Returns the owner to show for a multipart upload. In a bucket without ownership controls,
    /// that is its initiator.
    pub fn owner_of_upload<'a>(&'a self, upload: &'a Upload) -> &'a str {
        self.ownership.map_or(&upload.initiator, |_| self.owner_of(&upload.metadata))
    }

    pub fn lets_writers_own(&self) -> bool {
        self.ownership.is_some() && self.has_acls()
    }

    pub fn has_acls(&self) -> bool {
        self.ownership != Some(Ownership::BucketOwnerEnforced)
    }

    pub fn blocks(&self) -> PublicAccessBlock {
        self.public_access_block.unwrap_or_default()
    }
}

impl ObjectMetadata {
    fn format(&self) -> u32 {
        if self.acl.is_canned() && self.owner.is_none() { 1 } else { 2 }
    }
}

impl<'a> ObjectSummary<'a> {
    pub fn parse(head: &'a str) -> Result<Self> {
        let (fields, has_sealed_etag) =
            head.strip_suffix(SEALED).map_or((head, false), |fields| (fields, true));
        let mut words = fields.splitn(3, ' ');
        let mut number = || words.next()?.parse().ok();
        let stamp = number();
        let size = number();
        match (stamp, size, words.next()) {
            (Some(stamp), Some(size), Some(etag)) => {
                Ok(Self { stamp, size, etag, has_sealed_etag })
            }
            _ => Err(Error::Corrupt(format!("a catalog row has the invalid head {head:?}"))),
        }
    }
}

impl Object {
    /// Returns the version id, which is `null` for the null version.
    pub fn version(&self) -> String {
        self.version_id().unwrap_or_else(|| NULL_VERSION.to_owned())
    }

    /// Returns the version id, or `None` for the null version.
    pub fn version_id(&self) -> Option<String> {
        self.is_versioned.then(|| keys::version_id(self.stamp))
    }

    /// Returns every needle that the object's row references. Garbage collection holds identify the
    /// object by the first one.
    pub fn needles(&self) -> impl Iterator<Item = Fid> {
        self.data.iter().map(|piece| piece.fid).chain(self.amendment)
    }

    pub fn is_from_upload(&self, upload_id: &str) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.id == upload_id)
    }

    pub fn stored_ms(&self) -> u64 {
        self.stamp / 1_000_000
    }
}

pub fn fids(data: &[Piece]) -> Vec<Fid> {
    data.iter().map(|piece| piece.fid).collect()
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
