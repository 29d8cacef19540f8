//! Turns what a client sent into one normalized request, whether it used headers, a query or a form.

pub mod body;
pub(super) mod budget;
pub(super) mod chunked;
pub(super) mod copy_source;
pub(super) mod form;
pub mod head;
pub(super) mod members;
mod neutral;
pub mod operation;
pub mod origin;
pub(super) mod payload;
pub(super) mod post_policy;
pub(super) mod proxies;
pub(super) mod slashes;
pub(super) mod spelling;
pub(super) mod spooling;
mod stray_parameters;

pub use dulse_s3_store::protocol::query;
