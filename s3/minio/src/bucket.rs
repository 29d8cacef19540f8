//! Parses `.metadata.bin`, the record in which MinIO stores a bucket's settings.

use std::collections::BTreeMap;

use rmpv::ValueRef;

use crate::{
    error::{Error, Result},
    msgpack::{self, Record, invalid},
};

/// Each bucket setting's S3 subresource, and its field in MinIO's record. The quota and the policy
/// are JSON, and the others are S3's XML.
const DOCUMENTS: [(&str, &str); 9] = [
    ("encryption", "EncryptionConfigXML"),
    ("lifecycle", "LifecycleConfigXML"),
    ("notification", "NotificationConfigXML"),
    ("object-lock", "ObjectLockConfigXML"),
    ("policy", "PolicyConfigJSON"),
    ("quota", "QuotaConfigJSON"),
    ("replication", "ReplicationConfigXML"),
    ("tagging", "TaggingConfigXML"),
    ("versioning", "VersioningConfigXML"),
];
/// The MessagePack extension type that Go's library uses for a time.
const TIME: i8 = 5;

#[derive(Default, Debug)]
pub struct BucketSettings {
    /// When the bucket was created, in milliseconds since 1970. 0 if it was created as a plain
    /// directory.
    pub created_ms: u64,
    /// The XML or JSON document of each setting that the bucket has, by S3 subresource.
    pub documents: BTreeMap<&'static str, Vec<u8>>,
}

impl BucketSettings {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        let bytes = bytes.strip_prefix(&[1, 0, 1, 0]);
        let value = msgpack::decode(bytes.ok_or(Error::unsupported("it has a newer format"))?)?;
        let record = Record::of(&value)?;
        let created_ms = time_ms(record.field("Created")).ok_or_else(|| invalid("Created"))?;
        let mut documents = BTreeMap::new();
        for (name, field) in DOCUMENTS {
            documents.insert(name, record.bytes(field)?.to_vec());
        }
        documents.retain(|_, document| !document.is_empty());
        Ok(Self { created_ms, documents })
    }
}

/// Decodes a MessagePack time as milliseconds since 1970. An earlier time counts as 1970.
fn time_ms(value: &ValueRef<'_>) -> Option<u64> {
    let ValueRef::Ext(TIME, bytes) = value else { return None };
    let (secs, nanos) = bytes.split_first_chunk()?;
    let secs = u64::try_from(i64::from_be_bytes(*secs)).unwrap_or_default();
    let nanos = u32::from_be_bytes(nanos.try_into().ok()?);
    secs.checked_mul(1_000)?.checked_add(u64::from(nanos / 1_000_000))
}
