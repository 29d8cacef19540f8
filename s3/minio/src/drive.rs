//! A MinIO drive: its buckets, and the objects in which MinIO keeps its own state.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Component, Path, PathBuf},
};

use serde_json::Value;

use crate::{
    bucket::BucketSettings,
    content::{META_FILE, read_file},
    error::{Error, Result},
    kms::KmsKey,
    server_config::{self, ServerSetting},
    version::Version,
    walk::{Entry, Walk, directory_of},
    xl_meta,
};

/// The subdirectory for MinIO's own state, which exists in every directory that MinIO has used.
pub const SYSTEM_DIR: &str = ".minio.sys";
const CONFIG_KEY: &str = "config/config.json";
const MAX_DOCUMENT_BYTES: u64 = 16 << 20;
/// The maximum total size of all identity documents, which are held in memory together.
const MAX_IDENTITY_BYTES: usize = 256 << 20;
/// The directories below `config/iam` that are read. Those of temporary credentials are left out.
const IDENTITY_DIRS: [&str; 6] =
    ["groups", "policies", "policydb/groups", "policydb/users", "service-accounts", "users"];

#[derive(Clone, Debug)]
pub struct Drive {
    root: PathBuf,
    kms_key: Option<KmsKey>,
}

impl Drive {
    /// Opens the drive at `root` and checks its format. `kms_key` is needed to read identities and
    /// settings that MinIO has encrypted.
    pub fn open(root: &Path, kms_key: Option<KmsKey>) -> Result<Self> {
        let path = format_path(root);
        let checked = read_file(&path, MAX_DOCUMENT_BYTES).and_then(|json| check_format(&json));
        checked.map_err(|error| error.at(&path))?;
        Ok(Self { root: root.to_owned(), kms_key })
    }

    /// The names of the drive's buckets, sorted. They may include names that MinIO accepts and S3
    /// does not.
    pub fn buckets(&self) -> Result<Vec<String>> {
        bucket_directories(&self.root)
    }

    /// The buckets that have settings but no directory, as after a partial copy of the drive.
    pub fn missing_buckets(&self) -> Result<Vec<String>> {
        let dir = self.root.join(SYSTEM_DIR).join("buckets");
        let mut names = if exists(&dir)? { bucket_directories(&dir)? } else { Vec::new() };
        let has_settings = |name: &str| self.settings(name).is_ok_and(|it| it.created_ms > 0);
        names.retain(|name| !self.root.join(name).exists() && has_settings(name));
        Ok(names)
    }

    pub fn settings(&self, bucket: &str) -> Result<BucketSettings> {
        let key = format!("buckets/{bucket}/.metadata.bin");
        Ok(self.document(&key, BucketSettings::parse)?.unwrap_or_default())
    }

    pub fn server_settings(&self) -> Result<Vec<ServerSetting>> {
        let parse =
            |json: &[u8]| server_config::parse(self.plaintext(json, CONFIG_KEY)?.as_bytes());
        Ok(self.document(CONFIG_KEY, parse)?.unwrap_or_default())
    }

    /// MinIO's stored `stale_uploads_expiry`, such as `24h`: the time after which it removes an
    /// unfinished upload.
    pub fn upload_expiry(&self) -> Result<Option<String>> {
        let parse = |json: &[u8]| {
            server_config::upload_expiry(self.plaintext(json, CONFIG_KEY)?.as_bytes())
        };
        Ok(self.document(CONFIG_KEY, parse)?.flatten())
    }

    /// The directory of each unfinished multipart upload, sorted. MinIO stores only a hash of an
    /// upload's key.
    pub fn uploads(&self) -> Result<Vec<PathBuf>> {
        let dir = self.root.join(SYSTEM_DIR).join("multipart");
        let mut uploads = Vec::new();
        if exists(&dir)? {
            for key_dir in subdirectories(&dir)? {
                uploads.extend(subdirectories(&key_dir)?);
            }
        }
        uploads.sort();
        Ok(uploads)
    }

    pub fn walk(&self, bucket: &str) -> Walk {
        Walk::new(self.root.join(bucket))
    }

    /// The versions of a key, oldest first, or none if the key does not exist. Fails if the bucket
    /// does not exist.
    pub fn versions(&self, bucket: &str, key: &str) -> Result<Vec<Version>> {
        let bucket = self.root.join(bucket);
        let relative = PathBuf::from(directory_of(key));
        let is_possible = relative.components().all(|it| matches!(it, Component::Normal(_)));
        let dir = bucket.join(relative);
        if is_possible && exists(&dir.join(META_FILE))? {
            return xl_meta::read(&dir);
        }
        fs::metadata(&bucket).map_err(|error| Error::from(error).at(&bucket))?;
        Ok(Vec::new())
    }

