//! The key of a served backup. Its prefix lets `dulse s3 import` tell such a source from another store.

use dulse_s3::Keys;

const PREFIX: &str = "DULSEBACKUP";

/// A new key for one served backup.
pub fn new_key() -> Keys {
    let random = Keys::random();
    Keys { access_key: random.access_key.replacen("DULSE", PREFIX, 1), ..random }
}

/// Whether [`new_key`] has returned this access key.
pub fn is_key_of_served_backup(access_key: &str) -> bool {
    access_key.starts_with(PREFIX)
}
