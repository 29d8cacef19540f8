//! `/changes`: the uploads and deletes of each volume, in log order, for consumers that keep their own cursors.
//!
//! `route` admits a request and takes it to the volume's primary. `page` reads from its `cursor` on.

mod cursor;
mod page;
mod route;

pub(super) use route::serve;
