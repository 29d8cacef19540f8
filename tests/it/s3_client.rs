//! An S3 client for tests, which signs its own requests with SigV4.

use std::{collections::BTreeMap, time::Duration};

use reqwest::Method;
use ring::{digest, hmac};

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{Answer, send},
};

const LIMIT: Duration = Duration::from_secs(30);
/// The shortest part that is not the last one.
pub const PART_BYTES: usize = 5 << 20;

/// A caller of one gateway.
#[derive(Clone)]
pub struct Caller {
    /// `host:port`.
    pub host: String,
    pub access_key: String,
    pub secret_key: String,
}

impl Caller {
    /// The one that may do everything.
    pub fn of(server: &Server) -> Self {
        let keys = || {
            let output =
                run(dulse().args(["s3", "keys", "--json", "--master", &server.master_address()]));
            serde_json::from_slice::<serde_json::Value>(
                output.stdout.split(|byte| *byte == b'\n').next()?,
            )
            .ok()
        };
        Self::new(server, &eventually("the first key", LIMIT, keys))
    }

    pub fn new(server: &Server, key: &serde_json::Value) -> Self {
        let text = |name: &str| key[name].as_str().unwrap().to_owned();
        let host = server.s3_url().trim_start_matches("http://").to_owned();
        Self { host, access_key: text("access_key"), secret_key: text("secret_key") }
    }

    /// The headers that sign a request; `headers` are signed with it.
    pub fn sign(
        &self,
        method: &Method,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Vec<(String, String)> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let now = time::OffsetDateTime::now_utc();
        let (year, month, day) = now.to_calendar_date();
        let (hour, minute, second) = now.to_hms();
        let date = format!("{year:04}{:02}{day:02}", u8::from(month));
        let stamp = format!("{date}T{hour:02}{minute:02}{second:02}Z");
        let sum = hex(digest::digest(&digest::SHA256, body).as_ref());
        let mut signed: BTreeMap<&str, &str> = BTreeMap::from([
            ("host", &*self.host),
            ("x-amz-content-sha256", &sum),
            ("x-amz-date", &stamp),
        ]);
        signed.extend(headers.iter().copied());
        let sum = signed["x-amz-content-sha256"];
        let lines: String =
            signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names = signed.keys().copied().collect::<Vec<_>>().join(";");
        let mut pairs: Vec<String> = query
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| if pair.contains('=') { pair.to_owned() } else { format!("{pair}=") })
            .collect();
        pairs.sort();
        let request = format!("{method}\n{path}\n{}\n{lines}\n{names}\n{sum}", pairs.join("&"));
        let scope = format!("{date}/us-east-1/s3/aws4_request");
        let request = hex(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let text = format!("AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{request}");
        let first = format!("AWS4{}", self.secret_key).into_bytes();
        let key =
            [&*date, "us-east-1", "s3", "aws4_request", &text].iter().fold(first, |key, text| {
                hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes())
                    .as_ref()
                    .to_vec()
            });
        let credential = format!("{}/{scope}", self.access_key);
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={}",
            hex(&key)
        );
        let mut all: Vec<(String, String)> =
            signed.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        all.push(("authorization".to_owned(), authorization));
        all
    }

    pub fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Answer {
        let signed = self.sign(&method, target, headers, &body);
        let signed: Vec<(&str, &str)> =
            signed.iter().map(|(name, value)| (&**name, &**value)).collect();
        send(method, &format!("http://{}{target}", self.host), &signed, body)
    }

    #[track_caller]
    pub fn put(&self, target: &str, body: Vec<u8>) -> Answer {
        let answer = self.send(Method::PUT, target, &[], body);
        assert_eq!(answer.status, 200, "{target}: {}", answer.text());
        answer
    }

    pub fn get(&self, target: &str) -> Answer {
        self.send(Method::GET, target, &[], Vec::new())
    }

    /// Uploads an object in parts.
    pub fn put_parts(&self, target: &str, parts: &[Vec<u8>]) {
        let begun = self.send(Method::POST, &format!("{target}?uploads"), &[], Vec::new()).text();
        let id = element(&begun, "UploadId");
        let mut list = String::new();
        for (number, part) in (1..).zip(parts) {
            let put =
                self.put(&format!("{target}?partNumber={number}&uploadId={id}"), part.clone());
            let etag = put.header("etag").unwrap();
            list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        let list =
            format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>").into_bytes();
        let done = self.send(Method::POST, &format!("{target}?uploadId={id}"), &[], list);
        assert_eq!(done.status, 200, "{}", done.text());
    }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// What is between the first tags of this name.
pub fn element(xml: &str, name: &str) -> String {
    let start =
        xml.split_once(&format!("<{name}>")).unwrap_or_else(|| panic!("no {name} in {xml}")).1;
    start.split_once('<').unwrap().0.to_owned()
}

/// What is between all tags of this name.
pub fn elements(xml: &str, name: &str) -> Vec<String> {
    let tag = format!("<{name}>");
    let parts = xml.split(&tag).skip(1);
    parts.map(|part| part.split_once('<').unwrap().0.to_owned()).collect()
}

/// Runs `dulse s3 …` on the cluster of a server.
pub fn s3(server: &Server, words: &[&str]) -> (bool, String) {
    let output = run(dulse().arg("s3").args(words).args(["--master", &server.master_address()]));
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}
