//! Parses the ZIP archive that `mc admin cluster iam export` creates.

use std::{collections::BTreeMap, io::Read};

use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

/// The maximum uncompressed size of one file in the archive.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// The identities and policy attachments of a MinIO server, each keyed by name.
#[derive(Default)]
pub(super) struct Archive {
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(super) user_policies: BTreeMap<String, PolicyMapping>,
    pub(super) group_policies: BTreeMap<String, PolicyMapping>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub(super) secret_key: String,
    pub(super) status: String,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) status: String,
    pub(super) members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub(super) parent: String,
    pub(super) secret_key: String,
    pub(super) status: String,
    #[serde(default)]
    pub(super) session_policy: Value,
    #[serde(default)]
    pub(super) name: String,
    #[serde(default)]
    pub(super) description: String,
    pub(super) expiration: Option<String>,
    /// Whether the account's token is signed by neither its own secret key nor the root key.
    /// MinIO's own export omits such accounts.
    #[serde(skip)]
    pub(super) is_unverified: bool,
}

#[derive(Deserialize)]
pub(super) struct PolicyMapping {
    /// The names of the attached policies, separated by commas.
    pub(super) policy: String,
}

impl Archive {
    pub(super) fn parse(zip: &[u8]) -> Result<Self, String> {
        Ok(Self {
            policies: read(zip, "policies.json")?,
            users: read(zip, "users.json")?,
            groups: read(zip, "groups.json")?,
            service_accounts: read(zip, "svcaccts.json")?,
            user_policies: read(zip, "user_mappings.json")?,
            group_policies: read(zip, "group_mappings.json")?,
        })
    }
}

/// Parses the JSON file `name` in the archive. The error omits the parser's message, which may
/// quote a secret.
fn read<T: DeserializeOwned>(zip: &[u8], name: &str) -> Result<T, String> {
    let path = format!("iam-assets/{name}");
    let json = extract(zip, &path)
        .map_err(|cause| format!("cannot read {path} in the archive: {cause}"))?;
    serde_json::from_slice(&json)
        .map_err(|error| format!("{path} has unexpected JSON at column {}", error.column()))
}

fn extract(zip: &[u8], path: &str) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
    let archive = ZipArchive::from_slice(zip)?;
    let mut entries = archive.entries();
    while let Some(entry) = entries.next_entry()? {
        if entry.file_path().as_ref() != path.as_bytes() {
            continue;
        }
        let file = archive.get_entry(entry.wayfinder())?;
        let mut bytes = Vec::new();
        let data: Box<dyn Read> = match entry.compression_method() {
            CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(file.data())),
            CompressionMethod::STORE => Box::new(file.data()),
            _ => return Err("its compression method is not Deflate".into()),
        };
        file.verifying_reader(data).take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        return if (bytes.len() as u64) < MAX_FILE_BYTES {
            Ok(bytes)
        } else {
            Err("it exceeds 64 MiB".into())
        };
    }
    Err("it is missing".into())
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Write;

    use flate2::{Compression, write::DeflateEncoder};
    use proptest::{collection::vec, prelude::*, sample::Index};
    use serde_json::json;

    use super::*;

    /// With an empty map for each file that `files` lacks.
    pub(in crate::user_import) fn zip(files: &Value) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut archive = rawzip::ZipArchiveWriter::new(&mut bytes);
        for name in ["policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings"] {
            let path = format!("iam-assets/{name}.json");
            let (mut entry, config) = archive
                .new_file(&*path)
                .compression_method(CompressionMethod::DEFLATE)
                .start()
                .unwrap();
            let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::fast()));
            writer.write_all(files.get(name).unwrap_or(&json!({})).to_string().as_bytes()).unwrap();
            let (encoder, descriptor) = writer.finish().unwrap();
            encoder.finish().unwrap();
            entry.finish(descriptor).unwrap();
        }
        archive.finish().unwrap();
        bytes
    }

    #[test]
    fn an_error_names_the_file_and_no_secret() {
        let error = Archive::parse(&zip(&json!({"users": {"app": "hunter22"}}))).err().unwrap();
        assert!(error.contains("users.json") && !error.contains("hunter22"), "{error}");
        assert!(Archive::parse(b"<html>").err().unwrap().contains("policies.json"));
    }

    static SAMPLE: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| {
        zip(&json!({"users": {"app": {"secretKey": "hunter22", "status": "disabled"}}}))
    });

    proptest! {
        #[test]
        fn fuzz_a_damaged_archive_is_refused_or_read_unchanged(
            changes in vec((any::<Index>(), prop_oneof![any::<u8>(), Just(0), Just(255)]), 0..5),
            cut in proptest::option::weighted(0.1, any::<Index>()),
        ) {
            let mut bytes = SAMPLE.clone();
            changes.iter().for_each(|(position, byte)| *position.get_mut(&mut bytes) = *byte);
            bytes.truncate(cut.map_or(bytes.len(), |position| position.index(bytes.len())));
            match Archive::parse(&bytes) {
                Ok(archive) => {
                    let users: Vec<_> = archive.users.iter().map(|(name, it)| [name, &it.secret_key, &it.status]).collect();
                    prop_assert_eq!(users, [["app", "hunter22", "disabled"]]);
                }
                Err(error) => prop_assert!(bytes != *SAMPLE && !error.contains("hunter22")),
            }
        }
    }
}
