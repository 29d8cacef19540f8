//! Recognizes neutral inputs: headers and XML elements whose values request nothing. Such an input
//! counts as absent, whether or not dulse has its feature. Pure.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3_store::metadata::xml::Element;
use serde_json::{Map, Value};

pub(super) fn is_neutral_header(name: &str, value: &str) -> bool {
    let is_off = value.eq_ignore_ascii_case("false");
    match name {
        "x-amz-bucket-namespace" => value == "global",
        "x-amz-confirm-remove-self-bucket-access"
        | "x-amz-meta-snowball-auto-extract"
        | "x-amz-server-side-encryption-bucket-key-enabled" => is_off,
        "x-amz-server-side-encryption-context" => is_empty_context(value),
        _ => name.starts_with("x-minio-") && is_off,
    }
}

/// Whether a base64-encoded JSON encryption context is empty. That includes `null`, which Go writes
/// for a map that was never filled.
fn is_empty_context(base64: &str) -> bool {
    let json = BASE64.decode(base64).unwrap_or_default();
    let context = serde_json::from_slice::<Option<Map<String, Value>>>(&json);
    context.is_ok_and(|pairs| pairs.unwrap_or_default().is_empty())
}

/// Whether an element, before normalization, is an empty one that a serializer wrote for an unset
/// field. Filters and conditions never count as unset, because omitting one would widen what is
/// deleted.
pub(super) fn is_unset_element(parent: &str, element: &Element) -> bool {
    let local_name = element.name.rsplit(':').next().unwrap_or_default();
    matches!((parent, local_name), ("Delete", "Quiet") | ("Object", "VersionId"))
        && element.children.is_empty()
        && element.text.trim().is_empty()
}

/// Whether an XML element requests nothing, and so can be dropped. Its neutral children must
/// already be removed.
pub(super) fn is_neutral_element(parent: &str, element: &Element) -> bool {
    let text = element.text.trim();
    element.children.is_empty()
        && match (parent, &*element.name) {
            ("BlockedEncryptionTypes", "EncryptionType") => text == "NONE",
            ("Rule", "BlockedEncryptionTypes") => text.is_empty(),
            ("VersioningConfiguration", "MfaDelete") => ["", "Disabled"].contains(&text),
            // Some clients complete an upload with the parts that ListParts returned.
            ("Part", "LastModified" | "Size") => true,
            ("Part", name) => name.starts_with("Checksum") && text.is_empty(),
            // MinIO's extensions.
            ("Expiration", "ExpiredObjectAllVersions")
            | ("VersioningConfiguration", "ExcludeFolders") => text == "false",
            _ => false,
        }
}
