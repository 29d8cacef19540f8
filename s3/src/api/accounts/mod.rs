//! AWS's IAM and STS query APIs, which share the S3 port: `POST /` with an `Action`.

mod absent;
mod call;
mod iam;
mod service;
mod sts;

#[cfg(test)]
pub(super) use service::OPERATIONS;
pub(super) use service::{is_call, serve};
