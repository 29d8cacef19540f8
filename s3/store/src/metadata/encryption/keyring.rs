//! The master keys that a gateway has, and the versions that its cluster uses for new writes.

use parking_lot::RwLock;

use super::{
    key_file::{KeyFile, KeyVersion},
    secret::Secret,
};
use crate::error::{Error, Result};

#[derive(Default)]
pub struct Keyring {
    file: RwLock<Option<KeyFile>>,
    /// The keys that have been removed from the key file. This may be their last copy, so they are
    /// still used to decrypt.
    removed: RwLock<Vec<(KeyVersion, Secret)>>,
    /// The versions that new writes use, at most one for each key name.
    active: RwLock<Vec<KeyVersion>>,
}

impl Keyring {
    pub fn file(&self) -> Option<KeyFile> {
        self.file.read().clone()
    }

    pub fn set_file(&self, file: Option<KeyFile>) {
        *self.file.write() = file;
    }

    /// Switches to a changed key file, and keeps any removed keys for decryption.
    pub fn replace_file(&self, file: KeyFile) {
        let mut current = self.file.write();
        let mut removed = self.removed.write();
        removed.extend(current.take().into_iter().flat_map(|earlier| earlier.keys));
        removed.retain(|key| !file.keys.contains(key));
        *current = Some(file);
    }

    pub fn set_active(&self, active: Vec<KeyVersion>) {
        *self.active.write() = active;
    }

    /// Returns a version's secret for decrypting, even if it was removed from the file. Only the
    /// fingerprint is compared, so that data stays readable after its key is renamed.
    pub fn secret(&self, version: &KeyVersion) -> Result<Secret> {
        self.secret_in_file(version).or_else(|error| {
            let removed = self.removed.read();
            let found = removed.iter().find(|(known, _)| known.fingerprint == version.fingerprint);
            found.map(|(_, secret)| secret.clone()).ok_or(error)
        })
    }

    /// Returns a version's secret for encrypting. It must be in the key file, because a key that
    /// would not survive a restart must not protect new data.
    pub fn secret_in_file(&self, version: &KeyVersion) -> Result<Secret> {
        let file = self.file.read();
        let mut keys = file.iter().flat_map(|file| &file.keys);
        let found = keys.find(|(known, _)| known.fingerprint == version.fingerprint);
        found.map(|(_, secret)| secret.clone()).ok_or_else(|| {
            Error::MasterKeyUnavailable(match *file {
                Some(_) => format!("the key file lacks {version}: add its line to the file"),
                None => format!(
                    "{version} is needed, but no key file is set: use --s3-key-file, or the \
                     server's MINIO_KMS_SECRET_KEY"
                ),
            })
        })
    }

    /// Returns the version of a master key that new writes use, with its secret.
    pub fn active(&self, name: &str) -> Result<(KeyVersion, Secret)> {
        let active = self.active.read().iter().find(|version| version.name == name).cloned();
        if let Some(version) = active {
            return self.secret_in_file(&version).map(|secret| (version, secret));
        }
        let file = self.file.read();
        if !file.iter().flat_map(|file| &file.keys).any(|(version, _)| version.name == name) {
            return Err(Error::NoSuchMasterKey(name.to_owned()));
        }
        if file.as_ref().is_some_and(KeyFile::is_from_variable) {
            return Err(Error::MasterKeyUnavailable(format!(
                "master key {name} is not active until the store has MinIO's dialect, and every \
                 gateway has MINIO_KMS_SECRET_KEY: see `dulse s3 dialect minio`"
            )));
        }
        Err(Error::MasterKeyUnavailable(format!(
            "master key {name} is not active until every gateway has it: see `dulse s3 \
             master-key list`"
        )))
    }
}

#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
impl Keyring {
    /// Installs keys for a test, each consisting of one repeated byte. The first of each name is
    /// active, whatever the catalog says.
    pub fn use_keys(&self, keys: &[(&str, u8)]) {
        let key = |&(name, byte): &(&str, u8)| {
            let secret = Secret([byte; 32]);
            (super::key_file::version_of(name, &secret).unwrap(), secret)
        };
        let file = KeyFile { path: "unused".into(), keys: keys.iter().map(key).collect() };
        self.set_active(file.versions());
        self.set_file(Some(file));
    }
}
