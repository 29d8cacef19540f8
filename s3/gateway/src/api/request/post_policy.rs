//! Checks a POST upload's fields against its policy. Pure.

use std::{collections::BTreeSet, ops::RangeInclusive};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3_store::protocol::timestamp::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::form::{Form, MAX_FILE_BYTES};
use crate::api::errors::{S3Error, S3Result, s3_error};

/// The form fields that a POST policy does not need to cover with a condition.
const EXEMPT: [&str; 5] = ["awsaccesskeyid", "policy", "signature", "submit", "x-amz-signature"];

#[derive(Deserialize)]
struct Document {
    expiration: String,
    conditions: Vec<Value>,
}

enum Condition {
    Eq { field: String, value: String },
    StartsWith { field: String, prefix: String },
    LengthRange { min: u64, max: u64 },
}

/// Decodes a base64-encoded POST policy into its expiration time and its conditions.
fn parse(encoded: &str) -> Result<(Timestamp, Vec<Condition>), Box<dyn std::error::Error>> {
    let json = BASE64.decode(encoded.replace(['\r', '\n'], ""))?;
    let Document { expiration, conditions } = serde_json::from_slice(&json)?;
    // RFC 3339 allows a space between the date and the time, but AWS does not.
    let expiration = Timestamp::parse(&expiration).filter(|_| expiration.contains(['T', 't']));
    let expiration =
        expiration.ok_or("the expiration must be a time such as 2030-01-31T12:00:00Z")?;
    let mut parsed = Vec::new();
    for (index, condition) in conditions.iter().enumerate() {
        let invalid = || format!("condition {} is invalid", index + 1);
        parsed.extend(parse_condition(condition).ok_or_else(invalid)?);
    }
    Ok((expiration, parsed))
}

/// Parses one entry of a POST policy's conditions, or returns `None` if it is invalid. A JSON
/// object yields one condition for each field. A size may be a string or end with `.0`.
fn parse_condition(condition: &Value) -> Option<Vec<Condition>> {
    let field = |name: &str| name.strip_prefix('$').unwrap_or(name).to_ascii_lowercase();
    let equality = |name: &str, value: &Value| {
        Some(Condition::Eq { field: field(name), value: value.as_str()?.to_owned() })
    };
    let size = |item: &Value| {
        let text = item.as_str().map_or_else(|| item.to_string(), str::to_owned);
        text.strip_suffix(".0").unwrap_or(&text).parse::<u64>().ok()
    };
    if let Some(fields) = condition.as_object().filter(|fields| !fields.is_empty()) {
        return fields.iter().map(|(name, value)| equality(name, value)).collect();
    }
    let [operator, first, second] = &condition.as_array()?[..] else { return None };
    Some(vec![match &*operator.as_str()?.to_ascii_lowercase() {
        "eq" => equality(first.as_str()?, second)?,
        "starts-with" => Condition::StartsWith {
            field: field(first.as_str()?),
            prefix: second.as_str()?.to_owned(),
        },
        "content-length-range" => {
            let min = size(first)?;
            let max = size(second)?;
            (min <= max).then_some(Condition::LengthRange { min, max })?
        }
        _ => return None,
    }])
}

