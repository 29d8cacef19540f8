//! Rewrites the spellings that clients use into the one that S3 documents. Pure.
//!
//! This precedes authorization, so that policies and handlers see the same values. Only spellings with one
//! possible meaning are rewritten.

use dulse_s3_store::metadata::xml::Element;
use dulse_shared::net::conditional::parse_http_date;
use http::{HeaderMap, HeaderValue};
use time::{OffsetDateTime, UtcOffset, format_description::well_known::Rfc3339};

use super::{
    neutral::{is_neutral_element, is_unset_element},
    query::Query,
};

/// Element names of older SDKs, each with the documented one.
const ALIASES: &[(&str, &str)] = &[
    ("BucketLifecycleConfiguration", "LifecycleConfiguration"),
    ("CompletedMultipartUpload", "CompleteMultipartUpload"),
    ("CreateBucketConstraint", "CreateBucketConfiguration"),
    ("MFADelete", "MfaDelete"),
    ("MaxNoncurrentVersions", "NewerNoncurrentVersions"),
    ("MultipartUpload", "CompleteMultipartUpload"),
    ("ObjectLockLegalHold", "LegalHold"),
    ("ObjectLockRetention", "Retention"),
];

/// Alternative names of query parameters, each with the documented name. s3cmd pages through
/// multipart uploads with them.
const PARAMETER_ALIASES: &[(&str, &str)] =
    &[("KeyMarker", "key-marker"), ("UploadIdMarker", "upload-id-marker")];

/// Parameters for which an empty value asks for the default.
const OPTIONAL_PARAMETERS: &[&str] =
    &["fetch-owner", "max-buckets", "max-keys", "max-parts", "max-uploads", "part-number-marker"];

#[derive(Clone, Copy)]
enum Kind {
    Boolean,
    Integer,
    Time,
    Lowercase,
    Uppercase,
}

impl Kind {
    /// The kind of value that the XML element, header or query parameter with this name has. `None`
    /// if it needs no normalization.
    fn of(name: &str) -> Option<Self> {
        Some(match name {
            "BlockPublicAcls"
            | "BlockPublicPolicy"
            | "BucketKeyEnabled"
            | "ExcludeFolders"
            | "ExpiredObjectAllVersions"
            | "ExpiredObjectDeleteMarker"
            | "IgnorePublicAcls"
            | "Quiet"
            | "RestrictPublicBuckets"
            | "fetch-owner"
            | "x-amz-bucket-object-lock-enabled"
            | "x-amz-bypass-governance-retention" => Self::Boolean,
            "Days"
            | "DaysAfterInitiation"
            | "MaxAgeSeconds"
            | "NewerNoncurrentVersions"
            | "NoncurrentDays"
            | "ObjectSizeGreaterThan"
            | "ObjectSizeLessThan"
            | "PartNumber"
            | "Years" => Self::Integer,
            "Date" | "RetainUntilDate" | "x-amz-object-lock-retain-until-date" => Self::Time,
            "encoding-type" => Self::Lowercase,
            "x-amz-checksum-algorithm"
            | "x-amz-checksum-type"
            | "x-amz-object-lock-legal-hold"
            | "x-amz-object-lock-mode" => Self::Uppercase,
            _ => return None,
        })
    }

    /// Rewrites a value in its documented spelling. For an invalid value, the error describes what
    /// was expected.
    fn respell(self, text: &str) -> Result<String, &'static str> {
        let text = text.trim();
        match self {
            Self::Boolean => match &*text.to_ascii_lowercase() {
                "true" | "1" => Ok(true.to_string()),
                "false" | "0" => Ok(false.to_string()),
                _ => Err("true or false"),
            },
            Self::Integer => text.parse::<i64>().map(|it| it.to_string()).map_err(|_| "an integer"),
            Self::Time => parse_time(text)
                .and_then(|time| time.checked_to_offset(UtcOffset::UTC)?.format(&Rfc3339).ok())
                .ok_or("a time such as 2030-01-31T12:00:00Z"),
            Self::Lowercase => Ok(text.to_ascii_lowercase()),
            Self::Uppercase => Ok(text.to_ascii_uppercase()),
        }
    }
}

/// Parses an RFC 3339 time or an HTTP date. A time without a zone is in UTC, and a date without a
/// time means midnight.
fn parse_time(text: &str) -> Option<OffsetDateTime> {
    let parse = |text: String| OffsetDateTime::parse(&text, &Rfc3339).ok();
    let completed = ["", "Z", "T00:00:00Z"].iter().find_map(|end| parse([text, end].concat()));
    let with_colon_in_offset = || {
        let (start, minutes) = text.split_at_checked(text.len().checked_sub(2)?)?;
        let sign = start.as_bytes().get(start.len().checked_sub(3)?)?;
        parse(format!("{start}:{minutes}")).filter(|_| b"+-".contains(sign))
    };
    // The HTTP date parser guesses the century of a two-digit year, and clamps any earlier time
    // to 1970. Reject both cases.
    let as_http_date = || {
        let time =
            OffsetDateTime::from_unix_timestamp(parse_http_date(text)?.cast_signed()).ok()?;
        let is_near = |year: i32| year.abs_diff(time.year()) <= 1;
        let has_year = text.split([' ', '-']).any(|word| word.parse().is_ok_and(is_near));
        (has_year && time != OffsetDateTime::UNIX_EPOCH).then_some(time)
    };
    completed.or_else(with_colon_in_offset).or_else(as_http_date)
}

