//! Turns what a client sent into one normalized request, whether it used headers, a query or a form.

pub(super) mod body;
pub(super) mod budget;
pub(super) mod chunked;
pub(super) mod copy_source;
pub(super) mod form;
pub(super) mod head;
pub(super) mod members;
mod neutral;
pub(super) mod operation;
pub(super) mod origin;
pub(super) mod payload;
pub(super) mod post_policy;
pub(super) mod proxies;
pub(super) mod spelling;
pub(super) mod spooling;

pub(super) use crate::protocol::query;
