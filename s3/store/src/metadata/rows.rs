//! The rows that describe buckets, objects and multipart uploads. Their serialized names are a stored format.

use std::collections::BTreeMap;

use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::{
    acl::{Acl, Ownership, PublicAccessBlock},
    codec::RowValue,
    encryption::{
        envelope::{Envelope, PartEnvelope},
        secret::Blob,
    },
    events::rules::Rule,
    generations, keys,
    replication::rules::Replication,
};
use crate::error::{Error, Result};

/// The id of a version that was stored while versioning was not enabled.
pub const NULL_VERSION: &str = "null";
/// The format of the rows that need feature level 6.
pub const FORMAT_6: u32 = 6;
/// The name of a website's configuration among a bucket's settings.
pub(super) const WEBSITE_SETTING: &str = "WebsiteConfiguration";
/// Ends the head of an object whose ETag is in its sealed digests.
const SEALED: &str = " sealed";

/// Base64 checksums by algorithm. A composite checksum ends with `-` and the number of parts.
pub type Checksums = BTreeMap<String, String>;
pub type Tags = BTreeMap<String, String>;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    #[serde(rename = "made_ms")]
    pub created_ms: u64,
    /// The user who created it.
    pub owner: String,
    /// Format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owner_generation: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub acl: Acl,
    /// None if versioning was never enabled; the bucket then has no version rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versioning: Option<Versioning>,
    /// Configurations in S3's XML, by the name of their root element. That of a website needs format 6.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// Identifies the policy in its own row. Format 2, like the following fields.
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
    /// Its subscriptions to event targets. Format 3, like its listeners.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notifications: Vec<Rule>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<Rule>,
    /// Format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Box<Replication>>,
    /// The creation date of an import's source, which an operator has accepted in place of an earlier one. Format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_source_ms: Option<u64>,
}

/// The state of a bucket's usage counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Metering {
    #[default]
    Off,
    /// Commits add to the counter, but it lacks what the bucket had before.
    Counting,
    Exact,
}

/// The most that a bucket may hold, noncurrent versions included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Quota {
    /// The total size of its objects.
    pub max_bytes: Option<u64>,
    /// Their number.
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
    /// Nanoseconds since 1970, raised at commit if needed so that it orders the versions of a key.
    pub stamp: u64,
    /// The stamp in its needles' records, which never changes. Format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// Whether the stamp gives its version id; otherwise it is the null version.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_versioned: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_marker: bool,
    /// Its needles in order. Those of a multipart object are manifests of the parts' needles.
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
    /// Format 2. `size` is then that of the plaintext, and `data` holds the ciphertext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<Envelope>>,
    /// An empty needle whose record has the stamp and metadata that replaced its upload's. Format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amendment: Option<Fid>,
    /// Format 3. Only rows have it, and no needle's record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<Origin>>,
    /// Format 3. Only rows have it, and no needle's record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Box<ReplicationState>>,
}

/// What an imported version or delete marker was in its source. Edits keep it, and copies do not inherit it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// When the source's bucket was created, which tells it from others with its name.
    pub bucket_created_ms: u64,
    /// Its version id there, `null` included.
    pub version: String,
    pub modified_ms: u64,
    /// Empty for a delete marker, and for an encrypted version.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub etag: String,
}

/// How far bucket replication has got with a version or delete marker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationState {
    /// The id of the target's destination. The state says nothing about any other.
    pub destination: u64,
    pub status: ReplicationStatus,
    /// The version id of its copy, once there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationStatus {
    /// It has no copy yet, or its tags or locks have changed since.
    Pending,
    Completed,
    /// It can never be copied, or its copy lacks an attribute that the destination refused.
    Failed,
    /// A delete marker of a lifecycle rule, or a version that is older than a copied one.
    Skipped,
}

/// What listings show of an object: the head of its row.
pub struct ObjectSummary<'a> {
    pub stamp: u64,
    pub size: u64,
    pub etag: &'a str,
    /// Whether clients see another ETag, which only the whole row has.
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
    /// The uploader's name and id, if the bucket's ownership controls made it the owner. Format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<(String, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    pub until_ms: u64,
    /// COMPLIANCE mode; otherwise GOVERNANCE, which can be bypassed.
    #[serde(rename = "is_strict")]
    pub is_compliance: bool,
}

/// A needle, and how many of the object's bytes it serves.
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
    /// Format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub initiator_generation: u64,
    #[serde(rename = "about")]
    pub metadata: ObjectMetadata,
    /// The checksum algorithm, and whether the object's checksum is composite.
    #[serde(rename = "sum", default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<(String, bool)>,
    /// The attempt that is completing it. No part changes meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_by: Option<u64>,
    /// The headers of its first request that policies can test. They apply to its other requests too. Format 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub condition_headers: BTreeMap<String, String>,
    /// Format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<Envelope>>,
    /// Lets an SSE-C upload be completed without the customer's key. Format 2.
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
    /// Format 2.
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
    /// The owner of one of its objects.
    pub fn owner_of<'a>(&'a self, object: &'a ObjectMetadata) -> &'a str {
        self.writer_of(object).map_or(&self.owner, |(name, _)| name)
    }

    /// The uploader of one of its objects, if that is its owner.
    pub(crate) fn writer_of<'a>(&self, object: &'a ObjectMetadata) -> Option<&'a (String, u64)> {
        object.owner.as_ref().filter(|_| self.lets_writers_own())
    }

    /// Without ownership controls, that is shown as its initiator.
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
    /// Its version id, `null` included.
    pub fn version(&self) -> String {
        self.version_id().unwrap_or_else(|| NULL_VERSION.to_owned())
    }

    /// Its version id, unless it is the null version.
    pub fn version_id(&self) -> Option<String> {
        self.is_versioned.then(|| keys::version_id(self.stamp))
    }

    /// Every needle that its row references. The first one identifies it in holds.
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
