//! The rules of object lock: retention periods, legal holds and bucket defaults. This file does no
//! I/O.

use crate::{
    error::{Error, Result},
    metadata::{
        clock::{DAY_MS, Time},
        rows::{Bucket, ObjectMetadata, Retention, Versioning},
        xml::Element,
    },
};

/// The name of the bucket setting whose presence enables object lock.
pub const SETTING: &str = "ObjectLockConfiguration";

/// Whether a request may override GOVERNANCE retention.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Governance {
    Enforce,
    Bypass,
}

impl Retention {
    /// Returns the retention mode's name in the S3 API.
    pub fn mode(self) -> &'static str {
        if self.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" }
    }
}

pub fn is_enabled(bucket: &Bucket) -> bool {
    bucket.settings.contains_key(SETTING)
}

pub fn enable(bucket: &mut Bucket) {
    bucket.versioning = Some(Versioning::Enabled);
    let xml = format!("<{SETTING}><ObjectLockEnabled>Enabled</ObjectLockEnabled></{SETTING}>");
    bucket.settings.insert(SETTING.to_owned(), xml);
}

/// Whether a version has a legal hold or a retention period, even one that has ended.
pub fn is_used_by(metadata: &ObjectMetadata) -> bool {
    metadata.retention.is_some() || metadata.has_legal_hold
}

pub fn require_enabled(bucket: &Bucket) -> Result<()> {
    if is_enabled(bucket) {
        Ok(())
    } else {
        Err(Error::InvalidRequest("object lock is not enabled for this bucket"))
    }
}

pub fn require_future(retention: Option<Retention>, now: Time) -> Result<()> {
    if retention.is_none_or(|retention| retention.until_ms > now.earliest_ms()) {
        Ok(())
    } else {
        Err(Error::InvalidArgument("the retain until date must be in the future"))
    }
}

/// Returns the metadata for a new version in this bucket: as requested, plus the bucket's default
/// retention if the request sets none.
pub(crate) fn apply_default(
    bucket: &Bucket,
    requested: &ObjectMetadata,
    now: Time,
) -> Result<ObjectMetadata> {
    if is_used_by(requested) {
        require_enabled(bucket)?;
    }
    let retention = match (requested.retention, bucket.settings.get(SETTING)) {
        (None, Some(xml)) => default_retention(xml, now).map_err(|cause| {
            Error::Corrupt(format!("invalid object lock configuration: {cause}"))
        })?,
        (requested, _) => requested,
    };
    Ok(ObjectMetadata { retention, ..requested.clone() })
}

fn default_retention(xml: &str, now: Time) -> Result<Option<Retention>, String> {
    let root = Element::parse(xml.as_bytes())?;
    let Some(default) = root.child("Rule").and_then(|rule| rule.child("DefaultRetention")) else {
        return Ok(None);
    };
    let years = default.value::<u16>("Years")?.map(|years| u64::from(years) * 365);
    let days = default.value::<u16>("Days")?.map(u64::from).or(years).ok_or("no period")?;
    let is_compliance = default.text_of("Mode") == Some("COMPLIANCE");
    Ok(Some(Retention { until_ms: now.latest_ms() + days * DAY_MS, is_compliance }))
}

pub fn check_deletable(metadata: &ObjectMetadata, governance: Governance, now: Time) -> Result<()> {
    if metadata.has_legal_hold || binding_retention(metadata, governance, now).is_some() {
        Err(Error::Locked)
    } else {
        Ok(())
    }
}

/// Replaces a version's retention. Fails if that would shorten, or change the mode of, an active
/// retention that the caller cannot bypass.
pub fn set_retention(
    metadata: &mut ObjectMetadata,
    new: Option<Retention>,
    governance: Governance,
    now: Time,
) -> Result<()> {
    let is_extended = |old: Retention| {
        new.is_some_and(|new| {
            new.until_ms >= old.until_ms && new.is_compliance == old.is_compliance
        })
    };
    if !binding_retention(metadata, governance, now).is_none_or(is_extended) {
        return Err(Error::Locked);
    }
    metadata.retention = new;
    Ok(())
}

fn binding_retention(
    metadata: &ObjectMetadata,
    governance: Governance,
    now: Time,
) -> Option<Retention> {
    metadata.retention.filter(|retention| {
        retention.until_ms > now.earliest_ms()
            && (retention.is_compliance || governance == Governance::Enforce)
    })
}