    /// The JSON of users, groups, policies and service accounts, by keys such as `users/NAME/identity.json`.
    pub fn identities(&self) -> Result<BTreeMap<String, String>> {
        let mut documents = BTreeMap::new();
        let mut bytes = 0;
        for kind in IDENTITY_DIRS {
            let dir = self.root.join(SYSTEM_DIR).join("config/iam").join(kind);
            if !exists(&dir)? {
                continue;
            }
            for entry in Walk::new(dir.clone()) {
                let Entry::Key(key, versions) = entry else { continue };
                let path = format!("config/iam/{kind}/{key}");
                let json = parse_newest(&versions?, |json| self.plaintext(json, &path))?;
                bytes += key.len() + json.as_ref().map_or(0, String::len);
                if bytes > MAX_IDENTITY_BYTES {
                    return Err(Error::unsupported("the identities exceed 256 MiB").at(&dir));
                }
                documents.extend(json.map(|json| (format!("{kind}/{key}"), json)));
            }
        }
        Ok(documents)
    }

    /// A value that changes whenever MinIO starts, writes or deletes: the change times of its
    /// temporary directories. None if they cannot be read.
    pub fn activity(&self) -> Option<String> {
        let changed = |name| {
            let found = fs::metadata(self.root.join(SYSTEM_DIR).join(name)).ok()?;
            Some(format!("{}.{:09}", found.ctime(), found.ctime_nsec()))
        };
        Some([changed("tmp")?, changed("tmp/.trash")?].join(" "))
    }

    fn document<T>(&self, key: &str, parse: impl Fn(&[u8]) -> Result<T>) -> Result<Option<T>> {
        parse_newest(&self.versions(SYSTEM_DIR, key)?, parse)
    }

    /// Returns one of MinIO's own documents as text, and decrypts it if MinIO's KMS has encrypted
    /// it.
    fn plaintext(&self, document: &[u8], key: &str) -> Result<String> {
        if let Ok(text) = str::from_utf8(document) {
            return Ok(text.to_owned());
        }
        let Some(kms_key) = &self.kms_key else {
            return Err(Error::unsupported("it is encrypted, and MINIO_KMS_SECRET_KEY is not set"));
        };
        let bytes = kms_key.decrypt(document, &format!("{SYSTEM_DIR}/{key}"));
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| Error::unsupported("it is encrypted, but not by MINIO_KMS_SECRET_KEY"))
    }
}

/// Whether the drive has the format from before June 2022, in which objects are plain files without versions.
pub fn has_plain_files(root: &Path) -> bool {
    let json = read_file(&format_path(root), MAX_DOCUMENT_BYTES).unwrap_or_default();
    serde_json::from_slice::<Value>(&json).is_ok_and(|format| format["format"] == "fs")
}

fn format_path(root: &Path) -> PathBuf {
    root.join(SYSTEM_DIR).join("format.json")
}

fn subdirectories(dir: &Path) -> Result<Vec<PathBuf>> {
    let unreadable = |error| Error::from(error).at(dir);
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        paths.extend(Some(entry.map_err(unreadable)?.path()).filter(|path| path.is_dir()));
    }
    Ok(paths)
}

fn bucket_directories(dir: &Path) -> Result<Vec<String>> {
    let unreadable = |error| Error::from(error).at(dir);
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        // A dangling symlink must not be mistaken for a deleted bucket.
        if !entry.path().is_file() {
            names.extend(entry.file_name().into_string().ok().filter(|it| is_bucket_name(it)));
        }
    }
    names.sort();
    Ok(names)
}

fn exists(path: &Path) -> Result<bool> {
    path.try_exists().map_err(|error| Error::from(error).at(path))
}

fn parse_newest<T>(versions: &[Version], parse: impl Fn(&[u8]) -> Result<T>) -> Result<Option<T>> {
    let Some(content) = versions.last().and_then(|it| it.content.as_ref()) else { return Ok(None) };
    if content.size() > MAX_DOCUMENT_BYTES {
        return Err(Error::unsupported("it exceeds 16 MiB").at(&content.dir));
    }
    let mut bytes = Vec::new();
    for block in content.read(0..content.size()) {
        bytes.extend(block?);
    }
    parse(&bytes).map(Some).map_err(|error| error.at(&content.dir))
}

pub(crate) fn check_format(json: &[u8]) -> Result<()> {
    let format: Value = serde_json::from_slice(json).map_err(Error::damaged)?;
    let is_known = format["version"] == "1" && format["xl"]["version"] == "3";
    match format["format"].as_str() {
        Some("xl-single") if is_known => Ok(()),
        Some("xl") => Err(Error::unsupported("this is one of several drives")),
        Some("fs") => Err(Error::unsupported("the drive has the format from before June 2022")),
        _ => Err(Error::unsupported("the drive has a newer format")),
    }
}

fn is_bucket_name(name: &str) -> bool {
    let is_alphanumeric = |char: char| char.is_ascii_alphanumeric();
    (3..=63).contains(&name.len())
        && name.chars().all(|char| is_alphanumeric(char) || ".-_:".contains(char))
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
}
