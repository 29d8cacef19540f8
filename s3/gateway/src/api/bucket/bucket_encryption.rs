//! PutBucketEncryption, which accepts only a default that uploads can be encrypted with.

use axum::response::Response;
use dulse_s3_store::metadata::{
    encryption::{bucket_default, envelope::Sse},
    store::Store,
    xml::Element,
};

use super::settings::{OnImport, Setting};
use crate::api::{
    context::Context,
    documents::{
        schema::{Schema, parent, text},
        xml_body::{malformed, required_document},
    },
    error_codes::ErrorCode,
    errors::S3Result,
    object::encryption,
};

const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const RULE: Schema = parent(
    "Rule",
    &[
        parent(DEFAULT, &[text("SSEAlgorithm").required(), text("KMSMasterKeyID")]),
        text("BucketKeyEnabled"),
    ],
);
pub const ENCRYPTION: Setting = Setting {
    subresource: "encryption",
    schema: parent(bucket_default::SETTING, &[RULE.required().repeated()]),
    absent: ErrorCode::ServerSideEncryptionConfigurationNotFoundError,
    validate,
    on_import: OnImport::Require,
    declared_as: None,
};

fn validate(store: &Store, configuration: &mut Element) -> S3Result<()> {
    let sse = default_of(configuration)?;
    sse.wrapping_key(&store.keyring)?;
    Ok(())
}

fn default_of(configuration: &Element) -> S3Result<Sse> {
    let default = match &configuration.children[..] {
        [rule] => rule.child(DEFAULT),
        _ => None,
    };
    let default = default.ok_or_else(|| malformed(format!("expected one Rule, with {DEFAULT}")))?;
    // Terraform sends an empty key id to mean no key.
    let key_id = default.text_of("KMSMasterKeyID").filter(|id| !id.is_empty());
    encryption::parse(default.text_of("SSEAlgorithm").unwrap_or_default(), key_id)
}

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let configuration = required_document(cx, &ENCRYPTION.schema)?;
    // A rule can be empty, for example if it only says that no encryption type is blocked. Such a
    // rule must not remove an existing default.
    let is_empty = matches!(&configuration.children[..], [rule] if rule.children.is_empty());
    if is_empty && bucket_default::of(&cx.auth_state.rules.bucket)?.is_none() {
        return Ok(Response::default());
    }
    cx.store().now().await?;
    ENCRYPTION.put_document(cx, configuration).await
}