/// Checks a form against its POST policy, and returns the range of file sizes that the policy
/// allows.
pub(crate) fn check(form: &Form, bucket: &str, now_secs: u64) -> S3Result<RangeInclusive<u64>> {
    let mut sizes = 0..=MAX_FILE_BYTES;
    let Some(policy) = form.field("policy") else { return Ok(sizes) };
    let (expiration, conditions) = parse(policy)
        .map_err(|cause| s3_error!(InvalidPolicyDocument, "invalid POST policy: {cause}"))?;
    if expiration.unix_secs().is_none_or(|secs| secs <= now_secs) {
        return Err(S3Error::denied_as_aws("Invalid according to Policy: Policy expired."));
    }
    let value_of = |name: &str| match name {
        "bucket" => Ok(bucket.to_owned()),
        _ => form.expand(form.field(name).unwrap_or_default()),
    };
    let mut covered = BTreeSet::from(EXEMPT);
    for condition in &conditions {
        let (field, holds, relation, operand) = match condition {
            // Some SDKs put `${filename}` into the condition too.
            Condition::Eq { field, value } => {
                (field, value_of(field)? == form.expand(value)?, "eq", value)
            }
            Condition::StartsWith { field, prefix } => {
                let value = value_of(field)?;
                // Check every entry of a list, because browsers use the last of several content
                // types.
                let holds = match &**field {
                    "content-type" => value.split(',').all(|it| it.trim().starts_with(prefix)),
                    _ => value.starts_with(prefix),
                };
                (field, holds, "starts-with", prefix)
            }
            Condition::LengthRange { min, max } => {
                sizes = *min.max(sizes.start())..=*max.min(sizes.end());
                continue;
            }
        };
        if !holds {
            // Use AWS's wording, which clients look for.
            let condition = [relation, &format!("${field}"), operand];
            return Err(S3Error::denied_as_aws(format!(
                "Invalid according to Policy: Policy Condition failed: {condition:?}"
            )));
        }
        covered.insert(field);
    }
    let mut names = form.fields.keys().map(String::as_str).chain(["bucket"]);
    match names.find(|name| !covered.contains(name) && !name.starts_with("x-ignore-")) {
        Some(name) => Err(S3Error::denied_as_aws(format!(
            "Invalid according to Policy: Extra input fields: {name}"
        ))),
        None => Ok(sizes),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt;
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;
    use crate::api::request::{body::RequestBody, head::Head};

    const POLICY: &str = r#"{"expiration":"2030-01-01T00:00:00Z","conditions":[{"bucket":"bucket","acl":"private"},
        ["starts-with","$key","up/"],["starts-with","$tagging",""],["content-length-range",0.0,"30"]]}"#;

    fn body(policy: &[u8], name: &str, file: &[u8]) -> Vec<u8> {
        let part = |name: &str| {
            format!("--boundary\r\nContent-Disposition: form-data; name={name}\r\n\r\n")
        };
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        let fields = [
            ("key", "up/${filename}"),
            ("\"acl\"", "private"),
            ("tagging", tags),
            ("policy", &BASE64.encode(policy)),
        ];
        let fields = fields.map(|(name, value)| part(name) + value + "\r\n").concat();
        let start = fields + &part(&format!("file; filename=\"{name}\""));
        [start.as_bytes(), file, b"\r\n--boundary--\r\n"].concat()
    }

    fn accept(body: Vec<u8>) -> S3Result<(Form, Head, Bytes)> {
        let post = http::Request::post("/bucket").body(()).unwrap().into_parts().0;
        let body = RequestBody::new(body.into());
        let form =
            Form::read("multipart/form-data; boundary=boundary", &body).now_or_never().unwrap()?;
        let put = form.to_put(&Head::parse(post, &[])?)?;
        let file =
            form.read_file(&body, *check(&form, "bucket", 0)?.end()).now_or_never().unwrap()?;
        Ok((form, put, file))
    }

    #[test]
    fn a_policy_must_name_its_bucket() {
        let policy = POLICY.replace(r#""bucket":"bucket","#, "");
        assert_eq!(
            accept(body(policy.as_bytes(), "a", b"")).err().unwrap().code().as_str(),
            "AccessDenied"
        );
    }

    #[test]
    fn a_file_is_read_whole_or_refused() {
        let with_boundary = body(POLICY.as_bytes(), "a", b"a\r\n--boundary--\r\nb");
        assert_eq!(accept(with_boundary).err().unwrap().code().as_str(), "MalformedPOSTRequest");
        let valid = String::from_utf8(body(POLICY.as_bytes(), "a", b"A: b\r\n\r\nc")).unwrap();
        let with_bare_line_feeds = valid.replace("filename=\"a\"\r\n\r\n", "filename=\"a\"\n\n");
        assert_eq!(accept(with_bare_line_feeds.into()).unwrap().2, "A: b\r\n\r\nc");
    }

    #[test]
    fn an_expiration_with_a_space_between_date_and_time_is_refused() {
        let policy = POLICY.replace("01T00", "01 00");
        let error = accept(body(policy.as_bytes(), "a", b"")).err().unwrap();
        assert_eq!(error.code().as_str(), "InvalidPolicyDocument");
    }

    proptest! {
        #[test]
        fn fuzz_post_forms(
            name in "[a-zé .%+]{1,8}",
            file in vec(any::<u8>(), 0..30),
            edits in vec((any::<Index>(), 0..9_usize, prop_oneof![vec(any::<u8>(), 0..4), "[-\r\n\";=a9<>${}]{0,9}".prop_map(String::into_bytes)]), 1..3),
        ) {
            let valid = body(POLICY.as_bytes(), &name, &file);
            let (_, put, read) = accept(valid.clone()).unwrap();
            prop_assert_eq!((put.key, &read[..]), (format!("up/{name}"), &file[..]));
            let mutate = |mut bytes: Vec<u8>| {
                for (at, len, junk) in edits.clone() {
                    let at = at.index(bytes.len());
                    bytes.splice(at..bytes.len().min(at + len), junk);
                }
                bytes
            };
            for body in [mutate(valid), body(&mutate(POLICY.into()), &name, &file)] {
                match accept(body) {
                    Ok((form, put, read)) if form.field("policy") == Some(&BASE64.encode(POLICY)) => {
                        prop_assert!(put.key.starts_with("up/") && read.len() <= 30);
                        prop_assert_eq!(put.header("x-amz-acl"), Some("private"));
                    }
                    Ok(_) => {}
                    Err(error) => prop_assert!(error.status().is_client_error()),
                }
            }
        }
    }
}
