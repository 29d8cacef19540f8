//! Files that are uploaded through one server while requests may fail. Only what was acknowledged is recorded.

use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering},
};

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    http::{Answer, attempt},
    needles::body,
    s3_client::Caller,
    several_disks::LIMIT,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Api {
    Fid,
    S3,
}

impl Api {
    pub const BOTH: [Self; 2] = [Self::Fid, Self::S3];
}

#[derive(Clone)]
struct File {
    api: Api,
    /// `/FID` or `/bucket/KEY`.
    path: String,
    seed: u64,
    size_bytes: usize,
    is_deleted: bool,
}

pub struct Files {
    master_url: String,
    s3: Caller,
    next_seed: AtomicU64,
    acknowledged: Mutex<Vec<File>>,
}

impl Files {
    pub fn on(server: &Server) -> Self {
        let files = Self {
            master_url: server.master_url(),
            s3: Caller::of(server),
            next_seed: AtomicU64::new(0),
            acknowledged: Mutex::default(),
        };
        eventually("the bucket", LIMIT, || {
            let created = files.send(Api::S3, Method::PUT, "/bucket", Vec::new())?;
            matches!(created.status, 200 | 409).then_some(())
        });
        files
    }

    pub fn count(&self, api: Api) -> usize {
        self.acknowledged.lock().unwrap().iter().filter(|file| file.api == api).count()
    }

    /// Uploads a file. `None` unless the upload is acknowledged.
    pub fn upload(&self, api: Api, size_bytes: usize) -> Option<()> {
        let seed = self.next_seed.fetch_add(1, Ordering::Relaxed);
        let data = body(seed, size_bytes);
        let path = match api {
            Api::Fid => {
                let url = format!("{}/submit", self.master_url);
                let headers = [("content-type", "application/octet-stream")];
                let response = attempt(Method::POST, &url, &headers, data).ok();
                let stored = response.filter(|response| response.status == 201)?;
                format!("/{}", stored.json()["fid"].as_str().unwrap())
            }
            Api::S3 => {
                let path = format!("/bucket/{seed}");
                self.send(api, Method::PUT, &path, data)
                    .filter(|response| response.status == 200)?;
                path
            }
        };
        let file = File { api, path, seed, size_bytes, is_deleted: false };
        self.acknowledged.lock().unwrap().push(file);
        Some(())
    }

    pub fn delete_every_second(&self, api: Api) {
        let mut files = self.acknowledged.lock().unwrap();
        for file in files.iter_mut().filter(|file| file.api == api).step_by(2) {
            eventually(&format!("the delete of {}", file.path), LIMIT, || {
                let response = self.send(api, Method::DELETE, &file.path, Vec::new())?;
                (response.status < 300 || is_missing(&response)).then_some(())
            });
            file.is_deleted = true;
        }
    }

    #[track_caller]
    pub fn assert_kept(&self) {
        let files = self.acknowledged.lock().unwrap().clone();
        for File { api, path, seed, size_bytes, is_deleted } in files {
            let response = eventually(&format!("a read of {path}"), LIMIT, || {
                let response = self.send(api, Method::GET, &path, Vec::new());
                response.filter(|response| response.status == 200 || is_missing(response))
            });
            assert_eq!(response.status, if is_deleted { 404 } else { 200 }, "{path}");
            assert!(is_deleted || response.body == body(seed, size_bytes), "{path} has changed");
        }
    }

    /// A request for a fid goes to the server that the master names. `None` if there is no response.
    fn send(&self, api: Api, method: Method, path: &str, data: Vec<u8>) -> Option<Answer> {
        match api {
            Api::Fid => {
                let lookup = format!("{}{path}", self.master_url);
                let url =
                    attempt(Method::GET, &lookup, &[], Vec::new()).ok()?.header("location")?;
                attempt(method, &url, &[], data).ok()
            }
            Api::S3 => {
                let signed = self.s3.sign(&method, path, &[], &data);
                let headers: Vec<_> =
                    signed.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
                attempt(method, &format!("http://{}{path}", self.s3.host), &headers, data).ok()
            }
        }
    }
}

/// Whether the response says that the file does not exist. `volume_not_found` does not count: the
/// volume may have just left that server.
fn is_missing(response: &Answer) -> bool {
    response.status == 404 && !response.text().contains("volume_not_found")
}
