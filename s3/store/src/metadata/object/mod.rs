//! Object versions and multipart uploads in the catalog, and their transitions.

pub mod bulk_delete;
pub mod history;
pub mod object_lock;
pub mod objects;
pub(crate) mod turns;
pub mod upload_rows;
pub mod uploads;
