//! The operations of object lock: bucket configuration, retention and legal hold.

use s3s::{S3Result, dto::*, s3_error};

use super::{
    access::edit_version,
    context::Context,
    errors::bad_request,
    fields::{governance, time_of},
    settings,
    xml_body::document,
};
use crate::metadata::{
    object_lock,
    rows::{ObjectMetadata, Retention},
};

pub(super) async fn put_configuration(
    cx: &Context,
    input: PutObjectLockConfigurationInput,
) -> S3Result<()> {
    let configuration = document(cx, input.object_lock_configuration)?;
    validate(&configuration)?;
    settings::put(cx.store(), &input.bucket, configuration).await
}

pub(super) fn validate(configuration: &ObjectLockConfiguration) -> S3Result<()> {
    let enabled = configuration.object_lock_enabled.as_ref().map(ObjectLockEnabled::as_str);
    if enabled != Some(ObjectLockEnabled::ENABLED) {
        return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled"));
    }
    if let Some(default) =
        configuration.rule.as_ref().and_then(|rule| rule.default_retention.as_ref())
    {
        check_default(default)?;
    }
    Ok(())
}

fn check_default(default: &DefaultRetention) -> S3Result<()> {
    is_compliance(default.mode.as_ref().map_or("", ObjectLockRetentionMode::as_str))?;
    match (default.days, default.years) {
        (Some(1..=36_500), None) | (None, Some(1..=100)) => Ok(()),
        (Some(_), Some(_)) | (None, None) => {
            Err(s3_error!(MalformedXML, "DefaultRetention requires either Days or Years"))
        }
        _ => Err(bad_request(
            "InvalidRetentionPeriod",
            "the retention period must be between 1 day and 100 years".to_owned(),
        )),
    }
}

pub(super) async fn put_retention(cx: &Context, input: PutObjectRetentionInput) -> S3Result<()> {
    let requested = input.retention.map(|parsed| document(cx, Some(parsed))).transpose()?;
    let retention = match requested.unwrap_or_default() {
        ObjectLockRetention { mode: Some(mode), retain_until_date: Some(until) } => {
            Some(parse_retention(mode.as_str(), until)?)
        }
        ObjectLockRetention { mode: None, retain_until_date: None } => None,
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "Retention requires both Mode and RetainUntilDate"
            ));
        }
    };
    object_lock::require_enabled(&cx.grounds.rules.bucket)?;
    let (now, governance) =
        (cx.store().now().await?, governance(input.bypass_governance_retention));
    object_lock::require_future(retention, now)?;
    let change =
        |metadata: &mut _| object_lock::set_retention(metadata, retention, governance, now);
    edit_version(cx, change).await?;
    Ok(())
}

pub(super) fn retention(cx: &Context) -> S3Result<GetObjectRetentionOutput> {
    object_lock::require_enabled(&cx.grounds.rules.bucket)?;
    let object = cx.version()?;
    let retention = object.metadata.retention.ok_or_else(|| {
        s3_error!(NoSuchObjectLockConfiguration, "the object version has no retention period")
    })?;
    let retention = ObjectLockRetention {
        mode: Some(mode_of(retention).into()),
        retain_until_date: Some(time_of(retention.until_ms)),
    };
    Ok(GetObjectRetentionOutput { retention: Some(retention) })
}

pub(super) async fn put_legal_hold(cx: &Context, input: PutObjectLegalHoldInput) -> S3Result<()> {
    let ObjectLockLegalHold { status } = document(cx, input.legal_hold)?;
    let is_on = parse_legal_hold(status.as_ref().map_or("", ObjectLockLegalHoldStatus::as_str))?;
    object_lock::require_enabled(&cx.grounds.rules.bucket)?;
    let change = |metadata: &mut ObjectMetadata| {
        metadata.has_legal_hold = is_on;
        Ok(())
    };
    edit_version(cx, change).await?;
    Ok(())
}

pub(super) fn legal_hold(cx: &Context) -> S3Result<GetObjectLegalHoldOutput> {
    object_lock::require_enabled(&cx.grounds.rules.bucket)?;
    let object = cx.version()?;
    let status = Some(ObjectLockLegalHoldStatus::from_static(if object.metadata.has_legal_hold {
        "ON"
    } else {
        "OFF"
    }));
    Ok(GetObjectLegalHoldOutput { legal_hold: Some(ObjectLockLegalHold { status }) })
}

/// In whole seconds, as responses show it.
pub(super) fn parse_retention(mode: &str, until: Timestamp) -> S3Result<Retention> {
    let is_compliance = is_compliance(mode)?;
    let until = u64::try_from(time::OffsetDateTime::from(until).unix_timestamp());
    let until = until.map_err(|error| {
        s3_error!(
            error,
            InvalidArgument,
            "the object lock retain-until date must not be before 1970"
        )
    })?;
    Ok(Retention { until_ms: until * 1_000, is_compliance })
}

pub(super) fn parse_legal_hold(status: &str) -> S3Result<bool> {
    match status {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => Err(s3_error!(MalformedXML, "a legal hold must be ON or OFF")),
    }
}

pub(super) fn mode_of(retention: Retention) -> String {
    if retention.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" }.to_owned()
}

fn is_compliance(mode: &str) -> S3Result<bool> {
    match mode {
        "COMPLIANCE" => Ok(true),
        "GOVERNANCE" => Ok(false),
        _ => Err(s3_error!(MalformedXML, "the retention mode must be GOVERNANCE or COMPLIANCE")),
    }
}
