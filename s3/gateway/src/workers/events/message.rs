//! The JSON of an event, in AWS's and MinIO's dialects. Pure.

use std::collections::BTreeMap;

use dulse_s3_store::{
    auth::policy::arn::S3_ARN,
    error::{Error, Result},
    metadata::{
        codec,
        events::{
            entry::Entry,
            kind::{Dialect, Kind},
            queue::Queued,
        },
        keys,
        rows::{NULL_VERSION, ObjectMetadata},
    },
    protocol::{
        headers::{DEFAULT_CONTENT_TYPE, capitalized},
        timestamp::Timestamp,
    },
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

pub const REGION: &str = "us-east-1";
/// The principal and source address in AWS-style events that no request caused. Consumers recognize
/// lifecycle events by it.
const AWS_LIFECYCLE: &str = "s3.amazonaws.com";
/// The user agent by which consumers recognize lifecycle events in MinIO's dialect.
const MINIO_LIFECYCLE: &str = "Internal: [ILM-Expiry]";
/// The characters that are percent-encoded in an event's object key. A space is left out, because
/// it is replaced by `+` afterwards.
const FORM: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');
const FORM_PATH: &AsciiSet = &FORM.remove(b'/');
const USUAL_MESSAGE_BYTES: usize = 1_536;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Recipient {
    Target,
    Listener,
}

pub struct Event {
    pub(crate) sequence: u64,
    pub(crate) entry: Entry,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Message<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    event_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    records: [Record<'a>; 1],
}

type Texts<'a> = BTreeMap<&'static str, &'a str>;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Record<'a> {
    event_version: &'a str,
    event_source: &'a str,
    aws_region: &'a str,
    event_time: String,
    event_name: &'a str,
    user_identity: Identity<'a>,
    request_parameters: Texts<'a>,
    response_elements: Texts<'a>,
    s3: Subject<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Texts<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Identity<'a> {
    principal_id: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Subject<'a> {
    s3_schema_version: &'a str,
    configuration_id: &'a str,
    bucket: BucketFields<'a>,
    object: ObjectFields<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BucketFields<'a> {
    name: &'a str,
    owner_identity: Identity<'a>,
    arn: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ObjectFields<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    e_tag: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_metadata: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version_id: Option<&'a str>,
    sequencer: String,
}

impl Event {
    pub fn decode(queued: &Queued) -> Result<Self> {
        Ok(Self {
            sequence: keys::event_of(&queued.key).0,
            entry: codec::decode(&queued.key, &queued.value)?,
        })
    }

    pub fn to_json(&self, recipient: Recipient, cluster: &str) -> Result<Vec<u8>> {
        let Entry { dialect, bucket, key, by, .. } = &self.entry;
        let address = by.address.map(|it| it.to_canonical().to_string()).unwrap_or_default();
        let record = match dialect {
            Dialect::Aws => self.aws_record(&address),
            Dialect::Minio => self.minio_record(&address, recipient, cluster),
        };
        let has_summary = *dialect == Dialect::Minio && recipient == Recipient::Target;
        let message = Message {
            event_name: has_summary.then_some(record.event_name),
            key: has_summary.then(|| format!("{bucket}/{key}")),
            records: [record],
        };
        let mut json = Vec::with_capacity(USUAL_MESSAGE_BYTES);
        serde_json::to_writer(&mut json, &message).map_err(Error::internal)?;
        Ok(json)
    }

    fn aws_record<'a>(&'a self, address: &'a str) -> Record<'a> {
        let Entry { kind, rule, time_ms, key, version, size, etag, by, .. } = &self.entry;
        let (principal_id, address) = match &*by.user {
            _ if kind.is_expiry() || by.request_id.is_empty() => (AWS_LIFECYCLE, AWS_LIFECYCLE),
            "" => ("Anonymous", address),
            user => (user, address),
        };
        let object = ObjectFields {
            key: encode(key, FORM_PATH),
            size: kind.is_creation().then_some(*size),
            e_tag: (!kind.is_removal()).then_some(etag),
            content_type: None,
            user_metadata: None,
            version_id: version.as_deref(),
            sequencer: self.sequencer(),
        };
        let is_original = kind.is_creation() || matches!(kind, Kind::Delete | Kind::Marker);
        Record {
            event_version: if is_original { "2.1" } else { "2.3" },
            event_source: "aws:s3",
            aws_region: REGION,
            event_time: Timestamp::from_ms(*time_ms).to_string(),
            event_name: kind.name(Dialect::Aws).trim_start_matches("s3:"),
            user_identity: Identity { principal_id },
            request_parameters: [("sourceIPAddress", address)].into(),
            response_elements: self.request_ids(),
            s3: self.subject(rule, object),
            source: None,
        }
    }

    fn minio_record<'a>(
        &'a self,
        address: &'a str,
        recipient: Recipient,
        cluster: &'a str,
    ) -> Record<'a> {
        let Entry { kind, time_ms, key, version, size, etag, metadata, by, .. } = &self.entry;
        let object = ObjectFields {
            key: if recipient == Recipient::Listener { key.clone() } else { encode(key, FORM) },
            size: (!kind.is_removal() && *size > 0).then_some(*size),
            e_tag: (!kind.is_removal()).then_some(etag),
            content_type: metadata.as_ref().map(content_type),
            user_metadata: metadata.as_ref().map(user_metadata),
            version_id: version.as_deref().filter(|id| *id != NULL_VERSION || kind.is_removal()),
            sequencer: self.sequencer(),
        };
        let mut response_elements = self.request_ids();
        response_elements.insert("x-minio-deployment-id", cluster);
        response_elements.insert("x-minio-origin-endpoint", &by.endpoint);
        let user_agent = if kind.is_expiry() { MINIO_LIFECYCLE } else { &by.user_agent };
        Record {
            event_version: "2.0",
            event_source: "minio:s3",
            aws_region: "",
            event_time: Timestamp::from_ms(*time_ms).to_string(),
            event_name: kind.name(Dialect::Minio),
            user_identity: Identity { principal_id: &by.user },
            request_parameters: [
                ("principalId", &*by.user),
                ("region", ""),
                ("sourceIPAddress", address),
            ]
            .into(),
            response_elements,
            s3: self.subject("Config", object),
            source: Some([("host", address), ("port", ""), ("userAgent", user_agent)].into()),
        }
    }

    fn sequencer(&self) -> String {
        format!("{:016X}", self.sequence)
    }

    fn request_ids(&self) -> Texts<'_> {
        ["x-amz-request-id", "x-amz-id-2"].map(|name| (name, &*self.entry.by.request_id)).into()
    }

    fn subject<'a>(&'a self, configuration_id: &'a str, object: ObjectFields<'a>) -> Subject<'a> {
        let Entry { bucket: name, owner, .. } = &self.entry;
        let owner_identity = Identity { principal_id: owner };
        let bucket = BucketFields { name, owner_identity, arn: [S3_ARN, name].concat() };
        Subject { s3_schema_version: "1.0", configuration_id, bucket, object }
    }
}

/// The message that `dulse s3 target test` sends. Like AWS's test message, it has no records.
pub fn test_message(now_ms: u64) -> Vec<u8> {
    format!(
        r#"{{"Service":"dulse","Event":"s3:TestEvent","Time":"{}"}}"#,
        Timestamp::from_ms(now_ms)
    )
    .into()
}

fn content_type(metadata: &ObjectMetadata) -> &str {
    metadata.headers.get("content-type").map_or(DEFAULT_CONTENT_TYPE, String::as_str)
}

/// The `userMetadata` of a MinIO-style event: standard headers in lower case, and user-defined ones
/// capitalized.
fn user_metadata(metadata: &ObjectMetadata) -> BTreeMap<String, String> {
    let mut fields = metadata.headers.clone();
    fields.insert("content-type".to_owned(), content_type(metadata).to_owned());
    for (name, value) in &metadata.user_defined {
        fields.insert(capitalized(name), value.clone());
    }
    fields
}

fn encode(key: &str, escaped: &'static AsciiSet) -> String {
    utf8_percent_encode(key, escaped).to_string().replace(' ', "+")
}
