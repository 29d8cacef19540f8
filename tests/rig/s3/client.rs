//! An S3 client that records what each request did or saw. It never resends a write.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use reqwest::Method;

use super::model::{Condition, Event, Operation, Version};
use crate::{
    history::{Moment, Stopwatch},
    http::{Answer, Http, Reply},
    sigv4::{Caller, hex},
};

/// The length of every part but the last.
pub const PART_BYTES: usize = 5 << 20;

/// Why a request has no definite response.
#[derive(Debug)]
pub enum Failure {
    /// The request reached no gateway.
    NotSent,
    /// A timeout, a broken connection or a server error.
    Unknown(String),
}

/// A client of one gateway.
#[derive(Clone)]
pub struct Client {
    pub gateway: String,
    pub caller: Caller,
    pub http: Http,
    pub stopwatch: Stopwatch,
    pub history: Vec<Operation>,
}

/// A request that has begun.
struct Request<'a> {
    name: &'static str,
    path: &'a str,
    start: Moment,
}

impl Client {
    /// Sends a request without recording it. The payload is unsigned, which spares both sides a hash.
    pub fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let headers = [headers, &[("x-amz-content-sha256", "UNSIGNED-PAYLOAD")]].concat();
        let headers = self.caller.sign(&method, &format!("/{target}"), &headers, &[]);
        let url = format!("http://{}/{target}", self.caller.host);
        let is_post = method == Method::POST;
        match self.http.send_with(method, &url, headers, body.to_vec()) {
            Reply::NotSent(_) => Err(Failure::NotSent),
            Reply::Lost(why) => Err(Failure::Unknown(why)),
            Reply::Answer(answer) => {
                // CompleteMultipartUpload and DeleteObjects report errors under status 200.
                let has_error = is_post && answer.status == 200 && answer.text().contains("<Error");
                if has_error || answer.status >= 500 {
                    Err(Failure::Unknown(describe(&answer)))
                } else {
                    Ok(answer)
                }
            }
        }
    }

    /// PutObject.
    pub fn put(
        &mut self,
        path: &str,
        body: &[u8],
        content_type: &str,
        condition: Condition,
    ) -> Result<(), Failure> {
        let name =
            if condition == Condition::Always { "PutObject" } else { "conditional PutObject" };
        let request = self.begin(name, path);
        let reply = self.send_if(&condition, Method::PUT, path, content_type, body);
        self.record_write(&request, condition, Some(hex(&Md5::digest(body))), reply)
    }

    /// A multipart upload from its creation to its completion.
    pub fn put_parts(
        &mut self,
        path: &str,
        body: &[u8],
        condition: Condition,
    ) -> Result<(), Failure> {
        let created = self.send(Method::POST, &format!("{path}?uploads"), &[], &[])?;
        let id = element(&self.require_ok(path, created)?.text(), "UploadId").unwrap();
        let target = format!("{path}?uploadId={id}");
        let mut list = String::new();
        for (number, part) in (1..).zip(body.chunks(PART_BYTES)) {
            let stored =
                self.send(Method::PUT, &format!("{target}&partNumber={number}"), &[], part)?;
            let etag = self.require_ok(path, stored)?.header("etag").unwrap();
            list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        let request = self.begin("CompleteMultipartUpload", path);
        let reply = self.send_if(&condition, Method::POST, &target, "text/xml", list.as_bytes());
        let is_complete = reply.as_ref().is_ok_and(|answer| answer.status == 200);
        let recorded = self.record_write(&request, condition, Some(multipart_etag(body)), reply);
        if !is_complete {
            // As SDKs do. If the completion took effect after all, its parts must survive this.
            self.send(Method::DELETE, &target, &[], &[])?;
        }
        recorded
    }

    /// DeleteObject without a version id.
    pub fn delete(&mut self, path: &str) -> Result<(), Failure> {
        let request = self.begin("DeleteObject", path);
        let reply = self.send(Method::DELETE, path, &[], &[]);
        self.record_write(&request, Condition::Always, None, reply)
    }

    /// DeleteObjects for versions of one key. Each deletion takes effect by itself.
    pub fn delete_versions(&mut self, path: &str, ids: &[String]) -> Result<(), Failure> {
        let (bucket, key) = path.split_once('/').unwrap();
        let object = |id| format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>");
        let list = format!("<Delete>{}</Delete>", ids.iter().map(object).collect::<String>());
        let request = self.begin("DeleteObjects", path);
        let reply = self.send(Method::POST, &format!("{bucket}?delete"), &[], list.as_bytes());
        for id in ids {
            self.record(&request, Event::DeleteVersion(id.clone()), reply.as_ref().err());
        }
        self.require_ok(path, reply?).map(drop)
    }

    /// GetObject of the current version.
    pub fn get(&mut self, path: &str) -> Result<(), Failure> {
        let request = self.begin("GetObject", path);
        let etag = self.download(path, "")?;
        self.record(&request, Event::Read(etag), None);
        Ok(())
    }

    /// GetObject of a version whose write was acknowledged.
    pub fn get_version(&mut self, path: &str, id: &str) -> Result<(), Failure> {
        let request = self.begin("GetObject by version", path);
        let etag = self.download(path, &format!("?versionId={id}"))?;
        self.record(&request, Event::ReadVersion(id.to_owned(), etag), None);
        Ok(())
    }

    /// ListObjectsV2 of a prefix, which counts as a read of each of `paths` and of any other key it shows.
    pub fn list(&mut self, prefix: &str, paths: &[String]) -> Result<(), Failure> {
        let (bucket, keys) = prefix.split_once('/').unwrap();
        let request = self.begin("ListObjectsV2", prefix);
        let mut found: BTreeMap<_, _> = paths.iter().map(|path| (path.clone(), None)).collect();
        let mut after = String::new();
        loop {
            let target = format!("{bucket}?list-type=2&prefix={keys}&start-after={after}");
            let answer = self.send(Method::GET, &target, &[], &[])?;
            let xml = self.require_ok(prefix, answer)?.text();
            for entry in elements(&xml, "Contents") {
                after = element(entry, "Key").unwrap();
                found.insert(format!("{bucket}/{after}"), element(entry, "ETag"));
            }
            if !xml.contains("<IsTruncated>true") {
                break;
            }
        }
        for (path, etag) in found {
            self.record(&Request { path: &path, ..request }, Event::Read(etag), None);
        }
        Ok(())
    }

    /// Lists the versions of a key and downloads each. Valid only while no client writes.
    pub fn read_all_versions(&mut self, path: &str) -> Result<(), Failure> {
        let (bucket, key) = path.split_once('/').unwrap();
        let request = self.begin("ListObjectVersions", path);
        let answer =
            self.send(Method::GET, &format!("{bucket}?versions&prefix={key}"), &[], &[])?;
        let xml = self.require_ok(path, answer)?.text();
        let mut versions = Vec::new();
        for entry in [elements(&xml, "Version"), elements(&xml, "DeleteMarker")].concat() {
            let etag = element(entry, "ETag");
            let id = element(entry, "VersionId").unwrap();
            if etag.is_some() && self.download(path, &format!("?versionId={id}"))? != etag {
                self.report(path, format!("version {id} is not what the listing says"));
            }
            versions.push(Version { etag, id: Some(id) });
        }
        self.record(&request, Event::Versions(versions), None);
        Ok(())
    }

    /// Records a violation.
    pub fn report(&mut self, path: &str, message: String) {
        self.record(&self.begin("request", path), Event::Invalid(message), None);
    }

    /// The ETag of the bytes that a GET returns; none for an absent object or a delete marker.
    fn download(&mut self, path: &str, query: &str) -> Result<Option<String>, Failure> {
        let answer = self.send(Method::GET, &format!("{path}{query}"), &[], &[])?;
        if matches!(&*error_code(&answer), "NoSuchKey" | "NoSuchVersion" | "MethodNotAllowed") {
            return Ok(None);
        }
        let answer = self.require_ok(path, answer)?;
        let claimed = answer.header("etag").unwrap_or_default();
        let computed = if claimed.contains('-') {
            multipart_etag(&answer.body)
        } else {
            hex(&Md5::digest(&answer.body))
        };
        if claimed.trim_matches('"') != computed {
            self.report(path, format!("ETag {claimed}, but the body has {computed}"));
        }
        Ok(Some(computed))
    }

    fn send_if(
        &self,
        condition: &Condition,
        method: Method,
        target: &str,
        content_type: &str,
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let precondition = match condition {
            Condition::Always => None,
            Condition::IfAbsent => Some(("if-none-match", "*".to_owned())),
            Condition::IfMatch(etag) => Some(("if-match", format!("\"{etag}\""))),
        };
        let mut headers = vec![("content-type", content_type)];
        headers.extend(precondition.iter().map(|(name, value)| (*name, value.as_str())));
        self.send(method, target, &headers, body)
    }

    fn require_ok(&mut self, path: &str, answer: Answer) -> Result<Answer, Failure> {
        if answer.status == 200 {
            return Ok(answer);
        }
        self.report(path, describe(&answer));
        Err(Failure::Unknown(describe(&answer)))
    }

    fn begin<'a>(&self, name: &'static str, path: &'a str) -> Request<'a> {
        Request { name, path, start: self.stopwatch.now() }
    }

    fn record_write(
        &mut self,
        request: &Request,
        condition: Condition,
        etag: Option<String>,
        reply: Result<Answer, Failure>,
    ) -> Result<(), Failure> {
        let event = match &reply {
            Err(_) => Event::Write(condition, Version { etag, id: None }),
            Ok(answer) if answer.status < 300 => {
                Event::Write(condition, Version { etag, id: answer.header("x-amz-version-id") })
            }
            Ok(answer) => match &*error_code(answer) {
                "PreconditionFailed" | "NoSuchKey" => Event::Rejected(condition),
                // The request lost a race and has no effect.
                "ConditionalRequestConflict" | "OperationAborted" => return Ok(()),
                _ => Event::Invalid(describe(answer)),
            },
        };
        self.record(request, event, reply.as_ref().err());
        reply.map(drop)
    }

    fn record(&mut self, request: &Request, event: Event, failure: Option<&Failure>) {
        let end = match failure {
            None => Some(self.stopwatch.now()),
            Some(Failure::Unknown(_)) => None,
            Some(Failure::NotSent) => return,
        };
        let path = request.path.to_owned();
        let gateway = self.gateway.clone();
        self.history.push(Operation {
            path,
            name: request.name,
            gateway,
            start: request.start,
            end,
            event,
        });
    }
}

fn multipart_etag(body: &[u8]) -> String {
    let digests: Vec<u8> = body.chunks(PART_BYTES).flat_map(Md5::digest).collect();
    format!("{}-{}", hex(&Md5::digest(digests)), body.len().div_ceil(PART_BYTES))
}

fn describe(answer: &Answer) -> String {
    format!("{} {:.400}", answer.status, answer.text())
}

fn error_code(answer: &Answer) -> String {
    (answer.status >= 400).then(|| element(&answer.text(), "Code")).flatten().unwrap_or_default()
}

/// The content of each element with this name.
fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let open = format!("<{name}>");
    let close = format!("</{name}>");
    xml.split(&open).skip(1).filter_map(|rest| Some(rest.split_once(&close)?.0)).collect()
}

/// The text of the first element with this name, without quotes.
fn element(xml: &str, name: &str) -> Option<String> {
    Some(elements(xml, name).first()?.replace("&quot;", "").replace('"', ""))
}
