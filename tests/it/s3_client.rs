//! An S3 client for tests, which signs its own requests with SigV4.

mod sigv4;

use std::time::Duration;

use reqwest::Method;

pub use self::sigv4::{Caller, hex};
use crate::{
    harness::{Server, dulse, eventually, run},
    http::{Answer, send},
};

const LIMIT: Duration = Duration::from_secs(30);
/// The minimum size of every part but the last.
pub const PART_BYTES: usize = 5 << 20;

impl Caller {
    /// A caller with the cluster's first key, which has full permissions.
    pub fn of(server: &Server) -> Self {
        let keys = || {
            let output = run(dulse().args([
                "s3",
                "key",
                "list",
                "--json",
                "--master",
                &server.master_address(),
            ]));
            serde_json::from_slice::<serde_json::Value>(
                output.stdout.split(|byte| *byte == b'\n').next()?,
            )
            .ok()
        };
        Self::new(server, &eventually("the first key", LIMIT, keys))
    }

    pub fn new(server: &Server, key: &serde_json::Value) -> Self {
        Self::at(&server.s3_url(), key)
    }

    pub fn at(url: &str, key: &serde_json::Value) -> Self {
        let text = |name: &str| key[name].as_str().unwrap().to_owned();
        let host = url.trim_start_matches("http://").to_owned();
        Self { host, access_key: text("access_key"), secret_key: text("secret_key") }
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

    /// Uploads an object as a multipart upload.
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

/// The text of the first XML element with this name.
pub fn element(xml: &str, name: &str) -> String {
    let start =
        xml.split_once(&format!("<{name}>")).unwrap_or_else(|| panic!("no {name} in {xml}")).1;
    start.split_once('<').unwrap().0.to_owned()
}

/// The text of every XML element with this name.
pub fn elements(xml: &str, name: &str) -> Vec<String> {
    let tag = format!("<{name}>");
    let parts = xml.split(&tag).skip(1);
    parts.map(|part| part.split_once('<').unwrap().0.to_owned()).collect()
}

/// Each element of a document with its path and text, without what differs between releases: the order of
/// differently named elements, the root's namespace, and the paging markers. Other text is returned whole.
pub fn xml_content(text: &str) -> Vec<(String, &str)> {
    if !text.starts_with("<?xml") {
        return vec![(String::new(), text)];
    }
    let mut path = Vec::new();
    let mut content = Vec::new();
    for (tag, text) in text.split('<').skip(2).map(|piece| piece.split_once('>').unwrap()) {
        if tag.starts_with('/') {
            path.pop();
            continue;
        }
        path.push(if path.is_empty() { tag.split(' ').next().unwrap() } else { tag });
        content.push((path.join("/"), text));
    }
    content.retain(|(path, _)| !path.ends_with("IdMarker") && !path.ends_with("NextKeyMarker"));
    content.sort_by(|a, b| a.0.cmp(&b.0));
    content
}

/// Runs `dulse s3 …` on the cluster of a server.
pub fn s3(server: &Server, words: &[&str]) -> (bool, String) {
    let output = run(dulse().arg("s3").args(words).args(["--master", &server.master_address()]));
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}
