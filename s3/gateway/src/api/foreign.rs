//! Validates settings and metadata that come from an import or a declaration, by the same rules as
//! the S3 requests that would set them.

use dulse_s3_store::metadata::{
    events::rules::Rule, rows::ObjectMetadata, store::Store, xml::Element,
};

use super::{
    bucket::{
        cors::{self, CORS, DefaultCors},
        notifications,
        settings::{Setting, stored_form},
    },
    documents::xml_body::normalized,
    errors::S3Error,
    object::{headers, tagging},
    request::head::MAX_KEY_BYTES,
};

impl Setting {
    /// Validates the setting's XML document, and returns it in its stored form.
    pub fn admit(&self, store: &Store, document: Element) -> Result<String, String> {
        let mut document = self.read(document)?;
        (self.validate)(store, &mut document).map_err(message)?;
        Ok(stored_form(document))
    }

    /// Whether `document` is the setting that is stored as `xml`, even if it is not valid today.
    pub fn is_stored_as(&self, document: &Element, xml: &str) -> bool {
        self.read(document.clone()).is_ok_and(|document| stored_form(document) == xml)
    }

    fn read(&self, document: Element) -> Result<Element, String> {
        self.schema.read(&normalized(document).map_err(message)?)
    }
}

pub fn admit_default_cors(document: Element) -> Result<DefaultCors, String> {
    let configuration = CORS.read(document)?;
    cors::validate(&configuration).map_err(message)?;
    Ok(DefaultCors::of(&configuration))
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
