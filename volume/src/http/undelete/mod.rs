//! The cluster port's routes for `dulse undelete`.

mod restore;
mod routes;
mod search;

pub(crate) use routes::routes;
