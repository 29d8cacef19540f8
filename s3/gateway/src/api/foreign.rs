//! Validates settings and metadata that come from an import or a declaration, by the same rules as
//! the S3 requests that would set them.

use dulse_s3_store::metadata::{
    events::rules::Rule, rows::ObjectMetadata, store::Store, website, xml::Element,
};

use super::{
    bucket_encryption::{self, ENCRYPTION},
    cors::{self, CORS, DefaultCors},
    errors::{S3Error, S3Result},
    headers,
    lifecycle::{self, LIFECYCLE},
    notifications,
    object_lock::{self, OBJECT_LOCK},
    request::head::MAX_KEY_BYTES,
    settings::{Setting, stored_form},
    tagging::{self, TAGGING},
    website::configuration::{self, WEBSITE},
    xml_body::{malformed, normalized},
};

/// Validates a bucket setting's XML document, and returns it in its stored form.
pub fn admit_setting(store: &Store, document: Element) -> Result<String, String> {
    let admitted = match document.name.as_str() {
        name if name == CORS.schema.name => admit(&CORS, document, |it| cors::validate(it)),
        name if name == TAGGING.schema.name => {
            admit(&TAGGING, document, |it| tagging::check_bucket_tags(it))
        }
        name if name == OBJECT_LOCK.schema.name => {
            admit(&OBJECT_LOCK, document, |it| object_lock::validate(it))
        }
        name if name == LIFECYCLE.schema.name => {
            admit(&LIFECYCLE, document, |it| lifecycle::validate(store, it))
        }
        name if name == ENCRYPTION.schema.name => admit(&ENCRYPTION, document, |it| {
            bucket_encryption::default_of(it)?.wrapping_key(&store.keyring)?;
            Ok(())
        }),
        name if name == WEBSITE.schema.name => admit(&WEBSITE, document, |it| {
            configuration::validate(it)?;
            Ok(website::require_level(store)?)
        }),
        name => Err(malformed(format!("{name} is no bucket setting"))),
    };
    admitted.map_err(message)
}

pub fn admit_default_cors(document: Element) -> Result<DefaultCors, String> {
    let xml = admit(&CORS, document, |it| cors::validate(it)).map_err(message)?;
    Ok(DefaultCors::of(&Element::parse(xml.as_bytes())?))
}

fn admit(
    setting: &Setting,
    document: Element,
    validate: impl FnOnce(&mut Element) -> S3Result<()>,
) -> S3Result<String> {
    let mut document = setting.schema.read(&normalized(document)?).map_err(malformed)?;
    validate(&mut document)?;
    Ok(stored_form(document))
}

pub(crate) fn admit_notifications(store: &Store, document: &Element) -> Result<Vec<Rule>, String> {
    notifications::read_rules(store, document).map_err(message)
}

pub(crate) fn check_key(key: &str) -> Result<(), String> {
    if (1..=MAX_KEY_BYTES).contains(&key.len()) && !key.contains('\0') {
        Ok(())
    } else {
        Err(format!("a key must have 1 to {MAX_KEY_BYTES} bytes, and no NUL"))
    }
}

pub(crate) fn check_metadata(metadata: &ObjectMetadata) -> Result<(), String> {
    headers::check_user_defined(&metadata.user_defined).map_err(message)?;
    headers::check_stored(&metadata.headers).map_err(message)?;
    tagging::check_object_tags(&metadata.tags).map_err(message)
}

/// The error's message without a label such as "invalid XML body", because the author of a
/// declaration wrote no XML.
fn message(error: S3Error) -> String {
    error.cause().to_owned()
}
