//! The access key of a served backup. Its prefix lets `dulse s3 import` distinguish a served backup
//! from other S3 stores.

use dulse_s3::Keys;

const PREFIX: &str = "DULSEBACKUP";

/// Generates a random access key and secret key for one served backup.
pub fn new_key() -> Keys {
    let random = Keys::random();
    Keys { access_key: random.access_key.replacen("DULSE", PREFIX, 1), ..random }
}

/// Whether this access key has the prefix of those that [`new_key`] generates.
pub fn is_key_of_served_backup(access_key: &str) -> bool {
    access_key.starts_with(PREFIX)
}
