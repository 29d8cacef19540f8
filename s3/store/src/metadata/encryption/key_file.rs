//! The key file, which has one version of a master key on each line: `NAME KEY [FINGERPRINT]`.
//!
//! Lines are only ever appended. No message quotes a line, because it may hold a key.

use std::{
    fmt,
    fs::{File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use dulse_shared::text_file;
use hex_simd::AsciiCase;
use serde::{Deserialize, Serialize};

use super::secret::{Purpose, Secret, random_bytes};
use crate::error::Error;

/// The name of the master key for SSE-S3, for SSE-KMS without a key id, and for stored secret keys.
pub const DEFAULT_MASTER_KEY: &str = "default";
/// The maximum number of versions in a key file, because a gateway lists them all in one catalog
/// row.
const MAX_VERSIONS: usize = 1_000;
const MAX_NAME_BYTES: usize = 64;
const FINGERPRINT_BYTES: usize = 8;
const CANNOT_SYNC: [ErrorKind; 3] =
    [ErrorKind::ReadOnlyFilesystem, ErrorKind::InvalidInput, ErrorKind::Unsupported];
const HEADING: &str = "# dulse master keys: NAME KEY FINGERPRINT, oldest first.\n\
                       # Keep a copy, and never remove a line: data is unreadable without its key.\n";

/// Identifies one version of a master key, without revealing anything about the key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyVersion {
    /// The master key's name, which SSE-KMS calls its key id.
    pub name: String,
    /// 16 hexadecimal digits that are derived from the key.
    pub fingerprint: String,
}

/// The master keys that a key file contained when it was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFile {
    pub path: PathBuf,
    /// The key versions with their secrets, oldest first.
    pub keys: Vec<(KeyVersion, Secret)>,
}

impl KeyFile {
    /// Reads a key file, which must contain at least one key.
    pub fn read(path: &Path) -> io::Result<Self> {
        if !path.metadata()?.is_file() {
            return Err(io::Error::other(
                "it must be a regular file, because it is read repeatedly",
            ));
        }
        let keys = parse(&text_file::read(path)?)?;
        if keys.is_empty() {
            return Err(io::Error::other("it has no key: add one with `dulse s3 master-key add`"));
        }
        // Sync the file, because a key that is not yet durable must encrypt nothing. Read-only file
        // systems refuse the sync.
        match File::open(path)?.sync_all() {
            Err(error) if !CANNOT_SYNC.contains(&error.kind()) => Err(error),
            _ => Ok(Self { path: path.to_owned(), keys }),
        }
    }

    /// Builds the key set from `MINIO_KMS_SECRET_KEY`. Its key becomes the default master key, and
    /// is also available under its own name if that is valid.
    pub fn of_variable(name: &str, secret: [u8; 32]) -> io::Result<Self> {
        let secret = Secret(secret);
        let own_name = Some(name).filter(|it| *it != DEFAULT_MASTER_KEY && check_name(it).is_ok());
        let mut keys = Vec::new();
        for name in std::iter::once(DEFAULT_MASTER_KEY).chain(own_name) {
            keys.push((version_of(name, &secret).map_err(io::Error::other)?, secret.clone()));
        }
        Ok(Self { path: PathBuf::new(), keys })
    }

    /// Whether the keys come from an environment variable, so that there is no file to read again.
    pub fn is_from_variable(&self) -> bool {
        self.path.as_os_str().is_empty()
    }

    /// Durably appends a new random version of a master key, and creates the file if necessary.
    pub fn add_version(path: &Path, name: &str) -> io::Result<KeyVersion> {
        check_name(name).map_err(io::Error::other)?;
        // Append in place, so that the file keeps its owner, its links and its bind mounts.
        let mut file =
            OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        file.lock()?;
        let existing = text_file::read(path)?;
        let secret = Secret(random_bytes().map_err(io::Error::other)?);
        let version = version_of(name, &secret).map_err(io::Error::other)?;
        let before = match existing.chars().next_back() {
            None => HEADING,
            Some('\n') => "",
            Some(_) => "\n",
        };
        let addition = format!("{before}{name} {} {}\n", hex(&secret.0), version.fingerprint);
        parse(&(existing + &addition))?;
        append(&mut file, &addition)?;
        File::open(path.canonicalize()?.parent().unwrap_or(path))?.sync_all()?;
        Ok(version)
    }

    /// Whether the file contains this version of a master key.
    pub fn contains(&self, version: &KeyVersion) -> bool {
        self.keys.iter().any(|(own, _)| own == version)
    }

