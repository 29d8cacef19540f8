//! The operations of object lock: bucket configuration, retention and legal hold.

use axum::response::Response;
use dulse_s3_store::{
    metadata::{
        object::object_lock::{self, Governance},
        rows::{ObjectMetadata, Retention},
        xml::Element,
    },
    protocol::timestamp::Timestamp,
};

use crate::api::{
    authorization::access::{BYPASS, edit_version},
    bucket::settings::{OnImport, Setting},
    context::Context,
    documents::{
        schema::{Schema, int32, parent, text, time},
        xml_body::{document, integer},
    },
    error_codes::ErrorCode,
    errors::{S3Result, s3_error},
    response::xml::respond,
};

const DEFAULT_RETENTION: Schema =
    parent("DefaultRetention", &[text("Mode"), int32("Days"), int32("Years")]);
pub const OBJECT_LOCK: Setting = Setting {
    subresource: "object-lock",
    schema: parent(
        object_lock::SETTING,
        &[text("ObjectLockEnabled"), parent("Rule", &[DEFAULT_RETENTION])],
    ),
    absent: ErrorCode::ObjectLockConfigurationNotFoundError,
    validate: |_, configuration| validate(configuration),
    on_import: OnImport::Require,
    declared_as: None,
};
const RETENTION: Schema = parent("Retention", &[text("Mode"), time("RetainUntilDate")]);
const LEGAL_HOLD: Schema = parent("LegalHold", &[text("Status")]);

pub(in crate::api) async fn put_configuration(cx: &Context) -> S3Result<Response> {
    OBJECT_LOCK.put_document(cx, document(cx, &OBJECT_LOCK.schema)?).await
}

fn validate(configuration: &Element) -> S3Result<()> {
    if configuration.text_of("ObjectLockEnabled") != Some("Enabled") {
        return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled"));
    }
    let default = configuration.child("Rule").and_then(|rule| rule.child("DefaultRetention"));
    default.map_or(Ok(()), check_default)
}

fn check_default(default: &Element) -> S3Result<()> {
    is_compliance(default.text_of("Mode").unwrap_or_default())?;
    match (integer(default, "Days"), integer(default, "Years")) {
        (Some(1..=36_500), None) | (None, Some(1..=100)) => Ok(()),
        (Some(_), Some(_)) | (None, None) => {
            Err(s3_error!(MalformedXML, "DefaultRetention requires either Days or Years"))
        }
        _ => Err(s3_error!(
            InvalidRetentionPeriod,
            "the retention period must be between 1 day and 100 years"
        )),
    }
}

/// Whether the request bypasses GOVERNANCE retention. Authorization has already checked the
/// permission for that.
pub(in crate::api) fn governance(cx: &Context) -> S3Result<Governance> {
    Ok(if cx.switch(BYPASS)? { Governance::Bypass } else { Governance::Enforce })
}

pub(in crate::api) async fn put_retention(cx: &Context) -> S3Result<Response> {
    let governance = governance(cx)?;
    let requested = document(cx, &RETENTION)?;
    let until = requested.text_of("RetainUntilDate").and_then(Timestamp::parse);
    let retention = match (requested.text_of("Mode"), until) {
        (Some(mode), Some(until)) => Some(parse_retention(mode, until)?),
        (None, None) => None,
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "Retention requires both Mode and RetainUntilDate"
            ));
        }
    };
    object_lock::require_enabled(&cx.auth_state.rules.bucket)?;
    let now = cx.store().now().await?;
    object_lock::require_future(retention, now)?;
    let change =
        |metadata: &mut _| object_lock::set_retention(metadata, retention, governance, now);
    edit_version(cx, change).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn retention(cx: &Context) -> S3Result<Response> {
    object_lock::require_enabled(&cx.auth_state.rules.bucket)?;
    let object = cx.version()?;
    let retention = object.metadata.retention.ok_or_else(|| {
        s3_error!(NoSuchObjectLockConfiguration, "the object version has no retention period")
    })?;
    Ok(respond(RETENTION.name, |xml| {
        xml.text("Mode", retention.mode())
            .value("RetainUntilDate", Timestamp::from_ms(retention.until_ms));
    }))
}

pub(in crate::api) async fn put_legal_hold(cx: &Context) -> S3Result<Response> {
    let is_on = parse_legal_hold(document(cx, &LEGAL_HOLD)?.text_of("Status").unwrap_or_default())?;
    object_lock::require_enabled(&cx.auth_state.rules.bucket)?;
    let change = |metadata: &mut ObjectMetadata| {
        metadata.has_legal_hold = is_on;
        Ok(())
    };
    edit_version(cx, change).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn legal_hold(cx: &Context) -> S3Result<Response> {
    object_lock::require_enabled(&cx.auth_state.rules.bucket)?;
    let is_on = cx.version()?.metadata.has_legal_hold;
    Ok(respond(LEGAL_HOLD.name, |xml| {
        xml.text("Status", if is_on { "ON" } else { "OFF" });
    }))
}

pub(super) fn parse_retention(mode: &str, until: Timestamp) -> S3Result<Retention> {
    let is_compliance = is_compliance(mode)?;
    let until_ms = until.unix_ms().ok_or_else(|| {
        s3_error!(InvalidArgument, "the object lock retain-until date must not be before 1970")
    })?;
    Ok(Retention { until_ms, is_compliance })
}

pub(super) fn parse_legal_hold(status: &str) -> S3Result<bool> {
    match status {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => Err(s3_error!(MalformedXML, "a legal hold must be ON or OFF")),
    }
}

fn is_compliance(mode: &str) -> S3Result<bool> {
    match mode {
        "COMPLIANCE" => Ok(true),
        "GOVERNANCE" => Ok(false),
        _ => Err(s3_error!(MalformedXML, "the retention mode must be GOVERNANCE or COMPLIANCE")),
    }
}
