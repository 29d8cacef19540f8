//! `dulse changes`: follows the change feeds of all volumes.

mod command;
mod cursor_file;
mod feed;
mod follower;

pub(crate) use command::ChangesArgs;
