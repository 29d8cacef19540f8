//! Bucket configurations that are stored as S3's own XML, whose schema is stable.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    error::Error,
    metadata::{buckets, rows::Bucket, xml::Element},
};
use http::StatusCode;

use super::{
    context::Context,
    error_codes::ErrorCode,
    errors::{S3Error, S3Result},
    response::xml::respond,
    schema::Schema,
};

pub(super) struct Setting {
    /// The schema of the setting's XML. The setting is stored under the name of the root element.
    pub(super) schema: Schema,
    /// The error code for a bucket that does not have this setting.
    pub(super) absent: ErrorCode,
}

impl Setting {
    pub(super) fn of(&self, name: &str, bucket: &Bucket) -> S3Result<Element> {
        let root = self.schema.name;
        let absent = || S3Error::new(self.absent, format!("bucket {name} has no {root}"));
        let xml = bucket.settings.get(root).ok_or_else(absent)?;
        let invalid = |cause| Error::Corrupt(format!("invalid {root} of bucket {name}: {cause}"));
        Ok(Element::parse(xml.as_bytes()).map_err(invalid)?)
    }

    pub(super) async fn get(&self, cx: &Context) -> S3Result<Response> {
        let document = self.of(&cx.head.bucket, &cx.auth_state.rules.bucket)?;
        Ok(respond(self.schema.name, |xml| self.schema.write_children(xml, &document)))
    }

    pub(super) async fn put(&self, cx: &Context, document: Element) -> S3Result<Response> {
        let xml = stored_form(document);
        buckets::configure(cx.store(), &cx.head.bucket, self.schema.name, Some(&xml)).await?;
        Ok(Response::default())
    }

    pub(super) async fn delete(&self, cx: &Context) -> S3Result<Response> {
        buckets::configure(cx.store(), &cx.head.bucket, self.schema.name, None).await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }
}

/// Serializes a setting for storage. Elements are sorted by name, as in every release, so that
/// equal settings have equal text.
pub(super) fn stored_form(mut document: Element) -> String {
    fn sort(element: &mut Element) {
        element.children.sort_by(|one, other| one.name.cmp(&other.name));
        element.children.iter_mut().for_each(sort);
    }
    sort(&mut document);
    document.to_xml()
}
