//! The record stored with each needle, which names its object. Reads verify it, and a rebuild starts from it.

use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    metadata::{
        keys::ObjectPath,
        rows::{Bucket, Object},
    },
};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    pub bucket: String,
    /// The bucket's creation time, which distinguishes buckets of the same name. `None` for parts,
    /// and in records from earlier releases.
    #[serde(rename = "bucket_ms", default, skip_serializing_if = "Option::is_none")]
    pub bucket_created_ms: Option<u64>,
    pub key: String,
    /// The object, as far as it was known when the needle was written. For a manifest, all of it
    /// was known.
    pub object: Object,
    /// The upload id and part number, if the needle belongs to a part of a multipart upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<(String, u32)>,
    /// The offset of the needle's bytes within its part, or else within its object.
    #[serde(default)]
    pub offset: u64,
    /// For an amendment, which is an empty needle: the id of the version whose stamp and metadata
    /// this record replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amends: Option<u64>,
}

impl Record {
    pub fn new(path: ObjectPath<'_>, mut object: Object) -> Self {
        // Omit the ACL and owner: a rebuild makes every object private, and grants could be large.
        (object.metadata.acl, object.metadata.owner) = Default::default();
        let bucket = path.bucket.to_owned();
        let key = path.key.to_owned();
        Self { bucket, bucket_created_ms: None, key, object, part: None, offset: 0, amends: None }
    }

    /// Builds the record of an amendment, which replaces a version's stamp and metadata. It
    /// includes the object's size, so that a release without amendments sees an incomplete upload,
    /// not an empty object.
    pub(crate) fn amending(path: ObjectPath<'_>, version: &Object) -> Self {
        let stamp = version.stamp;
        let size = version.size;
        let metadata = version.metadata.clone();
        let object = Object { stamp, size, metadata, ..Object::default() };
        Self { amends: version.id, ..Self::new(path, object) }
    }

    pub fn is_amendment_of(&self, path: ObjectPath<'_>, object: &Object) -> bool {
        self.path() == path && self.amends.is_some() && self.amends == object.id
    }

    pub fn in_bucket(self, bucket: &Bucket) -> Self {
        Self { bucket_created_ms: Some(bucket.created_ms), ..self }
    }

    /// Whether the object was uploaded to this bucket, and not to another bucket of the same name.
    pub fn is_of(&self, bucket: &Bucket) -> bool {
        match self.bucket_created_ms {
            Some(created_ms) => created_ms == bucket.created_ms,
            None => self.object.stored_ms() >= bucket.created_ms,
        }
    }

    pub fn path(&self) -> ObjectPath<'_> {
        ObjectPath { bucket: &self.bucket, key: &self.key }
    }

    /// Whether the needle lists the needles of a multipart object's parts.
    pub fn is_manifest(&self) -> bool {
        self.object.upload.is_some()
    }

    /// Whether the needle holds this version's bytes from `offset` on.
    pub fn belongs_to(&self, path: ObjectPath<'_>, object: &Object, offset: u64) -> bool {
        self.path() == path
            && self.part.is_none()
            && self.amends.is_none()
            && self.offset == offset
            && self.object.size == object.size
            && self.object.upload == object.upload
            && object.id.is_none_or(|id| id == self.object.stamp)
    }

    /// Parses the record from a needle's name-value pairs, in the JSON form that volume servers
    /// return.
    pub fn from_pairs(pairs: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Pairs {
            #[serde(rename = "S3")]
            record: String,
        }
        Self::decode(&serde_json::from_str::<Pairs>(pairs).ok()?.record)
    }

    /// Encodes the record as an HTTP header value: JSON with only printable ASCII.
    pub fn encode(&self) -> Result<String> {
        let text = serde_json::to_string(self);
        let text = text.map_err(Error::internal)?;
        if text.chars().all(is_plain) {
            return Ok(text);
        }
        let mut ascii = String::with_capacity(text.len() * 2);
        for char in text.chars() {
            if is_plain(char) {
                ascii.push(char)
            } else {
                char.encode_utf16(&mut [0; 2]).iter().for_each(|unit| {
                    ascii += &format!("\\u{unit:04x}");
                })
            }
        }
        Ok(ascii)
    }

    pub fn decode(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// Whether the character may appear unescaped in a header value.
fn is_plain(char: char) -> bool {
    (' '..='~').contains(&char)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_is_ascii_and_read_as_it_was_written(key in "[\u{0}-\u{7f}é\u{1f600}]{0,9}", offset: u64) {
            let path = ObjectPath { bucket: "b", key: &key };
            let record = Record { offset, ..Record::new(path, Object::default()) };
            let text = record.encode().unwrap();
            prop_assert!(text.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{text}");
            prop_assert_eq!(Record::decode(&text), Some(record));
        }
    }
}
