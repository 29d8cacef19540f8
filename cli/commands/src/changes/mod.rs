//! `dulse changes`: follows the change feeds of all volumes.

mod cursor_file;
mod feed;
mod follower;

pub use follower::{ChangesRequest, changes};
