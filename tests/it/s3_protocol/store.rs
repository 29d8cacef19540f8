//! A server with one bucket, and requests to it written as `"METHOD /target"`.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use ring::{digest, hmac};
use time::{Duration, OffsetDateTime};

use crate::{
    harness::{Server, ServerBuilder},
    http::{Answer, send},
    s3_client::{Caller, element, hex},
};

pub type Pairs<'a> = &'a [(&'a str, &'a str)];

pub struct Store {
    pub server: Server,
    pub caller: Caller,
}

impl Store {
    pub fn start() -> Self {
        Self::with(Server::builder())
    }

    pub fn with(builder: ServerBuilder) -> Self {
        let server = builder.start();
        let store = Self { caller: Caller::of(&server), server };
        store.ok("PUT /bucket", &[], "");
        store
    }

    pub fn signed(&self, request: &str, headers: Pairs, body: &str) -> Answer {
        let (method, target) = split(request);
        self.caller.send(method, target, headers, body.into())
    }

    pub fn unsigned(&self, request: &str, headers: Pairs, body: &str) -> Answer {
        let (method, target) = split(request);
        send(method, &format!("http://{}{target}", self.caller.host), headers, body.into())
    }

    #[track_caller]
    pub fn ok(&self, request: &str, headers: Pairs, body: &str) -> Answer {
        let answer = self.signed(request, headers, body);
        assert!(answer.status < 300, "{request}: {}", answer.text());
        answer
    }

    #[track_caller]
    pub fn text(&self, target: &str) -> String {
        self.ok(&format!("GET {target}"), &[], "").text()
    }

    pub fn enable_versioning(&self) {
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        self.ok("PUT /bucket?versioning", &[], enabled);
    }

    /// Creates a multipart upload, and returns the request target with its id.
    pub fn begin_upload(&self, path: &str, headers: Pairs) -> String {
        let id = element(&self.ok(&format!("POST {path}?uploads"), headers, "").text(), "UploadId");
        format!("{path}?uploadId={id}")
    }

    /// The credential and the date of a SigV4 signature of this age, in the region `US`.
    pub fn credential(&self, age: Duration) -> (String, String) {
        let time = OffsetDateTime::now_utc() - age;
        let date = time.date().to_string().replace('-', "");
        let (hour, minute, second) = time.to_hms();
        (
            format!("{}/{date}/US/s3/aws4_request", self.caller.access_key),
            format!("{date}T{hour:02}{minute:02}{second:02}Z"),
        )
    }

    pub fn sign_v4(&self, credential: &str, text: &str) -> String {
        let first = format!("AWS4{}", self.caller.secret_key).into_bytes();
        hex(&credential.split('/').skip(1).chain([text]).fold(first, |key, text| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        }))
    }

    pub fn sign_v2(&self, text: &str) -> String {
        let key =
            hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, self.caller.secret_key.as_bytes());
        BASE64.encode(hmac::sign(&key, text.as_bytes()))
    }

    /// The request with these parameters and a SigV4 signature in its query.
    pub fn presign(&self, request: &str, parameters: Pairs) -> String {
        let (method, path) = split(request);
        let (credential, date) = self.credential(Duration::ZERO);
        let own = [
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", &credential),
            ("X-Amz-Date", &date),
            ("X-Amz-Expires", "600"),
            ("X-Amz-SignedHeaders", "host"),
        ];
        let mut pairs: Vec<_> = own
            .iter()
            .chain(parameters)
            .map(|(name, value)| format!("{name}={}", encode(value)))
            .collect();
        pairs.sort();
        let query = pairs.join("&");
        let scope = credential.split_once('/').unwrap().1;
        let canonical = format!(
            "{method}\n{path}\n{query}\nhost:{}\n\nhost\nUNSIGNED-PAYLOAD",
            self.caller.host
        );
        let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let signature =
            self.sign_v4(&credential, &format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{hash}"));
        format!("{request}?{query}&X-Amz-Signature={signature}")
    }
}

fn split(request: &str) -> (Method, &str) {
    let (method, target) = request.split_once(' ').unwrap();
    (method.parse().unwrap(), target)
}

pub fn encode(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Asserts an error with this status and code, and returns its message.
#[track_caller]
pub fn refused(answer: Answer, status: u16, code: &str) -> String {
    assert_eq!(answer.status, status, "{}", answer.text());
    assert_eq!(element(&answer.text(), "Code"), code);
    element(&answer.text(), "Message")
}

pub const FIRST_PART: &str =
    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>";
