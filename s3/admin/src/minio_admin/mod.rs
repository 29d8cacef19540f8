//! The part of MinIO's admin API that `mc admin` uses for users, groups, policies and access keys.
//!
//! It edits the same rows as IAM's API, and each route needs the `iam:` action with the same effect.

pub(crate) mod cipher;
mod groups;
mod info;
mod keys;
mod policies;
mod request;
pub(crate) mod routes;
mod service;
mod users;

pub(crate) use routes::has_route;
pub(crate) use service::serve;
