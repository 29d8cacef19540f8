//! Signs requests with SigV4. `tests/rig` is compiled with this file too.

use std::collections::BTreeMap;

use reqwest::Method;
use ring::{digest, hmac};

/// An S3 client of one gateway.
#[derive(Clone)]
pub struct Caller {
    /// `host:port`.
    pub host: String,
    pub access_key: String,
    pub secret_key: String,
}

impl Caller {
    /// Returns the request's headers with its signature, which also covers `headers`.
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
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
