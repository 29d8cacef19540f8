//! The part of MinIO's admin API that `mc admin` uses for users, groups, policies, access keys,
//! quotas and webhooks.
//!
//! It edits the same rows as the IAM API, and each route requires the IAM action that has the same
//! effect.

pub(crate) mod cipher;
mod config;
mod groups;
mod info;
mod keys;
mod policies;
mod quotas;
mod request;
pub(crate) mod routes;
mod service;
mod users;

pub(crate) use routes::has_route;
pub(crate) use service::serve;
