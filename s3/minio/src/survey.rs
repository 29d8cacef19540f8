//! One pass over a drive's metadata, which finds how much data it has, what cannot be read, and
//! whether it has changed.

use std::{
    hash::Hasher,
    sync::atomic::{AtomicU64, Ordering},
};

use twox_hash::XxHash64;

use crate::{
    bucket::BucketSettings,
    drive::Drive,
    error::{Error, Result},
    inventory::{Inventory, write_fields},
    meaning,
    version::Version,
    walk::Entry,
};

/// The maximum number of unsupported items that a survey describes. Further ones are only counted.
const MAX_NAMED: usize = 20;

#[derive(Default)]
pub struct Survey {
    pub buckets: Vec<String>,
    /// The number of object versions, including delete markers.
    pub versions: u64,
    pub bytes: u64,
    /// The number of users, including service accounts.
    pub users: usize,
    /// Descriptions of the first few items that only MinIO can read.
    pub unsupported: Vec<String>,
    pub unsupported_count: u64,
    pub inventory: Inventory,
    hasher: XxHash64,
}

impl Survey {
    /// Surveys the `named` buckets, or all buckets if none is named. `progress` is updated with the
    /// number of versions seen.
    pub fn of(
        drive: &Drive,
        named: &[String],
        includes_users: bool,
        progress: &AtomicU64,
    ) -> Result<Self> {
        let mut buckets = drive.buckets()?;
        buckets.retain(|name| named.is_empty() || named.contains(name));
        let mut survey = Self::default();
        buckets.iter().for_each(|name| survey.add_bucket(drive, name, progress));
        if named.is_empty() {
            // A bucket that has lost its directory keeps its settings in the inventory.
            for name in drive.missing_buckets()? {
                survey.add_to_inventory(&name, &drive.settings(&name)?);
            }
        }
        if includes_users {
            survey.add_identities(drive);
        }
        survey.add_server_settings(drive);
        survey.inventory.finish();
        Ok(Self { buckets, ..survey })
    }

    /// A hash that changes with every write to a version, tag, lock, setting or identity, but not
    /// when the drive is copied or gains an empty directory. It is stored, so its definition must
    /// not change.
    pub fn fingerprint(&self) -> u64 {
        self.hasher.finish()
    }

    fn add_bucket(&mut self, drive: &Drive, bucket: &str, progress: &AtomicU64) {
        let settings = self.readable(drive.settings(bucket));
        self.add_to_inventory(bucket, &settings);
        if settings.created_ms > 0 {
            self.hash(&[bucket.as_bytes()]);
            self.inventory.add_name(&[bucket.as_bytes()]);
        }
        for (name, document) in settings.documents {
            self.hash(&[bucket.as_bytes(), name.as_bytes(), &document]);
        }
        for entry in drive.walk(bucket) {
            let Entry::Key(key, versions) = entry else { continue };
            self.hash(&[bucket.as_bytes(), key.as_bytes()]);
            match &versions {
                Ok(versions) => self.inventory.add_key(bucket, &key, versions),
                Err(_) => self.inventory.add_name(&[bucket.as_bytes(), key.as_bytes()]),
            }
            self.readable(versions).iter().for_each(|version| self.add_version(version));
            progress.store(self.versions, Ordering::Relaxed);
        }
    }

    fn add_to_inventory(&mut self, bucket: &str, settings: &BucketSettings) {
        for (name, document) in &settings.documents {
            let meaning = meaning::of_setting(name, document);
            self.inventory.add_setting(&[bucket, name, &meaning].map(str::as_bytes));
        }
    }

    fn add_identities(&mut self, drive: &Drive) {
        for (key, json) in self.readable(drive.identities()) {
            self.users += usize::from(key.ends_with("/identity.json"));
            self.hash(&[key.as_bytes(), json.as_bytes()]);
            self.inventory.add_setting(&[key.as_bytes(), meaning::of_identity(&json).as_bytes()]);
        }
    }

    /// Adds the server's settings to the fingerprint and the inventory. Unreadable settings are
    /// skipped here, and the import reports them.
    fn add_server_settings(&mut self, drive: &Drive) {
        for setting in drive.server_settings().unwrap_or_default() {
            for (key, value) in &setting.values {
                let fields = [setting.name.as_bytes(), key.as_bytes(), value.as_bytes()];
                self.hash(&fields);
                self.inventory.add_setting(&fields);
            }
        }
    }

    fn add_version(&mut self, version: &Version) {
        self.versions += 1;
        self.bytes = self.bytes.saturating_add(version.size());
        self.hash(&[version.id.as_bytes(), &version.modified_ns.to_le_bytes()]);
        for (name, value) in &version.headers {
            self.hash(&[name.as_bytes(), value]);
        }
    }

    fn readable<T: Default>(&mut self, read: Result<T>) -> T {
        match read {
            Ok(value) => return value,
            Err(Error::Unsupported(cause)) => {
                self.unsupported_count += 1;
                if self.unsupported.len() < MAX_NAMED {
                    self.unsupported.push(cause);
                }
            }
            // A corrupt item does not block the rest, and the import reports it.
            Err(Error::Damaged(_)) => {}
        }
        T::default()
    }

    fn hash(&mut self, fields: &[&[u8]]) {
        write_fields(&mut self.hasher, fields);
    }
}