    pub fn versions(&self) -> Vec<KeyVersion> {
        self.keys.iter().map(|(version, _)| version.clone()).collect()
    }
}

impl fmt::Display for KeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of master key {}", self.fingerprint, self.name)
    }
}

/// Appends `text` in the file's own encoding, and syncs it. A failed write leaves no partial line.
fn append(file: &mut File, text: &str) -> io::Result<()> {
    let len = file.metadata()?.len();
    let mut mark = Vec::new();
    Read::by_ref(file).take(2).read_to_end(&mut mark)?;
    let bytes = match mark[..] {
        [0xFF, 0xFE] => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        [0xFE, 0xFF] => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.as_bytes().to_vec(),
    };
    if let Err(error) = file.write_all(&bytes) {
        return file.set_len(len).and(Err(error));
    }
    file.sync_all()
}

fn parse(text: &str) -> io::Result<Vec<(KeyVersion, Secret)>> {
    let mut keys = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let content = line.split('#').next().unwrap_or_default();
        let invalid = |cause| io::Error::other(format!("line {number} is invalid: {cause}"));
        let key = parse_line(content).map_err(invalid)?;
        keys.extend(key.filter(|key| !keys.contains(key)));
        if keys.len() > MAX_VERSIONS {
            return Err(io::Error::other(format!("a key file holds at most {MAX_VERSIONS} keys")));
        }
    }
    Ok(keys)
}

fn parse_line(line: &str) -> Result<Option<(KeyVersion, Secret)>, String> {
    let (name, key, fingerprint) = match line.split_whitespace().collect::<Vec<_>>()[..] {
        [] => return Ok(None),
        [name, key] => (name, key, None),
        [name, key, fingerprint] => (name, key, Some(fingerprint)),
        _ => return Err("expected a name, a key and optionally its fingerprint".to_owned()),
    };
    check_name(name)?;
    let bytes = hex_simd::decode_to_vec(key).ok().and_then(|bytes| bytes.try_into().ok());
    let secret = Secret(bytes.ok_or("the key must have 64 hexadecimal digits")?);
    let version = version_of(name, &secret).map_err(|error| error.to_string())?;
    if fingerprint.is_some_and(|stated| !stated.eq_ignore_ascii_case(&version.fingerprint)) {
        return Err("the key does not match its fingerprint: one of them is mistyped".to_owned());
    }
    Ok(Some((version, secret)))
}

pub fn check_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) {
        Ok(())
    } else {
        Err("the name of a master key must have 1 to 64 letters, digits or any of -_./")
    }
}

pub(crate) fn version_of(name: &str, secret: &Secret) -> Result<KeyVersion, Error> {
    let derived = secret.derive(Purpose::Fingerprint, &[], &[])?;
    Ok(KeyVersion { name: name.to_owned(), fingerprint: hex(&derived.0[..FINGERPRINT_BYTES]) })
}

fn hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, AsciiCase::Lower)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use super::*;

    const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    #[test]
    fn a_new_file_is_private_and_keeps_every_version_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let added = ["default", "other", "default"].map(|name| KeyFile::add_version(&path, name));
        assert_eq!(KeyFile::read(&path).unwrap().versions(), added.map(Result::unwrap));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_file_from_any_editor_is_read_and_extended() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let text = format!(
            "\u{feff}# ours\r\n\r\n\tdefault  {} # old\r\ndefault {KEY}",
            KEY.to_uppercase()
        );
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.into_bytes(), utf16] {
            fs::write(&path, bytes).unwrap();
            let added = KeyFile::add_version(&path, "default").unwrap();
            let keys = KeyFile::read(&path).unwrap().keys;
            assert_eq!((keys.len(), hex(&keys[0].1.0), &keys[1].0), (2, KEY.to_owned(), &added));
        }
    }

    #[test]
    fn a_mistyped_line_is_named_without_being_quoted_and_nothing_is_appended() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        for (line, cause) in [
            (KEY.to_owned(), "expected a name"),
            (format!("default {}", &KEY[1..]), "64 hexadecimal digits"),
            (format!("default {KEY} 0000000000000000"), "mistyped"),
            (format!("default={KEY} x"), "the name of a master key"),
        ] {
            let text = format!("# first\n{line}\n");
            fs::write(&path, &text).unwrap();
            let error = KeyFile::read(&path).unwrap_err().to_string();
            assert!(error.contains("line 2") && error.contains(cause), "{error}");
            assert!(!error.contains(&KEY[8..24]), "{error}");
            assert!(KeyFile::add_version(&path, "default").is_err());
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }
}
