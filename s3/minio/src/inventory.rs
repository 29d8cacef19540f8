//! Summarizes a drive's content as hashes that ignore when it was written.
//!
//! An inventory is stored, as FORMAT.md describes, so the definition of its hashes must not change.

use std::hash::Hasher;

use twox_hash::XxHash64;

use crate::version::{NULL_VERSION, Version};

const HEADER: &[u8; 8] = b"dulseiv1";

#[derive(Default, PartialEq, Eq, Debug)]
pub struct Inventory {
    /// The sum of the hashes of all identities and settings.
    settings: u64,
    /// A hash for each bucket and object version. Sorted once the inventory is finished.
    entries: Vec<u64>,
}

/// How a drive differs from an earlier inventory.
#[derive(PartialEq, Eq, Debug)]
pub struct Changes {
    /// Whether an identity or a setting was added, changed or removed.
    pub has_other_settings: bool,
    /// The number of buckets and versions that are new, or whose metadata, tags or locks have
    /// changed.
    pub unseen: usize,
    /// The number of buckets and versions that are gone or have changed.
    pub missing: usize,
}

pub(crate) fn write_fields(hasher: &mut XxHash64, fields: &[&[u8]]) {
    for field in fields {
        hasher.write(&(field.len() as u64).to_le_bytes());
        hasher.write(field);
    }
}

fn hash(fields: &[&[u8]]) -> u64 {
    let mut hasher = XxHash64::default();
    write_fields(&mut hasher, fields);
    hasher.finish()
}

impl Inventory {
    pub(crate) fn add_setting(&mut self, fields: &[&[u8]]) {
        self.settings = self.settings.wrapping_add(hash(fields));
    }

    /// Adds an entry that is identified by its name alone: a bucket, or a key whose versions cannot
    /// be read.
    pub(crate) fn add_name(&mut self, fields: &[&[u8]]) {
        self.entries.push(hash(fields));
    }

    /// Adds an entry for each version of a key. `versions` must be oldest first. The hash covers
    /// the ETag, which is one of a version's headers.
    pub(crate) fn add_key(&mut self, bucket: &str, key: &str, versions: &[Version]) {
        let mut previous = "";
        for version in versions {
            // Include the position of the `null` version: rewriting it with the same bytes makes it
            // current in place of a newer one.
            let follows = if version.id == NULL_VERSION { previous } else { "" };
            let size = version.size().to_le_bytes();
            let mut fields = [bucket, key, &version.id, follows].map(str::as_bytes).to_vec();
            fields.push(&size);
            for (name, value) in &version.headers {
                fields.extend([name.as_bytes(), value]);
            }
            self.entries.push(hash(&fields));
            previous = &version.id;
        }
    }

    pub(crate) fn finish(&mut self) {
        self.entries.sort_unstable();
    }

    pub fn changes_since(&self, earlier: &Self) -> Changes {
        let only_in = |one: &Self, other: &Self| {
            one.entries.iter().filter(|it| other.entries.binary_search(it).is_err()).count()
        };
        Changes {
            has_other_settings: self.settings != earlier.settings,
            unseen: only_in(self, earlier),
            missing: only_in(earlier, self),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = HEADER.to_vec();
        bytes.extend(self.settings.to_le_bytes());
        bytes.extend(self.entries.iter().flat_map(|entry| entry.to_le_bytes()));
        bytes.extend(XxHash64::oneshot(0, &bytes).to_le_bytes());
        bytes
    }

    /// Parses a stored inventory. None if the bytes are corrupt or have another format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        let (settings, entries) = content.strip_prefix(HEADER)?.split_first_chunk()?;
        (XxHash64::oneshot(0, content) == u64::from_le_bytes(*checksum)).then(|| Self {
            settings: u64::from_le_bytes(*settings),
            entries: entries.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of one key, whose versions are ids and ETags.
    fn inventory(versions: &[(&str, &str)], modified_ns: u64) -> Inventory {
        let version = |(id, etag): &(&str, &str)| Version {
            id: (*id).to_owned(),
            modified_ns,
            content: None,
            headers: vec![("etag".to_owned(), etag.as_bytes().to_vec())],
            checksums: Default::default(),
        };
        let mut inventory = Inventory::default();
        inventory.add_key("bucket", "key", &Vec::from_iter(versions.iter().map(version)));
        inventory.finish();
        inventory
    }

    #[test]
    fn a_version_counts_as_changed_by_its_content_or_order_but_not_by_its_time() {
        let earlier = inventory(&[("null", "a"), ("1", "b")], 1);
        let changes = |versions: &[(&str, &str)]| {
            let Changes { unseen, missing, .. } = inventory(versions, 2).changes_since(&earlier);
            (unseen, missing)
        };
        assert_eq!(changes(&[("null", "a"), ("1", "b")]), (0, 0));
        assert_eq!(changes(&[("1", "b")]), (0, 1));
        assert_eq!(changes(&[("null", "a"), ("1", "b"), ("2", "b")]), (1, 0));
        assert_eq!(changes(&[("null", "c"), ("1", "b")]), (1, 1));
        assert_eq!(changes(&[("1", "b"), ("null", "a")]), (1, 1));
    }

    #[test]
    fn a_damaged_inventory_is_not_read() {
        let intact = inventory(&[("1", "a"), ("2", "b")], 1);
        let bytes = intact.encode();
        assert_eq!(Inventory::decode(&bytes), Some(intact));
        for index in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[index] ^= 1;
            assert_eq!(Inventory::decode(&flipped), None);
            assert_eq!(Inventory::decode(&bytes[..index]), None);
        }
    }
}
