//! Bucket configurations that are stored as S3's own XML, whose schema is stable.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    error::Error,
    metadata::{bucket::buckets, rows::Bucket, store::Store, xml::Element},
};
use http::StatusCode;

use crate::api::{
    context::Context,
    documents::{schema::Schema, xml_body::required_document},
    error_codes::ErrorCode,
    errors::{S3Error, S3Result},
    response::xml::respond,
};

/// One kind of bucket setting. `setting_table` lists them all.
pub struct Setting {
    /// The query parameter of its S3 operations.
    pub(crate) subresource: &'static str,
    /// The schema of the setting's XML. The setting is stored under the name of the root element.
    pub(in crate::api) schema: Schema,
    /// The error code for a bucket that does not have this setting.
    pub(in crate::api) absent: ErrorCode,
    /// Rejects a document that matches the schema but cannot be honoured, and completes the others.
    pub(in crate::api) validate: fn(&Store, &mut Element) -> S3Result<()>,
    pub(crate) on_import: OnImport,
    /// How a declaration gives the setting. `None` if it has no document for it.
    pub declared_as: Option<DeclaredAs>,
}

/// How an import treats a setting of the source's bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnImport {
    /// Every run copies the setting.
    Overwrite,
    /// The setting is copied unless the bucket has its own, which an operator may have adapted.
    CopyOnce,
    /// Like `CopyOnce`, but the import of the bucket fails without the setting, which protects objects.
    Require,
}

#[derive(Clone, Copy)]
pub struct DeclaredAs {
    /// The setting's name in messages.
    pub label: &'static str,
    /// How a declaration reports that it changes the setting.
    pub change: &'static str,
    /// The element for each item, if the JSON is a list of rules. Otherwise it is a table.
    pub rule: Option<&'static str>,
}

impl Setting {
    /// The name of the root element, under which a bucket stores the setting.
    pub fn root(&self) -> &'static str {
        self.schema.name
    }

    pub(in crate::api) fn of(&self, name: &str, bucket: &Bucket) -> S3Result<Element> {
        let root = self.schema.name;
        let absent = || S3Error::new(self.absent, format!("bucket {name} has no {root}"));
        let xml = bucket.settings.get(root).ok_or_else(absent)?;
        let invalid = |cause| Error::Corrupt(format!("invalid {root} of bucket {name}: {cause}"));
        Ok(Element::parse(xml.as_bytes()).map_err(invalid)?)
    }

    pub(in crate::api) async fn get(&self, cx: &Context) -> S3Result<Response> {
        let document = self.of(&cx.head.bucket, &cx.auth_state.rules.bucket)?;
        Ok(respond(self.schema.name, |xml| self.schema.write_children(xml, &document)))
    }

    pub(in crate::api) async fn put(&self, cx: &Context) -> S3Result<Response> {
        self.put_document(cx, required_document(cx, &self.schema)?).await
    }

    pub(in crate::api) async fn put_document(
        &self,
        cx: &Context,
        mut document: Element,
    ) -> S3Result<Response> {
        (self.validate)(cx.store(), &mut document)?;
        let xml = stored_form(document);
        buckets::configure(cx.store(), &cx.head.bucket, self.schema.name, Some(&xml)).await?;
        Ok(Response::default())
    }

    pub(in crate::api) async fn delete(&self, cx: &Context) -> S3Result<Response> {
        buckets::configure(cx.store(), &cx.head.bucket, self.schema.name, None).await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }
}

/// Serializes a setting for storage. Elements are sorted by name, as in every release, so that
/// equal settings have equal text.
pub(in crate::api) fn stored_form(mut document: Element) -> String {
    fn sort(element: &mut Element) {
        element.children.sort_by(|one, other| one.name.cmp(&other.name));
        element.children.iter_mut().for_each(sort);
    }
    sort(&mut document);
    document.to_xml()
}
