//! S3's metadata in the catalog: row keys and types, pure transitions, and the only commit path.

pub(crate) mod access_keys;
pub(crate) mod batches;
pub(crate) mod buckets;
pub(crate) mod clock;
pub(crate) mod codec;
pub(crate) mod garbage;
pub(crate) mod history;
pub(crate) mod holds;
pub(crate) mod keys;
pub(crate) mod lease;
pub(crate) mod lifecycle;
pub(crate) mod object_lock;
pub(crate) mod objects;
pub(crate) mod outdated;
pub(crate) mod restore;
pub(crate) mod rows;
pub(crate) mod store;
pub(crate) mod transaction;
pub(crate) mod turns;
pub(crate) mod uploads;
pub(crate) mod walk;
pub(crate) mod xml;
