//! A destination in memory, for tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicBool, Ordering};

use dulse_s3_store::{
    metadata::{keys::ObjectPath, rows::Object},
    remote::description::Description,
};
use parking_lot::Mutex;

use super::destination::{AddedCopy, CopyError, Destination, DestinationLookup, Edit, Replica};

#[derive(Default)]
pub struct MemoryBucket {
    /// Keys and versions in the order of their arrival. A copy's id is its position.
    pub copies: Mutex<Vec<(String, Object)>>,
    pub is_write_only: AtomicBool,
    pub is_down: AtomicBool,
}

impl MemoryBucket {
    /// The key's current version, as a GET would find it.
    pub fn current(&self, key: &str) -> Option<Object> {
        let newest = self.copies.lock().iter().rfind(|copy| copy.0 == key).cloned();
        newest.map(|copy| copy.1).filter(|version| !version.is_marker)
    }

    /// A summary for assertions: each copy's key, its size or `-` for a delete marker, and the
    /// values of its tags.
    pub fn outline(&self) -> String {
        let mut copies = self.copies.lock().clone();
        copies.sort_by(|one, other| one.0.cmp(&other.0));
        let outline = |(key, version): (String, Object)| {
            let size = if version.is_marker { "-".to_owned() } else { version.size.to_string() };
            [key, size].into_iter().chain(version.metadata.tags.into_values()).collect()
        };
        copies.into_iter().map(outline).collect::<Vec<String>>().join(" ")
    }
}

impl Destination for MemoryBucket {
    async fn verify(&self) -> Result<(), CopyError> {
        if self.is_down.load(Ordering::Relaxed) { Err(CopyError::new("down")) } else { Ok(()) }
    }

    async fn find(&self, key: &str, id: Option<&str>) -> Result<DestinationLookup, CopyError> {
        self.verify().await?;
        if key.contains("//") {
            return Err(CopyError { cause: "invalid key".to_owned(), is_rejection: true });
        }
        let copies = self.copies.lock();
        let versions = copies.iter().enumerate().filter(|(_, copy)| copy.0 == key);
        let mut versions = versions.map(|(position, copy)| (position.to_string(), &copy.1));
        Ok(match versions.rfind(|(version_id, _)| id.is_none_or(|id| id == version_id)) {
            _ if self.is_write_only.load(Ordering::Relaxed) => DestinationLookup::Unknown,
            None => DestinationLookup::Absent,
            Some((version_id, version)) if version.is_marker => {
                DestinationLookup::Marker(version_id)
            }
            Some((version_id, version)) => {
                let description = Description::of_object(version);
                DestinationLookup::Version(Box::new(Replica { version_id, description }))
            }
        })
    }

    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<AddedCopy, CopyError> {
        let mut copies = self.copies.lock();
        copies.push((path.key.to_owned(), version.clone()));
        Ok(AddedCopy { version_id: (copies.len() - 1).to_string(), refusal: None })
    }

    async fn edit(&self, _: &str, copy: &str, edit: Edit<'_>) -> Result<(), CopyError> {
        let metadata = &mut self.copies.lock()[copy.parse::<usize>().unwrap()].1.metadata;
        match edit {
            Edit::SetTags(tags) => metadata.tags.clone_from(tags),
            Edit::ExtendRetention(retention, _) => metadata.retention = Some(retention),
            Edit::PlaceLegalHold => metadata.has_legal_hold = true,
        }
        Ok(())
    }
}
