//! The operations on buckets, their settings and their events.

pub(super) mod absent_settings;
pub(super) mod bucket_encryption;
pub(super) mod buckets;
pub(super) mod cors;
pub(super) mod lifecycle;
pub(super) mod listen;
pub(super) mod notifications;
pub(super) mod quota;
pub(super) mod replication;
pub mod setting_table;
pub(super) mod settings;
pub mod thumbnail_tag;
