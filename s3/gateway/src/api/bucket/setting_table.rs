//! The table of bucket settings, which drives their validation, imports and declarations.

pub(crate) use super::settings::OnImport;
pub use super::{
    bucket_encryption::ENCRYPTION,
    cors::CORS,
    lifecycle::LIFECYCLE,
    settings::{DeclaredAs, Setting},
};
pub use crate::api::{
    object::{object_lock::OBJECT_LOCK, tagging::TAGGING},
    website::configuration::{IMPORTED_WEBSITE, WEBSITE},
};

/// The settings that a bucket stores as XML.
pub const SETTINGS: [&Setting; 6] =
    [&OBJECT_LOCK, &ENCRYPTION, &CORS, &LIFECYCLE, &TAGGING, &WEBSITE];

/// The bucket subresources that an import only reports, because they refer to the source's own
/// users, targets or features.
pub(crate) const NOT_IMPORTED: [&str; 14] = [
    "acl",
    "policy",
    "publicAccessBlock",
    "ownershipControls",
    "notification",
    "replication",
    "logging",
    "accelerate",
    "requestPayment",
    "analytics",
    "intelligent-tiering",
    "inventory",
    "metrics",
    "uploads",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::routes::ON_BUCKET;

    #[test]
    fn an_import_copies_or_reports_every_setting_that_a_request_can_change() {
        // Versioning is a field of the bucket, and is copied. Other stores have no such quota.
        let others = ["", "versioning", "quota"];
        let operations = ON_BUCKET.iter().map(|route| &route.operation);
        let changed: Vec<_> =
            operations.filter(|it| it.method == "PUT").map(|it| it.subresource).collect();
        let copied = SETTINGS.map(|setting| setting.subresource);
        for name in &changed {
            let is_known = [&copied[..], &NOT_IMPORTED, &others].concat().contains(name);
            assert!(is_known, "add {name:?} to SETTINGS or to NOT_IMPORTED");
        }
        assert!(copied.iter().all(|name| changed.contains(name)));
    }
}
