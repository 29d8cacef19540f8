//! AWS's IAM and STS query APIs, which share the S3 port: `POST /` with an `Action`.

mod absent;
mod call;
mod elements;
mod entities;
mod iam;
mod managed_policies;
mod operations;
mod providers;
mod roles;
mod service;
mod sts;
mod tags;
mod users;

pub(crate) use call::Call;
#[cfg(test)]
pub(crate) use operations::OPERATIONS;
pub(crate) use service::{allows_cors, read_signed_body, serve};