/// Rewrites header values in their documented spelling. An invalid value is left unchanged, for the
/// code that reads it to reject.
pub(super) fn normalize_headers(headers: &mut HeaderMap) {
    for (name, value) in headers {
        let respelled = |kind: Kind| kind.respell(value.to_str().ok()?).ok();
        let text = Kind::of(name.as_str()).and_then(respelled);
        if let Some(respelled) = text.and_then(|text| HeaderValue::from_bytes(text.as_bytes()).ok())
        {
            *value = respelled;
        }
    }
}

/// Rewrites query parameters in their documented spelling. An invalid value is left unchanged, for
/// the code that reads it to reject.
pub(super) fn normalize_query(query: &mut Query) {
    query.0.retain(|(name, value)| !value.is_empty() || !OPTIONAL_PARAMETERS.contains(&&**name));
    // `list-type=1` means ListObjects, whose route has no `list-type`.
    query.0.retain(|(name, value)| name != "list-type" || value != "1");
    for (name, value) in &mut query.0 {
        if let Some((_, documented)) = PARAMETER_ALIASES.iter().find(|(alias, _)| alias == name) {
            *name = (*documented).to_owned();
        }
        if let Some(respelled) = Kind::of(name).and_then(|kind| kind.respell(value).ok()) {
            *value = respelled;
        }
    }
}

/// Rewrites an XML document's names and values in their documented spelling, and drops elements
/// that request nothing. Rejects an invalid value, such as `1e3` days.
pub(crate) fn normalize_xml(element: &mut Element) -> Result<(), String> {
    let local_name = element.name.rsplit(':').next().unwrap_or_default();
    let alias = ALIASES.iter().find(|(alias, _)| *alias == local_name);
    element.name = alias.map_or(local_name, |(_, name)| name).to_owned();
    let Element { name, text, children } = element;
    if name.is_empty() {
        return Err("an element has no name".to_owned());
    }
    // No XML response could contain a NUL.
    if text.contains('\0') {
        return Err(format!("{name} contains a NUL character"));
    }
    if let Some(kind) = Kind::of(name) {
        *text = kind.respell(text).map_err(|expected| format!("{name} must be {expected}"))?;
    }
    children.retain(|child| !is_unset_element(name, child));
    children.iter_mut().try_for_each(normalize_xml)?;
    children.retain(|child| !is_neutral_element(name, child));
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    fn normalized(document: &[u8]) -> Result<Element, String> {
        let mut root = Element::parse(document)?;
        normalize_xml(&mut root).map(|()| root)
    }

    #[test]
    fn a_time_with_several_meanings_or_none_is_refused() {
        for text in ["", "2030", "01/02/2030", "1900000000", "2030-02-30", "2030-01-01T00:0000Z"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
        assert_eq!(parse_time("2030-01-01T00:00:00 PST"), None);
        for text in ["Mon, 01 Jan 0001 00:00:00 GMT", "Tuesday, 01-Jan-75 00:00:00 GMT"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
        assert!(Kind::Time.respell("9999-12-31T23:59:59-01:00").is_err());
    }

    proptest! {
        #[test]
        fn fuzz_spellings(
            secs in 1..253_000_000_000_i64,
            offset_minutes in -840..840_i32,
            style in 0..4,
            days: i32,
            prefix in "([a-z0-9]{1,3}:)?",
            space in "[ \n\t]{0,2}",
            flag in "[tT][rR][uU][eE]|1",
            edits in vec((any::<Index>(), 0..4_usize, "[-+:.,0-9eTZ é<>/]{0,4}"), 1..4),
        ) {
            let utc = OffsetDateTime::from_unix_timestamp(secs).unwrap();
            let local = utc.to_offset(UtcOffset::from_whole_seconds(offset_minutes * 60).unwrap());
            let expected = utc.format(&Rfc3339).unwrap();
            let mut date = local.format(&Rfc3339).unwrap();
            match style {
                0 => date = expected.replace('Z', ""),
                1 => date = dulse_shared::net::conditional::http_date(secs.cast_unsigned()).unwrap(),
                2 if offset_minutes != 0 => drop(date.remove(date.len() - 3)),
                _ => {}
            }
            let leaves = [("Date", date), ("Days", days.to_string()), ("Quiet", flag)];
            let leaves = leaves.map(|(name, text)| format!("<{prefix}{name}>{space}{text}{space}</{prefix}{name}>"));
            let root = format!("{prefix}ObjectLockRetention");
            let mut document = format!("<{root}>{}</{root}>", leaves.concat()).into_bytes();
            prop_assert_eq!(
                normalized(&document).unwrap().to_xml(),
                format!("<Retention><Date>{expected}</Date><Days>{days}</Days><Quiet>true</Quiet></Retention>")
            );

            for (at, len, junk) in edits {
                let at = at.index(document.len());
                document.splice(at..document.len().min(at + len), junk.into_bytes());
            }
            // What is accepted has a spelling that strict parsers read, and that is not rewritten again.
            if let Ok(root) = normalized(&document) {
                prop_assert!(root.value::<i64>("Days").is_ok() && root.value::<bool>("Quiet").is_ok());
                let is_utc = |date| OffsetDateTime::parse(date, &Rfc3339).is_ok_and(|it| it.offset().is_utc());
                prop_assert!(root.text_of("Date").is_none_or(is_utc));
                let mut again = root.clone();
                prop_assert_eq!((normalize_xml(&mut again), again), (Ok(()), root));
            }
        }
    }
}
